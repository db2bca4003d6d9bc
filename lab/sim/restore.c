/* See restore.h. Only the hand-driven cluster restores, because the other oracles follow a single
 * history. */
#include "sim/restore.h"

#include "journal/journal.h"
#include "service/consul/read.h"
#include "service/znode/read.h"
#include "sim/compressor.h"
#include "sim/internal.h"

#include <stdio.h>

/* --- Backups ---------------------------------------------------------------------------------- */

void sim_backup_save(struct sim_backup *backup, struct mem *mem, struct machine *machine)
{
    buffer_init(&backup->store, mem, UINT32_MAX);
    buffer_init(&backup->extras, mem, UINT32_MAX);
    struct store_saver *store = store_save(machine_store(machine));
    while (store_save_next(store, &backup->store))
        continue;
    store_save_end(store);
    struct machine_saver *extras = machine_save_extras(machine, &(uint64_t){0});
    if (extras == NULL)
        return;
    while (machine_save_next(extras, &backup->extras))
        continue;
    machine_save_end(extras);
}

void sim_backup_release(struct sim_backup *backup)
{
    buffer_release(&backup->store);
    buffer_release(&backup->extras);
}

static struct machine *load(struct mem *mem, const struct era *era, const struct sim_backup *backup)
{
    struct machine *machine = machine_new(mem, era);
    store_use_compressor(machine_store(machine),
                         &(struct store_compressor){.algorithm = sim_compressor()});
    struct store_loader *store = store_load(machine_store(machine));
    bool good = store_load_piece(store, buffer_bytes(&backup->store)) == STATUS_OK;
    good &= store_load_end(store) == STATUS_OK;
    if (backup->extras.size > 0) {
        struct machine_loader *extras = machine_load_extras(machine);
        good &= machine_load_piece(extras, buffer_bytes(&backup->extras)) == STATUS_OK;
        good &= machine_load_end(extras) == STATUS_OK;
    }
    ensure(good);
    machine_await_raise(machine);
    machine_apply(machine, era->slot, BYTES_EMPTY);
    return machine;
}

/* The world of the restoring command, which has only the member's disk. */
struct tool {
    struct world world;
    struct list jobs;
    struct machine_saver *saver;
};

static void submit(struct world *world, enum disk_queue queue, struct disk_job *job)
{
    (void)queue;
    list_push(&container_of(world, struct tool, world)->jobs, &job->link);
}

static bool produce(void *owner, struct buffer *slice)
{
    return machine_save_next(((struct tool *)owner)->saver, slice);
}

static void on_written(void *owner, enum status status, uint64_t size)
{
    (void)owner;
    ensure(status == STATUS_OK && size > 0);
}

void member_restore_backup(struct sim_member *m, const struct sim_backup *backup)
{
    static const struct world_ops ops = {.disk_submit = submit};
    struct mem *mem = &m->sim->pool.mem;
    struct era era = identity_era(&m->identity);
    ensure(m->state == MEMBER_DOWN);
    era.slot = era.round = 1;
    struct machine *machine = load(mem, &era, backup);
    struct tool tool = {{.ops = &ops, .mem = mem}, .saver = machine_save(machine)};
    struct snapshot_config config = {&tool.world, mem, m->identity.cluster};
    list_init(&tool.jobs);
    disk_wipe(&m->disk);
    (void)snapshot_write(&config, &(struct snapshot_header){.slot = era.slot, .era = era.number},
                         &tool, produce, on_written);
    for (struct disk_job *job; (job = list_first(&tool.jobs, struct disk_job, link)) != NULL;) {
        list_remove(&job->link);
        job->status = disk_perform(&m->disk, DISK_QUEUE_BULK, job);
        job->done(job);
    }
    machine_save_end(tool.saver);
    machine_free(machine);
    m->identity.generation = hash_bytes(0, buffer_bytes(&backup->store)) | 1;
}

void sim_raise(struct mem *mem, struct machine *machine, uint64_t wall_ms)
{
    struct buffer entry;
    machine_await_raise(machine);
    struct era next = *machine_era(machine);
    next.number++;
    buffer_init(&entry, mem, UINT32_MAX);
    batch_header_store(buffer_extend(&entry, BATCH_HEADER_SIZE),
                       &(struct batch_header){.origin = 1, .sequence = 1, .count = 2});
    command_encode(&entry, &(struct command){COMMAND_ERA, .era.next = &next});
    command_encode(
        &entry,
        &(struct command){COMMAND_RAISE, .payload = PAYLOAD_OF(uint64_t, raise_floor_at(wall_ms))});
    machine_apply(machine, 1, buffer_bytes(&entry));
    buffer_release(&entry);
}

/* --- The oracle ------------------------------------------------------------------------------- */

void counters_on_disaster(struct counters_oracle *o)
{
    memcpy(o->lost, o->seen, sizeof o->lost);
}

void counters_observe(struct counters_oracle *o, struct sim_member *m)
{
    static const char *const names[COUNTERS] = {"revision", "term", "zxid", "Consul index",
                                                "delivery token"};
    if (!member_works(m) || replica_readable(m->replica) != STATUS_OK)
        return;
    struct machine *machine = replica_machine(m->replica);
    const uint64_t now[COUNTERS] = {(uint64_t)store_revision(machine_store(machine)),
                                    replica_header(m->replica).term, znode_zxid(machine),
                                    consul_indexes(machine)->keys, machine_clock(machine)->tokens};
    for (enum counter i = 0; i < COUNTERS; i++) {
        bool unused = i == COUNTER_ZXID && now[i] == 0; /* a client's first request uses it */
        if (o->lost[i] != 0 && now[i] <= o->lost[i] && !unused)
            snprintf(o->violation, sizeof o->violation,
                     "member %u serves the %s %" PRIu64 ", but clients have seen %" PRIu64,
                     m->index + 1, names[i], now[i], o->lost[i]);
        o->seen[i] = max_u64(o->seen[i], now[i]);
    }
    if (o->lost[COUNTER_REVISION] != 0 &&
        (uint64_t)store_compacted(machine_store(machine)) <= o->lost[COUNTER_REVISION] + 1)
        snprintf(o->violation, sizeof o->violation,
                 "member %u would resume a watch of the lost history", m->index + 1);
}
