/* Executes transactions in three passes. The first records the path: the branch that each
 * transaction, including nested ones, takes on the initial state. The check and the execution then
 * follow that path in the same order. */
#include "machine/state.h"

#define COMPARE_SLICE 64u
#define DECOMPRESSED_BYTES_PER_COST 8U
#define PAIR_OVERHEAD                                                                              \
    80U /* at least what a response needs for a pair besides its key and value                     \
         */
/* Bounds what is read and decompressed for the result of a write. Fronts refuse a write whose
 * answer would be half as large, but the state can change before it is applied. */
#define RESULT_BUDGET (UINT64_C(128) * 1024 * 1024)

struct txn_run {
    struct store *store;
    struct arena *arena;
    bool results;
    bool reading;      /* writes are skipped */
    bool measuring;    /* values are not read */
    uint64_t budget;   /* for what is read */
    uint64_t measured; /* the size of the pairs that would be returned */
    bool exhausted; /* then a run that only reads stops; one that writes goes on without results */
    bool *path;
    uint32_t at; /* the index of the next decision in `path` */
};

static const struct command *txn_branch(const struct txn *txn, bool success, uint32_t *ret_count)
{
    *ret_count = success ? txn->success_count : txn->failure_count;
    return success ? txn->success : txn->failure;
}

/* --- Comparing -------------------------------------------------------------------------------- */

/* `kv` is NULL for a missing key. Its numeric fields count as 0, and any comparison of its value
 * fails. */
static bool compare_holds(const struct compare *compare, const struct kv *kv)
{
    static const struct kv missing = {0};
    int order = 0;
    if (compare->target == COMPARE_VALUE) {
        if (kv == NULL)
            return false;
        order = bytes_compare(kv->value, compare->value);
    } else if ((unsigned)compare->target <= COMPARE_LEASE) {
        kv = kv == NULL ? &missing : kv;
        const int64_t numbers[] = {[COMPARE_VERSION] = kv->version,
                                   [COMPARE_CREATE] = kv->create_revision,
                                   [COMPARE_MOD] = kv->mod_revision,
                                   [COMPARE_LEASE] = kv->lease};
        int64_t number = numbers[compare->target];
        order = (number > compare->number) - (number < compare->number);
    }
    switch (compare->result) {
    case COMPARE_EQUAL:
        return order == 0;
    case COMPARE_GREATER:
        return order > 0;
    case COMPARE_LESS:
        return order < 0;
    case COMPARE_NOT_EQUAL:
        return order != 0;
    }
    /* An unknown operator always succeeds. */
    return true;
}

/* Deducts the cost from the budget. Returns false if the budget is exhausted. */
static bool charge_budget(struct txn_run *run, uint64_t cost)
{
    if (!run->reading)
        return true; /* the outcome of a write depends on every comparison */
    run->exhausted = run->exhausted || cost > run->budget;
    run->budget -= run->exhausted ? 0 : cost;
    return !run->exhausted;
}

/* compare_holds for a pair whose value has only its size. Reads the value if that does not decide.
 */
static bool compare_pair(struct txn_run *run, const struct compare *compare, struct kv kv)
{
    bool equality = compare->result == COMPARE_EQUAL || compare->result == COMPARE_NOT_EQUAL;
    struct arena value;
    if (compare->target != COMPARE_VALUE)
        return compare_holds(compare, &kv);
    if (equality && kv.value.size != compare->value.size)
        return compare->result == COMPARE_NOT_EQUAL;
    arena_init(&value, run->arena->mem);
    bool holds = store_get(run->store, kv.key, &value, &kv) && compare_holds(compare, &kv);
    holds = charge_budget(run, value.used / DECOMPRESSED_BYTES_PER_COST) && holds;
    arena_release(&value);
    return holds;
}

/* Returns whether the comparison holds for every key in the range, or for a missing key if the
 * range is empty. Stops at the first key for which it fails. */
static bool compare_keys(struct txn_run *run, const struct compare *compare)
{
    struct range_query query = {.range = compare->range, .sizes_only = true};
    struct range_walk walk;
    struct arena slice;
    enum refusal refusal = range_walk_begin(run->store, &query, &walk);
    bool holds = refusal == REFUSAL_NONE;
    arena_init(&slice, run->arena->mem);
    while (holds && !walk.done) {
        struct kv *kvs;
        uint32_t count;
        arena_reset(&slice);
        refusal =
            range_walk_next(run->store, &walk, &slice, COMPARE_SLICE, UINT64_MAX, &kvs, &count);
        ensure(refusal == REFUSAL_NONE);
        for (uint32_t i = 0; i < count && holds; i++)
            holds = compare_pair(run, compare, kvs[i]);
        holds = charge_budget(run, (walk.done ? count : COMPARE_SLICE) * READ_KEY_COST) && holds;
    }
    arena_release(&slice);
    return holds && (walk.given > 0 || compare_holds(compare, NULL));
}

static bool compare_range(struct txn_run *run, const struct compare *compare)
{
    struct kv kv;
    if (!key_range_single(&compare->range))
        return compare_keys(run, compare);
    bool found = store_get(run->store, compare->range.key, NULL, &kv);
    return found ? compare_pair(run, compare, kv) : compare_holds(compare, NULL);
}

static void txn_decide(struct txn_run *run, const struct txn *txn)
{
    bool success = true;
    for (uint32_t i = 0; i < txn->compares_count && success; i++)
        success = compare_range(run, &txn->compares[i]);
    run->path = arena_more(run->arena, run->path, run->at, sizeof *run->path);
    run->path[run->at++] = success;
    uint32_t count;
    const struct command *commands = txn_branch(txn, success, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (commands[i].kind == COMMAND_TXN)
            txn_decide(run, &commands[i].txn);
    }
}

/* --- Checking --------------------------------------------------------------------------------- */

/* As in etcd, a negative revision means the current one for a standalone range, but not inside a
 * transaction. Before the first compaction, the lowest valid revision is -1. */
static enum refusal txn_check_revision(const struct store *store, int64_t revision)
{
    int64_t compacted = store_compacted(store);
    if (revision == 0)
        return REFUSAL_NONE;
    if (revision > store_revision(store))
        return REFUSAL_FUTURE_REVISION;
    return revision < (compacted == 0 ? -1 : compacted) ? REFUSAL_COMPACTED : REFUSAL_NONE;
}

static enum refusal txn_check(struct txn_run *run, const struct txn *txn)
{
    uint32_t count;
    const struct command *commands = txn_branch(txn, run->path[run->at++], &count);
    enum refusal refusal = REFUSAL_NONE;
    for (uint32_t i = 0; i < count && refusal == REFUSAL_NONE; i++) {
        if (commands[i].kind == COMMAND_PUT)
            refusal = store_put_check(run->store, &commands[i].put);
        else if (commands[i].kind == COMMAND_RANGE)
            refusal = txn_check_revision(run->store, commands[i].range.revision);
        else if (commands[i].kind == COMMAND_TXN)
            refusal = txn_check(run, &commands[i].txn);
    }
    return refusal;
}

/* --- Executing -------------------------------------------------------------------------------- */

static void txn_range(struct txn_run *run, const struct range_query *query,
                      struct range_result *ret_range)
{
    if (run->exhausted)
        return;
    struct range_query read = *query;
    read.sizes_only = run->measuring;
    enum refusal refusal =
        store_range_within(run->store, &read, run->arena, &run->budget, ret_range);
    run->exhausted = refusal == REFUSAL_READS_TOO_MUCH;
    ensure(refusal == REFUSAL_NONE || run->exhausted);
    for (uint32_t i = 0; run->measuring && !run->exhausted && i < ret_range->kvs_count; i++)
        run->measured += PAIR_OVERHEAD + ret_range->kvs[i].key.size + ret_range->kvs[i].value.size;
}

static void txn_write(struct txn_run *run, const struct command *command, struct result *result)
{
    bool puts = command->kind == COMMAND_PUT;
    bool previous =
        run->results && (puts ? command->put.want_previous : command->delete.want_previous);
    struct key_range range =
        puts ? (struct key_range){.key = command->put.key} : command->delete.range;
    struct range_result before = {0};
    if (previous)
        txn_range(run, &(struct range_query){.range = range}, &before);
    if (run->reading)
        return;
    if (puts) {
        store_put(run->store, &command->put);
        result->put.has_previous = before.kvs_count > 0;
        if (result->put.has_previous)
            result->put.previous = before.kvs[0];
    } else {
        result->delete.deleted = store_delete(run->store, &range);
        result->delete.previous = before.kvs;
        result->delete.previous_count = before.kvs_count;
    }
}

static bool stopped(const struct txn_run *run)
{
    return run->reading && run->exhausted;
}

/* `result` must be zeroed. */
static void txn_execute(struct txn_run *run, const struct command *command, struct result *result)
{
    if (command->kind == COMMAND_TXN) {
        result->txn.succeeded = run->path[run->at++];
        const struct command *commands =
            txn_branch(&command->txn, result->txn.succeeded, &result->txn.count);
        struct result *operations = arena_zero(run->arena, result->txn.count * sizeof *operations);
        for (uint32_t i = 0; i < result->txn.count && !stopped(run); i++)
            txn_execute(run, &commands[i], &operations[i]);
        result->txn.operations = operations;
    } else if (command->kind != COMMAND_RANGE) {
        txn_write(run, command, result);
    } else if (run->results) {
        txn_range(run, &command->range, &result->range);
    }
    result->kind = command->kind;
    result->revision = store_revision(run->store);
}

static enum refusal txn_prepare(struct txn_run *run, const struct txn *txn)
{
    txn_decide(run, txn);
    run->at = 0;
    enum refusal refusal = txn_check(run, txn);
    run->at = 0;
    return refusal;
}

static inline enum refusal run_operation(struct txn_run *run, const struct command *command,
                                         struct result *result)
{
    enum refusal refusal =
        command->kind == COMMAND_TXN ? txn_prepare(run, &command->txn) : REFUSAL_NONE;
    if (refusal == REFUSAL_NONE && !stopped(run))
        txn_execute(run, command, result);
    return stopped(run) ? REFUSAL_READS_TOO_MUCH : refusal;
}

enum refusal operation_apply(struct machine *machine, const struct command *command,
                             struct result *result)
{
    struct txn_run run = {machine->store, &machine->scratch, machine->answers,
                          .budget = RESULT_BUDGET};
    uint64_t before = (uint64_t)store_revision(machine->store);
    store_begin(machine->store);
    result->refusal = run_operation(&run, command, result);
    result->revision = store_commit(machine->store);
    /* Atomicity: all changes share one revision, and a refused transaction makes none. */
    ensure((uint64_t)result->revision - before <= (result->refusal == REFUSAL_NONE ? 1U : 0U));
    machine->result.incomplete |= run.exhausted;
    return result->refusal;
}

static void run_reads(struct txn_run *run, const struct txn *txn, struct result *ret_result)
{
    const struct command command = {.kind = COMMAND_TXN, .txn = *txn};
    *ret_result = (struct result){0};
    enum refusal refusal = operation_check(&command, UINT32_MAX, 0);
    if (refusal == REFUSAL_NONE)
        refusal = run_operation(run, &command, ret_result);
    if (refusal != REFUSAL_NONE)
        *ret_result = (struct result){COMMAND_TXN, refusal, .revision = store_revision(run->store)};
}

void machine_txn_read(struct machine *machine, const struct txn *txn, struct arena *arena,
                      uint64_t budget, struct result *ret_result)
{
    struct txn_run run = {machine->store, arena, .results = true, .reading = true,
                          .budget = budget};
    run_reads(&run, txn, ret_result);
}

uint64_t machine_txn_size(struct machine *machine, const struct txn *txn, struct arena *arena,
                          uint64_t budget)
{
    struct txn_run run = {machine->store,    arena,           .results = true, .reading = true,
                          .measuring = true, .budget = budget};
    struct result result;
    run_reads(&run, txn, &result);
    return result.refusal == REFUSAL_READS_TOO_MUCH ? UINT64_MAX : run.measured;
}
