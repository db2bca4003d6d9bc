/* Automatic compaction, proposed by the leader. By time: it samples the revision 10 times per
 * retention period, and compacts to the oldest sample. By revision: every 5 minutes it keeps the
 * last N.
 *
 * Invariant: only history older than the retention is removed. A new leader starts without samples,
 * so history may live up to twice as long. */
#include "member/internal.h"
#include "service/kv/command.h"

#define REVISION_INTERVAL_MS (5 * 60 * 1000)

static void on_compacted(struct request *request, enum status status, const struct result *result)
{
    struct compactor *c = container_of(request, struct compactor, request);
    (void)status; /* the next tick tries again */
    (void)result;
    c->busy = false;
}

static void on_tick(uv_timer_t *timer)
{
    struct local_member *m = timer->data;
    int64_t keep = m->config.history_revisions;
    struct compactor *c = &m->compactor;
    const struct store *store = machine_store(replica_machine(m->replica));
    struct command command = {.kind = COMMAND_COMPACT};
    struct replica_status status;
    int64_t old = keep > 0 ? store_revision(store) - keep : c->samples[0];
    memmove(c->samples, c->samples + 1, sizeof c->samples - sizeof c->samples[0]);
    c->samples[COMPACTOR_SAMPLES - 1] = store_revision(store);
    replica_status(m->replica, &status);
    if (!status.leading)
        memset(c->samples, 0, sizeof c->samples);
    if (!status.leading || c->busy || old <= 0 || old <= store_compacted(store))
        return;
    COMPACT_COMMAND(&command)->revision = old;
    request_init(&c->request, on_compacted);
    c->busy = true;
    replica_submit(m->replica, &c->request, &command);
}

void compactor_start(struct local_member *m)
{
    const struct member_config *c = &m->config;
    ensure(c->history_revisions == 0 || c->history_ms == 0);
    uint64_t interval = c->history_revisions > 0 ? REVISION_INTERVAL_MS
                                                 : max_u64(c->history_ms / COMPACTOR_SAMPLES, 1);
    if (c->history_revisions > 0 || c->history_ms > 0)
        uv_timer_start(&m->compactor.timer, on_tick, interval, interval);
}
