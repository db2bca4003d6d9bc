/* Acts on finished snapshots: publishes this member's own, and installs those of peers.
 *
 * If two states do not fit in memory, the old one is freed once the file is checked and durable.
 * Until the new one is loaded the member is `installing`. It serves nothing, and to its engine it
 * is a paused process: messages are lost, and time, durable records and links are reported
 * afterwards. The old snapshot and the log stay untouched, so a crash or a failed load is an
 * ordinary restart.
 *
 * Invariant: the applied state never moves back while the replica is open. After a failed load,
 * as after any restart, serializable reads may see an older state until the member catches up. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/reads/reads.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

static void set_installing(struct replica *r, bool installing)
{
    r->installing = installing;
    if (r->world->ops->keep_memory != NULL)
        r->world->ops->keep_memory(r->world, installing);
}

void install_adopt(struct replica *r, const struct snapshot_info *info)
{
    r->mark = info->mark;
    source_adopt(r, info->slot);
    lessor_adopt(r);
    peers_on_snapshot(r);
    if (info->slot != 0 && r->observer.on_installed != NULL)
        r->observer.on_installed(r->observer.owner, info->slot, r->machine);
    replica_listen(r);
}

void install_notify_engine(struct replica *r)
{
    struct bytes mark = bytes_of(r->snapshot.mark.data, r->snapshot.mark.size);
    replica_step(r,
                 (struct input){.kind = INPUT_SNAPSHOT, .slot = r->snapshot.slot, .header = mark});
}

/* The engine's hard state and the metadata must outlive the old log, so both are written again. An
 * engine that has not started writes nothing, and its promises keep the old log in place. */
static void restate(struct replica *r)
{
    uint64_t first = journal_last(r->journal) + 1;
    install_notify_engine(r);
    uint64_t restated = metadata_write(r);
    retention_trim_after(r, first, r->engine_started ? restated : 0);
    journal_flush(r->journal);
}

static void publish(struct replica *r, const struct snapshot_info *info)
{
    retention_publish(r, info);
    restate(r);
}

void install_restate_if_needed(struct replica *r)
{
    if (r->engine_started && !r->failed && !r->diverged && retention_lacks_checkpoint(r))
        restate(r);
}

void install_on_written(void *owner, enum status status, uint64_t size)
{
    struct replica *r = owner;
    struct snapshot_info info;
    if (snapshots_finish(r, status, size, &info))
        publish(r, &info);
}

void install_vacate_if_needed(struct replica *r)
{
    if (r->failed || r->diverged || r->installing || !download_needs_memory(r))
        return;
    replica_log_with(r, LOG_INFO,
                     "freeing the old state to load the snapshot within the quota; this member "
                     "refuses requests until the snapshot is loaded",
                     ",\"bytes\":%" PRIu64, quota_used(r));
    replica_notify(r, NOTICE_BEFORE_SNAPSHOT);
    set_installing(r, true);
    r->vacated = (struct state_size){.store = store_size(machine_store(r->machine)),
                                     .logical = store_logical_size(machine_store(r->machine)),
                                     .keyspaces = machine_keyspaces_size(r->machine)};
    discard_machine(r, machine_vacate(r->machine));
}

static void reopen(struct replica *r)
{
    static const char why[] =
        "cannot load the received snapshot after freeing the old state: "
        "restarting from this member's own data; the previous warning has the cause";
    if (r->config.on_reopen == NULL) {
        replica_fail(r, why);
        return;
    }
    r->failed = true;
    replica_log(r, LOG_ERROR, why);
    r->config.on_reopen(r->config.owner);
}

static void install(struct replica *r, const struct snapshot_info *info, struct machine *machine)
{
    ensure(machine_slot(machine) > machine_slot(r->machine));
    replica_notify(r, NOTICE_BEFORE_SNAPSHOT);
    store_adopt_watchers(machine_store(machine), machine_store(r->machine));
    discard_machine(r, r->machine);
    r->machine = machine;
    set_installing(r, false);
    install_adopt(r, info);
    if (configuration_ended(r))
        configuration_switch(r, false);
    snapshots_on_installed(r);
    publish(r, info);
    proposals_skip(r, machine_session(r->machine, r->self, r->incarnation));
    reads_on_applied(r);
    replica_log(r, LOG_INFO, "installed a snapshot");
}

void install_on_loaded(void *owner, enum status status, const struct snapshot_info *info)
{
    struct load *load = owner;
    struct replica *r = load->replica;
    struct machine *machine = load->machine;
    enum status loaded = snapshots_load_end(load, info->slot);
    bool sound = status == STATUS_OK && loaded == STATUS_OK;
    uint16_t source = download_finish(r);
    bool newer = info->slot > machine_slot(r->machine);
    if (!r->failed && sound && newer) {
        fetch_on_download(r, source);
        install(r, info, machine);
        return;
    }
    discard_machine(r, machine);
    if (r->failed || sound)
        return;
    if (loaded == STATUS_UNSUPPORTED) {
        replica_fail(r, version_too_old);
        return;
    }
    replica_log_with(r, LOG_WARN, "cannot store or load the received snapshot; requesting it again",
                     ",\"reason\":\"%s\"", status_text(status != STATUS_OK ? status : loaded));
    fetch_on_download(r, NODE_NONE);
    if (r->installing)
        reopen(r);
}
