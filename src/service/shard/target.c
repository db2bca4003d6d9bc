/* The commands at the cluster that receives a moved prefix. It refuses clients from RECEIVE until
 * ACTIVATE. The keys themselves arrive by COPY (service/kv/command.h). */
#include "service/shard/records.h"

static bool machine_unused(const struct machine *machine)
{
    return store_revision(machine->store) == 1 && store_leases(machine->store) == 0 &&
           !fence_active(machine);
}

/* Repeating it begins a new attempt, which voids the previous one. */
enum refusal shard_apply_receive(struct machine *machine, const struct command *command)
{
    const struct shard *asked = &SHARD_COMMAND(command)->shard;
    struct shard own;
    if (!shard_own(machine, &own)) {
        if (!machine_unused(machine))
            return REFUSAL_SHARD_USED;
        uint64_t series = hash_bytes(0, asked->ticket) >> (SHARD_ATTEMPT_BITS + 1) | 1;
        own = (struct shard){.phase = SHARD_RECEIVING,
                             .prefix = asked->prefix,
                             .cluster = asked->cluster,
                             .ticket = asked->ticket,
                             .number = series << SHARD_ATTEMPT_BITS,
                             .from_etcd = asked->from_etcd};
    }
    if (own.cluster != asked->cluster || own.from_etcd != asked->from_etcd ||
        !bytes_equal(own.prefix, asked->prefix))
        return REFUSAL_SHARD_USED;
    own.number += own.phase == SHARD_RECEIVING;
    if (asked->local_keys.size > 0)
        own.local_keys = asked->local_keys;
    shard_store(machine, &own);
    return REFUSAL_NONE;
}

/* The attempt keeps a slow mover's old list from bringing back a lease that has expired. */
enum refusal shard_apply_leases(struct machine *machine, const struct command *command)
{
    const struct command_shard *asked = SHARD_COMMAND(command);
    struct shard own;
    if (!shard_own(machine, &own) || own.phase != SHARD_RECEIVING)
        return REFUSAL_SHARD_NOT_RECEIVING;
    if (own.number != asked->shard.number)
        return REFUSAL_SHARD_ATTEMPT;
    for (uint32_t i = 0; i < asked->leases_count; i++) {
        const struct lease_info *lease = &asked->leases[i];
        struct bytes key;
        if (lease->ttl > 0) {
            store_lease_regrant(machine->store, lease->id, lease->ttl);
        } else if (!store_lease_first_key(machine->store, lease->id, &key)) {
            store_begin(machine->store);
            (void)store_lease_revoke(machine->store, lease->id);
            (void)store_commit(machine->store);
        }
    }
    return REFUSAL_NONE;
}

/* The copy began with the keys at one revision, and lacks the deletions made in that revision. So
 * no watch may start there. */
static void hide_first_revision(struct store *store)
{
    int64_t first = store_compacted(store);
    if (first == 0)
        return;
    store_bump(store, first + 1);
    (void)store_compact(store, first + 1);
}

static void create_compaction_key(struct store *store)
{
    const struct put put = {.key = bytes_text(SHARD_COMPACTION_KEY), .value = bytes_text("0")};
    struct kv existing;
    if (store_get(store, put.key, NULL, &existing))
        return;
    store_begin(store);
    store_put(store, &put);
    (void)store_commit(store);
}

enum refusal shard_apply_activate(struct machine *machine, const struct command *command)
{
    const struct shard *asked = &SHARD_COMMAND(command)->shard;
    struct shard own;
    if (!shard_own(machine, &own))
        return REFUSAL_SHARD_NOT_RECEIVING;
    if (!bytes_equal(own.ticket, asked->ticket))
        return REFUSAL_SHARD_TICKET;
    if (own.phase == SHARD_ACTIVE)
        return REFUSAL_NONE;
    if (own.from_etcd && own.number != asked->number)
        return REFUSAL_SHARD_ATTEMPT;
    if (store_revision(machine->store) < asked->last_revision)
        return REFUSAL_SHARD_INCOMPLETE; /* it was restored to a state during the copy */
    own.phase = SHARD_ACTIVE;
    own.revision = asked->revision;
    shard_store(machine, &own);
    store_bump(machine->store, asked->revision);
    hide_first_revision(machine->store);
    if (machine_raised_to(machine) != 0)
        machine_raise_revision(machine);
    if (asked->has_compaction_key)
        create_compaction_key(machine->store);
    return REFUSAL_NONE;
}
