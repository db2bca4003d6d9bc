/* The history that clients must see. A cluster decides whether it accepts a write, and at which
 * revision. What the write does is worked out here, without the product's store. */
#include "sim/move/internal.h"
#include "sim/oracle_internal.h"

struct bytes ledger_value(struct move *move)
{
    uint8_t *value = arena_alloc(&move->arena, sizeof(uint64_t));
    store_u64(value, ++move->values);
    move->written = sim_grow(move->mem, move->written, &move->values_capacity, move->values + 1,
                             sizeof *move->written);
    return bytes_of(value, sizeof(uint64_t));
}

static void append(struct move *move, enum area area, struct change change)
{
    struct ledger *ledger = &move->ledgers[area];
    demand(move, change.mod > ledger->shown && change.mod >= ledger_last(ledger, INT64_MAX),
           "owner", "a new change has revision %" PRId64 ", but clients have seen %" PRId64,
           change.mod, ledger->shown);
    ledger->changes = sim_grow(move->mem, ledger->changes, &ledger->capacity, ledger->count + 1,
                               sizeof *ledger->changes);
    ledger->changes[ledger->count++] = ledger->keys[change.key] = change;
}

void ledger_delete(struct move *move, enum area area, uint32_t key, int64_t revision)
{
    if (move->ledgers[area].keys[key].version > 0)
        append(move, area, (struct change){.key = key, .mod = revision});
}

static const struct change *current(const struct move *move, struct bytes key)
{
    return &move->ledgers[key_area(key)].keys[key_index(key)];
}

static void apply_put(struct move *move, const struct put *put, int64_t revision)
{
    const struct change *before = current(move, put->key);
    uint64_t value = load_u64(put->value.data);
    demand(move, move->written[value] == 0 || move->written[value] == revision, "answer",
           "a write is applied twice, at revisions %" PRId64 " and %" PRId64, move->written[value],
           revision);
    move->written[value] = revision;
    append(move, key_area(put->key),
           (struct change){.key = key_index(put->key),
                           .mod = revision,
                           .create = before->version > 0 ? before->create : revision,
                           .version = before->version + 1,
                           .lease = put->lease,
                           .value = value});
}

/* Clients compare one key's mod_revision for equality. */
static void apply_txn(struct move *move, const struct txn *txn, int64_t revision)
{
    const struct change *key = current(move, txn->compares[0].range.key);
    bool holds = (key->version > 0 ? key->mod : 0) == txn->compares[0].number;
    for (uint32_t i = 0; i < (holds ? txn->success_count : txn->failure_count); i++)
        ledger_apply(move, holds ? &txn->success[i] : &txn->failure[i], revision);
}

void ledger_apply(struct move *move, const struct command *command, int64_t revision)
{
    if (command->kind == COMMAND_PUT) {
        apply_put(move, &command->put, revision);
    } else if (command->kind == COMMAND_TXN) {
        apply_txn(move, &command->txn, revision);
    } else {
        const struct key_range *range = &command->delete.range;
        for (uint32_t key = 0; key < AREA_KEYS; key++) {
            if (range->end.size > 0 || key == key_index(range->key))
                ledger_delete(move, key_area(range->key), key, revision);
        }
    }
}

int64_t ledger_last(const struct ledger *ledger, int64_t revision)
{
    uint32_t count = ledger->count;
    while (count > 0 && ledger->changes[count - 1].mod > revision)
        count--;
    return count > 0 ? ledger->changes[count - 1].mod : 0;
}

static bool same(const struct change *change, const struct kv *kv)
{
    return key_index(kv->key) == change->key && kv->mod_revision == change->mod &&
           kv->version == change->version && kv->create_revision == change->create &&
           kv->lease == change->lease &&
           (kv->version == 0 || load_u64(kv->value.data) == change->value);
}

bool ledger_matches(const struct ledger *ledger, int64_t revision, const struct answer *keys)
{
    struct change state[AREA_KEYS] = {0};
    uint32_t at = 0;
    for (uint32_t i = 0; i < ledger->count && ledger->changes[i].mod <= revision; i++)
        state[ledger->changes[i].key] = ledger->changes[i];
    for (uint32_t key = 0; key < AREA_KEYS; key++) {
        if (state[key].version > 0 && (at == keys->count || !same(&state[key], &keys->kvs[at++])))
            return false;
    }
    return at == keys->count;
}

bool ledger_continues(const struct ledger *ledger, int64_t from, const struct answer *events)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < ledger->count && ledger->changes[i].mod <= events->revision; i++) {
        if (ledger->changes[i].mod >= from &&
            (at == events->count || !same(&ledger->changes[i], &events->kvs[at++])))
            return false;
    }
    return at == events->count;
}
