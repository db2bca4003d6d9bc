/*
 * Compares a member's whole state, key by key and lease by lease, with the reference model at the
 * same slot. Digests are computed from changes, so only this comparison detects data that a
 * snapshot lost or that compaction wrongly removed.
 */
#include "sim/oracle_internal.h"

static void violation(struct oracle *o, uint32_t index, const char *what, int64_t revision,
                      struct bytes key)
{
    const char *text = key.size == 0 ? "" : (const char *)key.data;
    if (sim_oracle_on(o->sim, "model"))
        sim_violation(o->sim, "model", "member %u: %s at revision %lld, key '%.*s'", index + 1,
                      what, (long long)revision, (int)key.size, text);
}

bool oracle_kv_equal(const struct kv *kv, const struct truth_version *v)
{
    return kv->mod_revision == v->mod && kv->create_revision == v->create &&
           kv->version == v->number && kv->lease == v->lease && bytes_equal(kv->value, v->value) &&
           bytes_equal(kv->key, v->key->key);
}

/* All keys at one revision. */
static void compare_keys(struct oracle *o, uint32_t index, struct store *store, int64_t revision)
{
    static const uint8_t zero[1] = {0};
    struct range_query query = {.range = {bytes_of(zero, 1), bytes_of(zero, 1)},
                                .revision = revision};
    struct range_result found;
    if (store_range(store, &query, &o->scratch, &found) != REFUSAL_NONE) {
        violation(o, index, "no reading", revision, BYTES_EMPTY);
        return;
    }
    uint32_t at = 0;
    for (uint32_t i = 0; i < o->truth->keys_count; i++) {
        const struct truth_version *v = truth_version_at(o->truth->keys[i], revision);
        if (v == NULL)
            continue;
        if (at == found.kvs_count || !oracle_kv_equal(&found.kvs[at], v)) {
            violation(o, index, "a key is missing or wrong", revision, v->key->key);
            return;
        }
        at++;
    }
    if (at < found.kvs_count)
        violation(o, index, "a key too much", revision, found.kvs[at].key);
}

static uint32_t lease_keys(const struct oracle *o, int64_t id, int64_t revision)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < o->truth->keys_count; i++) {
        const struct truth_version *v = truth_version_at(o->truth->keys[i], revision);
        count += v != NULL && v->lease == id;
    }
    return count;
}

static void compare_leases(struct oracle *o, uint32_t index, struct store *store, uint64_t slot,
                           int64_t revision)
{
    uint32_t lived = 0;
    for (uint32_t i = 0; i < o->truth->leases_count; i++) {
        const struct truth_lease *lease = o->truth->leases[i];
        if (lease->slot_granted > slot || (lease->slot_ended != 0 && lease->slot_ended <= slot))
            continue;
        /* A lease that was granted and ended within one slot is skipped above. */
        struct lease_info info;
        uint32_t keys;
        lived++;
        while (lease->slot_checkpoint > slot)
            lease = lease->older;
        bool found = store_lease_get(store, lease->id, &info) && info.ttl == lease->ttl &&
                     info.generation == lease->generation && info.remaining == lease->remaining;
        (void)store_lease_keys(store, lease->id, &o->scratch, &keys);
        if (!found || keys != lease_keys(o, lease->id, revision)) {
            violation(o, index, "a lease is missing or wrong", lease->id, BYTES_EMPTY);
            return;
        }
    }
    if (lived != store_leases(store))
        violation(o, index, "a lease too much", revision, BYTES_EMPTY);
}

void state_compare(struct oracle *o, uint32_t index, struct machine *machine)
{
    uint64_t slot = machine_slot(machine);
    if (slot > o->truth->slot || o->truth->opaque)
        return;
    const struct truth_slot *truth = truth_at_slot(o->truth, slot);
    struct store *store = machine_store(machine);
    if (truth->log != o->watches[index].log || truth->revision != store_revision(store) ||
        truth->compacted != store_compacted(store))
        return; /* reported by another oracle */
    compare_keys(o, index, store, truth->revision);
    /* Older revisions must still be readable: check the oldest, and one in between. */
    if (truth->compacted > 0)
        compare_keys(o, index, store, truth->compacted);
    if (truth->revision > truth->compacted + 2)
        compare_keys(o, index, store, (truth->revision + truth->compacted) / 2);
    compare_leases(o, index, store, slot, truth->revision);
    arena_reset(&o->scratch);
}
