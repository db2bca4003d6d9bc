/* Automatic compaction, proposed by the leader. By revision: it keeps the last N. By time: every
 * member samples its revision 10 times per retention period, and the leader compacts to its newest
 * sample that is older than the retention. The samples and their ages are saved in a file.
 *
 * Invariant: only history older than the retention is removed. A sample ages only by the monotonic
 * clock of a running member, so a wrong wall clock has no effect. Downtime, a lagging member or a
 * lost file can only delay a compaction. */
#include "member/internal.h"

#include "replica/small_file.h"
#include "service/kv/command.h"

#define REVISION_INTERVAL_MS (5 * 60 * 1000)
#define SAVE_INTERVAL_MS (60 * 1000) /* the most running time that a restart loses */
#define FIRST_TICK_MS 1000
#define SAMPLES_PER_PERIOD (COMPACTOR_SAMPLES - 2)
#define RECORD_NAME "compaction-samples"
/* history_id, the revision and age of each sample, and a CRC-32C of them */
#define RECORD_SIZE_MAX (8 + 16 * COMPACTOR_SAMPLES + 4)

static uint64_t now_ms(const struct local_member *m)
{
    struct world *world = real_world_world(m->real);
    return world->ops->now(world) / (SECOND / 1000);
}

/* --- The record ------------------------------------------------------------------------------- */

/* Changes with a restore or a forced recovery, which discards the history of revisions. */
static uint64_t history_id(const struct local_member *m)
{
    return hash_fold(hash_fold(m->identity.cluster, m->identity.disk), m->identity.generation);
}

static void record_load(struct local_member *m)
{
    struct compactor *c = &m->compactor;
    uint8_t raw[RECORD_SIZE_MAX];
    struct bytes file;
    if (m->fresh ||
        small_file_read(real_world_world(m->real), RECORD_NAME, raw, sizeof raw, &file, NULL) !=
            STATUS_OK ||
        file.size % 16 != 12)
        return;
    struct bytes body = bytes_of(raw, file.size - 4);
    struct reader r = reader_of(body);
    if (load_u32(raw + body.size) != crc32c(0, body) || read_u64(&r) != history_id(m))
        return;
    for (; reader_left(&r) > 0; c->count++) {
        c->samples[c->count].revision = (int64_t)read_u64(&r);
        c->samples[c->count].age_ms = read_u64(&r);
    }
}

static void on_saved(void *owner, enum status status)
{
    struct local_member *m = owner;
    if (status != STATUS_OK && !m->compactor.save_failed)
        member_warn(m, "error", status_text(status),
                    "cannot write the file \"" RECORD_NAME "\" in the data directory, so a restart "
                    "will delay automatic compaction; check the disk and its free space");
    m->compactor.save_failed = status != STATUS_OK;
    m->compactor.saving = false;
}

static void record_save(struct local_member *m)
{
    struct compactor *c = &m->compactor;
    uint8_t raw[RECORD_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    buffer_u64(&out, history_id(m));
    for (uint32_t i = 0; i < c->count; i++) {
        buffer_u64(&out, (uint64_t)c->samples[i].revision);
        buffer_u64(&out, c->samples[i].age_ms);
    }
    buffer_u32(&out, crc32c(0, buffer_bytes(&out)));
    c->saving = true;
    small_file_write_later(real_world_world(m->real), mem_system(),
                           &(struct small_file){RECORD_NAME, .contents = buffer_bytes(&out)},
                           on_saved, m);
}

/* --- Sampling and compacting ------------------------------------------------------------------ */

/* Returns the newest revision that is known to be older than the retention, or 0. */
static int64_t sample(struct local_member *m, const struct store *store, bool leading,
                      uint64_t elapsed_ms)
{
    struct compactor *c = &m->compactor;
    uint64_t retention = m->config.history_ms;
    int64_t revision = store_revision(store);
    /* Such samples are from a log that was reverted, and would name writes that are yet to come. */
    while (leading && c->count > 0 && c->samples[c->count - 1].revision > revision)
        c->count--;
    for (uint32_t i = 0; i < c->count; i++)
        c->samples[i].age_ms += elapsed_ms;
    while (c->count > 1 && c->samples[1].age_ms > retention)
        memmove(c->samples, c->samples + 1, --c->count * sizeof c->samples[0]);
    if (c->count == 0 || (revision > c->samples[c->count - 1].revision &&
                          c->samples[c->count - 1].age_ms >= retention / SAMPLES_PER_PERIOD)) {
        c->count -= c->count == COMPACTOR_SAMPLES; /* the retention was raised */
        c->samples[c->count++] = (struct revision_sample){.revision = revision};
    }
    if (!c->saving && c->samples[c->count - 1].revision > store_compacted(store))
        record_save(m);
    return c->samples[0].age_ms > retention ? c->samples[0].revision : 0;
}

static void on_compacted(struct request *request, enum status status, const struct result *result)
{
    struct compactor *c = container_of(request, struct compactor, request);
    (void)status; /* the next tick tries again */
    (void)result;
    c->busy = false;
}

static uint64_t interval_ms(const struct member_config *config)
{
    return config->history_revisions > 0
               ? REVISION_INTERVAL_MS
               : min_u64(config->history_ms / SAMPLES_PER_PERIOD + 1, SAVE_INTERVAL_MS);
}

/* The delay doubles up to the interval, so that a member that restarts often makes progress too. */
static void on_tick(uv_timer_t *timer)
{
    struct local_member *m = timer->data;
    int64_t keep = m->config.history_revisions;
    struct compactor *c = &m->compactor;
    const struct store *store = machine_store(replica_machine(m->replica));
    struct command command = {.kind = COMMAND_COMPACT};
    struct replica_status status;
    uint64_t now = now_ms(m);
    replica_status(m->replica, &status);
    bool leading = status.leading && replica_unapplied(m->replica, &(uint64_t){0}) == 0;
    int64_t old =
        keep > 0 ? store_revision(store) - keep : sample(m, store, leading, now - c->ticked_ms);
    c->ticked_ms = now;
    c->delay_ms = min_u64(2 * c->delay_ms, interval_ms(&m->config));
    uv_timer_start(timer, on_tick, c->delay_ms, 0);
    if (!status.leading || c->busy || old <= 0 || old <= store_compacted(store))
        return;
    COMPACT_COMMAND(&command)->revision = old;
    request_init(&c->request, on_compacted);
    c->busy = true;
    replica_submit(m->replica, &c->request, &command);
}

void compactor_start(struct local_member *m)
{
    const struct member_config *config = &m->config;
    struct compactor *c = &m->compactor;
    ensure(config->history_revisions == 0 || config->history_ms == 0);
    if (config->history_revisions == 0 && config->history_ms == 0)
        return;
    record_load(m);
    c->ticked_ms = now_ms(m);
    c->delay_ms = min_u64(FIRST_TICK_MS, interval_ms(config));
    uv_timer_start(&c->timer, on_tick, c->delay_ms, 0);
}
