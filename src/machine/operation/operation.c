/* Encoding (doc/formats/command.md), validation and quota cost of the operations on the store: put,
 * delete, range and transaction. txn.c executes them. */
#include "machine/state.h"

/* Comparing all pairs of operations is quadratic. This limits their number times the total size of
 * their keys, and allows 128 operations in the largest request. */
#define TXN_SEARCH_MAX (UINT64_C(129) * 32 * 1024 * 1024)
#define SORTED_PUTS_MAX 4096U /* on the stack */

/* A value that shrinks more enters the log as it is, and is compressed in the background. */
#define COMPRESSION_RATIO_MAX 16U

#define PUT_OVERHEAD 256u
/* The minimum encoded sizes of a comparison, and of an operation with its length. */
#define COMPARE_SIZE_MIN 5u
#define OPERATION_SIZE_MIN 6u

/* --- Encoding --------------------------------------------------------------------------------- */

/* Queues, snapshots and catch-up measure the log in bytes, so a byte must not stand for much work.
 */
static bool may_carry(const struct command_values *values, const struct compressed_value *value)
{
    return value->bytes.size > 0 && value->size <= COMPRESSION_RATIO_MAX * value->bytes.size &&
           values->logical + value->size <= COMPRESSED_VALUE_MAX;
}

/* Empty if the value is written as it is. */
static struct compressed_value compress_put(const struct codec *c, const struct put *put)
{
    struct command_values *values = c->context;
    if (codec_reads(c) || values == NULL || values->algorithm == NULL ||
        values->logical + put->value.size > COMPRESSED_VALUE_MAX)
        return (struct compressed_value){0};
    struct compressed_value value =
        value_compress(values->algorithm, put->key, put->value, values->arena);
    return may_carry(values, &value) ? value : (struct compressed_value){0};
}

static void code_compressed(struct codec *c, struct put *put, struct compressed_value *value)
{
    struct command_values *values = c->context;
    code_varint32(c, &value->size, COMPRESSED_VALUE_MAX);
    code_u32(c, &value->checksum);
    code_sized(c, &value->bytes);
    if (values == NULL || c->in.failed)
        return;
    if (!codec_reads(c)) {
        values->saved += value->size - sizeof value->checksum - varint_size(value->bytes.size) -
                         value->bytes.size;
    } else if (values->algorithm != NULL && may_carry(values, value)) {
        values->check =
            value_decompress(values->algorithm, put->key, value, values->arena, &put->value);
        code_check(c, values->check == VALUE_INTACT);
    } else {
        code_check(c, false);
    }
    values->logical += value->size;
}

/* Most commands are puts, so this function is flattened and does not use code_flags. */
__attribute__((flatten)) static void code_put(struct codec *c, struct put *put)
{
    enum {
        IGNORE_VALUE = 1,
        IGNORE_LEASE = 2,
        WANT_PREVIOUS = 4,
        LEASED = 8,
        COMPRESSED = 16
    };
    struct compressed_value compressed = compress_put(c, put);
    unsigned flags = (put->ignore_value ? IGNORE_VALUE : 0u) |
                     (put->ignore_lease ? IGNORE_LEASE : 0u) |
                     (put->want_previous ? WANT_PREVIOUS : 0u) | (put->lease != 0 ? LEASED : 0u) |
                     (compressed.bytes.size > 0 ? COMPRESSED : 0U);
    code_byte(c, &flags, 2 * COMPRESSED - 1);
    if (codec_reads(c)) {
        put->ignore_value = flags & IGNORE_VALUE;
        put->ignore_lease = flags & IGNORE_LEASE;
        put->want_previous = flags & WANT_PREVIOUS;
    }
    bool leased = flags & LEASED;
    if (leased)
        code_u64(c, (uint64_t *)&put->lease);
    code_sized(c, &put->key);
    if (flags & COMPRESSED)
        code_compressed(c, put, codec_reads(c) ? &put->compressed : &compressed);
    else
        code_sized(c, &put->value);
    code_check(c, leased == (put->lease != 0) && put->key.size <= COMMAND_BYTES_MAX &&
                      put->value.size <= COMMAND_BYTES_MAX);
}

static void code_keys(struct codec *c, struct key_range *range)
{
    code_sized(c, &range->key);
    code_sized(c, &range->end);
}

static void code_range(struct codec *c, struct range_query *query)
{
    code_flags(c, (bool *[]){&query->keys_only, &query->count_only, &query->serializable}, 3);
    code_keys(c, &query->range);
    code_signed(c, &query->revision);
    code_signed(c, &query->limit);
    code_varint32(c, &query->order, UINT32_MAX);
    code_varint32(c, &query->target, UINT32_MAX);
    code_signed(c, &query->min_mod_revision);
    code_signed(c, &query->max_mod_revision);
    code_signed(c, &query->min_create_revision);
    code_signed(c, &query->max_create_revision);
}

static void code_compare(struct codec *c, struct compare *compare)
{
    code_varint32(c, &compare->result, UINT32_MAX);
    code_varint32(c, &compare->target, UINT32_MAX);
    code_keys(c, &compare->range);
    if (compare->target == COMPARE_VALUE)
        code_sized(c, &compare->value);
    else
        code_signed(c, &compare->number);
}

/* Each operation is encoded as a command. Decoding initializes an element only when it reaches its
 * bytes, because every nesting level may declare a count that covers all remaining input. */
static void code_branch(struct codec *c, const struct command **branch, uint32_t count,
                        uint32_t depth)
{
    if (count == 0)
        return;
    if (!codec_reads(c)) {
        for (uint32_t i = 0; i < count; i++)
            command_encode_with(c->out, &(*branch)[i], c->context);
        return;
    }
    code_check(c, count <= reader_left(&c->in) / OPERATION_SIZE_MIN);
    struct command *commands = arena_alloc(c->arena, c->in.failed ? 0 : count * sizeof *commands);
    *branch = commands;
    for (uint32_t i = 0; i < count && !c->in.failed; i++) {
        struct codec inner = {
            .in = reader_of(read_bytes(&c->in, read_u32(&c->in))), c->arena, c->context};
        memset(&commands[i], 0, sizeof *commands);
        commands[i].kind = read_u16(&inner.in);
        if (commands[i].kind == COMMAND_TXN)
            code_txn(&inner, &commands[i].txn, depth);
        else
            code_operation(&inner, &commands[i]);
        code_check(c, reader_done(&inner.in));
    }
}

void code_txn(struct codec *c, struct txn *txn, uint32_t depth)
{
    code_check(c, depth < COMMAND_TXN_DEPTH_MAX);
    struct compare *compares = CODE_LIST(c, txn->compares, COMPARE_SIZE_MIN);
    code_varint32(c, &txn->success_count, UINT32_MAX);
    code_varint32(c, &txn->failure_count, UINT32_MAX);
    for (uint32_t i = 0; i < txn->compares_count; i++)
        code_compare(c, &compares[i]);
    code_branch(c, &txn->success, txn->success_count, depth + 1);
    code_branch(c, &txn->failure, txn->failure_count, depth + 1);
}

void code_operation(struct codec *c, struct command *command)
{
    if (command->kind == COMMAND_PUT) {
        code_put(c, &command->put);
    } else if (command->kind == COMMAND_DELETE) {
        code_bool(c, &command->delete.want_previous);
        code_keys(c, &command->delete.range);
    } else if (command->kind == COMMAND_RANGE) {
        code_range(c, &command->range);
    } else if (command->kind == COMMAND_TXN) {
        code_txn(c, &command->txn, 0);
    } else {
        code_check(c, command->kind == 0); /* a missing operation */
    }
}

/* --- Checks, in etcd's order: clients see the first one that fails ---------------------------- */

static enum refusal check_put(const struct put *put)
{
    if (put->key.size == 0)
        return REFUSAL_KEY_EMPTY;
    if (put->ignore_value && put->value.size > 0)
        return REFUSAL_VALUE_PROVIDED;
    if (put->ignore_lease && put->lease != 0)
        return REFUSAL_LEASE_PROVIDED;
    return REFUSAL_NONE;
}

static enum refusal check_txn(const struct txn *txn, uint32_t ops_max, uint32_t depth)
{
    uint64_t most = max_u64(txn->compares_count, max_u64(txn->success_count, txn->failure_count));
    if (most > ops_max || depth >= COMMAND_TXN_DEPTH_MAX)
        return REFUSAL_TOO_MANY_OPS;
    for (uint32_t i = 0; i < txn->compares_count; i++) {
        if (txn->compares[i].range.key.size == 0)
            return REFUSAL_KEY_EMPTY;
    }
    enum refusal refusal = REFUSAL_NONE;
    for (uint32_t i = 0; i < txn_size(txn) && refusal == REFUSAL_NONE; i++)
        refusal = operation_check(txn_at(txn, i), ops_max - (uint32_t)most, depth + 1);
    return refusal;
}

enum refusal operation_check(const struct command *command, uint32_t ops_max, uint32_t depth)
{
    switch (command->kind) {
    case COMMAND_PUT:
        return check_put(&command->put);
    case COMMAND_DELETE:
        return command->delete.range.key.size == 0 ? REFUSAL_KEY_EMPTY : REFUSAL_NONE;
    case COMMAND_RANGE:
        return range_query_check(&command->range);
    case COMMAND_TXN:
        return check_txn(&command->txn, ops_max, depth);
    default: /* a missing operation */
        return REFUSAL_KEY_NOT_FOUND;
    }
}

/* --- Duplicate keys --------------------------------------------------------------------------- */

/* A transaction must not put a key twice, or both put and delete it. Its two
 * branches are independent, because only one is executed. So every pair of operations in a branch
 * is compared, including their nested operations. */

static uint64_t count_operations(const struct command *command, uint64_t *key_bytes)
{
    uint64_t sum = 1;
    if (command->kind == COMMAND_PUT) /* every compared pair includes a put */
        *key_bytes += command->put.key.size;
    for (uint32_t i = 0; command->kind == COMMAND_TXN && i < txn_size(&command->txn); i++)
        sum += count_operations(txn_at(&command->txn, i), key_bytes);
    return sum;
}

static bool collide(const struct command *a, const struct command *b)
{
    if (a->kind == COMMAND_TXN) {
        bool found = false;
        for (uint32_t i = 0; i < txn_size(&a->txn) && !found; i++)
            found = collide(txn_at(&a->txn, i), b);
        return found;
    }
    if (b->kind == COMMAND_TXN || (b->kind == COMMAND_DELETE && a->kind == COMMAND_PUT))
        return collide(b, a);
    if (a->kind == COMMAND_DELETE && b->kind == COMMAND_PUT)
        return key_range_contains(&a->delete.range, b->put.key);
    return a->kind == COMMAND_PUT && b->kind == COMMAND_PUT && bytes_equal(a->put.key, b->put.key);
}

static bool branch_has_duplicates(const struct command *commands, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct txn *txn = &commands[i].txn;
        if (commands[i].kind == COMMAND_TXN &&
            (branch_has_duplicates(txn->success, txn->success_count) ||
             branch_has_duplicates(txn->failure, txn->failure_count)))
            return true;
        for (uint32_t j = 0; j < i; j++) {
            if (collide(&commands[j], &commands[i]))
                return true;
        }
    }
    return false;
}

static int compare_puts(const void *a, const void *b, const void *branch)
{
    const struct command *commands = branch;
    return bytes_compare(commands[*(const uint32_t *)a].put.key,
                         commands[*(const uint32_t *)b].put.key);
}

/* Does commands[index] collide with another of the puts whose indexes are in `sorted`? */
static bool collides_with_sorted(const struct command *commands, uint32_t index,
                                 const uint32_t *sorted, uint32_t count)
{
    const struct command *command = &commands[index];
    struct bytes key = command->kind == COMMAND_PUT ? command->put.key : command->delete.range.key;
    uint32_t low = 0;
    for (uint32_t high = count; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (bytes_compare(commands[sorted[middle]].put.key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    /* Of two equal puts, the later one finds the earlier one, because the sort is stable. */
    return low < count && sorted[low] != index && collide(command, &commands[sorted[low]]);
}

/* For a long branch without nested transactions. Sorts its puts, a block at a time. */
static bool flat_branch_has_duplicates(const struct command *commands, uint32_t count)
{
    uint32_t sorted[SORTED_PUTS_MAX];
    uint32_t scratch[SORTED_PUTS_MAX];
    for (uint32_t next = 0; next < count;) {
        uint32_t first = next;
        uint32_t puts = 0;
        for (; next < count && puts < SORTED_PUTS_MAX; next++) {
            if (commands[next].kind == COMMAND_PUT)
                sorted[puts++] = next;
        }
        sort_stable(sorted, scratch, puts, sizeof *sorted, compare_puts, commands);
        for (uint32_t i = 0; i < count; i++) {
            bool unchecked = commands[i].kind == COMMAND_DELETE ||
                             (commands[i].kind == COMMAND_PUT && i >= first);
            if (unchecked && collides_with_sorted(commands, i, sorted, puts))
                return true;
        }
    }
    return false;
}

enum refusal operation_admit(const struct command *command)
{
    uint64_t key_bytes = 0;
    uint64_t count = count_operations(command, &key_bytes);
    const struct txn *txn = &command->txn;
    if (count - 1 <= COMMAND_NESTED_OPS_MAX && count * key_bytes <= TXN_SEARCH_MAX)
        return branch_has_duplicates(command, 1) ? REFUSAL_DUPLICATE_KEY : REFUSAL_NONE;
    if (command_txn_depth(txn) > 1)
        return REFUSAL_TOO_MANY_OPS;
    bool found = flat_branch_has_duplicates(txn->success, txn->success_count) ||
                 flat_branch_has_duplicates(txn->failure, txn->failure_count);
    return found ? REFUSAL_DUPLICATE_KEY : REFUSAL_NONE;
}

/* --- Costs and kinds -------------------------------------------------------------------------- */

uint64_t operation_cost(const struct command *commands, uint32_t count)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct txn *txn = &commands[i].txn;
        if (commands[i].kind == COMMAND_PUT)
            sum += PUT_OVERHEAD + commands[i].put.key.size + commands[i].put.value.size;
        else if (commands[i].kind == COMMAND_TXN)
            sum += max_u64(operation_cost(txn->success, txn->success_count),
                           operation_cost(txn->failure, txn->failure_count));
    }
    return sum;
}

/* Of the operation that a service's command carries. */
static uint64_t carried_copies(const struct store *store, const struct command *command)
{
    struct command storage;
    const struct command *op = command_operation(command, &storage);
    return op != NULL ? operation_copies(store, op, 1) : 0;
}

uint64_t operation_copies(const struct store *store, const struct command *commands, uint32_t count)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct command *c = &commands[i];
        struct kv kv;
        if (c->kind == COMMAND_TXN)
            sum += operation_copies(store, c->txn.success, c->txn.success_count) +
                   operation_copies(store, c->txn.failure, c->txn.failure_count);
        else if (SERVICE_OF(c->kind) != SERVICE_KV)
            sum += carried_copies(store, c);
        else if (c->kind == COMMAND_PUT && c->put.ignore_value &&
                 store_get(store, c->put.key, NULL, &kv))
            sum += kv.value.size;
    }
    return sum;
}

uint32_t command_txn_depth(const struct txn *txn)
{
    uint64_t deepest = 0;
    for (uint32_t i = 0; i < txn_size(txn); i++) {
        if (txn_at(txn, i)->kind == COMMAND_TXN)
            deepest = max_u64(deepest, command_txn_depth(&txn_at(txn, i)->txn));
    }
    return 1 + (uint32_t)deepest;
}

bool command_txn_read_only(const struct txn *txn)
{
    bool only = true;
    for (uint32_t i = 0; i < txn_size(txn) && only; i++)
        only = txn_at(txn, i)->kind == COMMAND_RANGE;
    return only;
}

bool command_txn_serializable(const struct txn *txn)
{
    bool all = command_txn_read_only(txn);
    for (uint32_t i = 0; i < txn_size(txn) && all; i++)
        all = txn_at(txn, i)->range.serializable;
    return all;
}
