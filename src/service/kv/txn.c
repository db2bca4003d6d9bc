/* The path of a transaction (which branch of it, and of each transaction inside) is written down
 * first, from the state before; checks and execution follow the same path in the same order. */
#include "service/kv/operation.h"

#include "store/store.h"

#define COMPARE_SLICE 64u

struct txn_run {
    struct store *store;
    struct arena *arena;
    bool results;
    bool reading;    /* writes are left out */
    uint64_t budget; /* for what is read */
    bool exhausted;
    bool *path;
    uint32_t at; /* the next decision, to write or to read */
};

static const struct command *txn_branch(const struct txn *txn, bool success, uint32_t *ret_count)
{
    *ret_count = success ? txn->success_count : txn->failure_count;
    return success ? txn->success : txn->failure;
}

/* --- Comparing ----------------------------------------------------------------------------------
 */

static int64_t compare_number(const struct compare *compare, const struct kv *kv)
{
    switch (compare->target) {
    case COMPARE_VERSION:
        return kv->version;
    case COMPARE_CREATE:
        return kv->create_revision;
    case COMPARE_MOD:
        return kv->mod_revision;
    case COMPARE_LEASE:
        return kv->lease;
    case COMPARE_VALUE:
        break;
    }
    return 0;
}

/* `kv` NULL: there is no such key. Its numbers count as 0, but it has no value to be compared. */
static bool compare_holds(const struct compare *compare, const struct kv *kv)
{
    static const struct kv missing = {0};
    int order = 0;
    if (compare->target == COMPARE_VALUE) {
        if (kv == NULL)
            return false;
        order = bytes_compare(kv->value, compare->value);
    } else if ((unsigned)compare->target <= COMPARE_LEASE) {
        int64_t number = compare_number(compare, kv == NULL ? &missing : kv);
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
    /* An operator that is not known asks nothing. */
    return true;
}

/* Takes so much of the budget; false: it is used up. */
static bool run_pay(struct txn_run *run, uint64_t cost)
{
    run->exhausted = run->exhausted || cost > run->budget;
    run->budget -= run->exhausted ? 0 : cost;
    return !run->exhausted;
}

/* Does it hold for every key of the range, or for a missing one if there is none? Looks no further
 * than to the first that it does not hold for. */
static bool compare_keys(struct txn_run *run, const struct compare *compare)
{
    struct range_query query = {.range = compare->range};
    struct range_walk walk;
    struct arena slice;
    enum refusal refusal = range_walk_begin(run->store, &query, &walk);
    bool holds = refusal == REFUSAL_NONE;
    bool any = false;
    arena_init(&slice, run->arena->mem);
    while (holds && !walk.done) {
        struct kv *kvs;
        uint32_t count;
        arena_reset(&slice);
        refusal =
            range_walk_next(run->store, &walk, &slice, COMPARE_SLICE, UINT64_MAX, &kvs, &count);
        ensure(refusal == REFUSAL_NONE);
        any = any || count > 0;
        for (uint32_t i = 0; i < count && holds; i++)
            holds = compare_holds(compare, &kvs[i]);
        holds = run_pay(run, (walk.done ? count : COMPARE_SLICE) * READ_KEY_COST) && holds;
    }
    arena_release(&slice);
    return holds && (any || compare_holds(compare, NULL));
}

static bool compare_range(struct txn_run *run, const struct compare *compare)
{
    struct kv kv;
    if (key_range_single(&compare->range)) {
        bool found = store_get(run->store, compare->range.key, &kv);
        return compare_holds(compare, found ? &kv : NULL);
    }
    return compare_keys(run, compare);
}

static uint32_t count_branch(const struct command *commands, uint32_t count);

/* Transactions in a transaction, itself included: decisions there may be. */
static uint32_t count_txns(const struct txn *txn)
{
    return 1 + count_branch(txn->success, txn->success_count) +
           count_branch(txn->failure, txn->failure_count);
}

static uint32_t count_branch(const struct command *commands, uint32_t count)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i < count; i++)
        sum += commands[i].kind == COMMAND_TXN ? count_txns(&commands[i].txn) : 0;
    return sum;
}

static void txn_decide(struct txn_run *run, const struct txn *txn)
{
    bool success = true;
    for (uint32_t i = 0; i < txn->compares_count && success; i++)
        success = compare_range(run, &txn->compares[i]);
    run->path[run->at++] = success;
    uint32_t count;
    const struct command *commands = txn_branch(txn, success, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (commands[i].kind == COMMAND_TXN)
            txn_decide(run, &commands[i].txn);
    }
}

/* --- Checking -----------------------------------------------------------------------------------
 */

/* Unlike a range by itself, one in a transaction does not take a negative revision for the current
 * one: clients of etcd may count on either. Before the first compaction the floor is -1. */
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

/* --- Carrying out -------------------------------------------------------------------------------
 */

void txn_put(struct store *store, const struct put *put, struct result *ret_result)
{
    struct kv previous;
    bool had = store_put(store, put, &previous);
    *ret_result = (struct result){.kind = COMMAND_PUT};
    if (put->want_previous && had) {
        ret_result->put.has_previous = true;
        ret_result->put.previous = previous;
    }
    ret_result->revision = store_revision(store);
}

void txn_delete(struct store *store, const struct command *command, struct arena *arena,
                bool results, struct result *ret_result)
{
    bool want = results && command->delete.want_previous;
    *ret_result = (struct result){.kind = COMMAND_DELETE};
    struct kv *previous = NULL;
    int64_t deleted = store_delete(store, &command->delete.range, arena, want ? &previous : NULL);
    ret_result->delete.deleted = deleted;
    ret_result->delete.previous = previous;
    ret_result->delete.previous_count = want ? (uint32_t)deleted : 0;
    ret_result->revision = store_revision(store);
}

static void txn_range(struct txn_run *run, const struct range_query *query,
                      struct result *ret_result)
{
    *ret_result = (struct result){.kind = COMMAND_RANGE};
    if (!run->results)
        return;
    enum refusal refusal =
        store_range_within(run->store, query, run->arena, &run->budget, &ret_result->range);
    run->exhausted = run->exhausted || refusal == REFUSAL_READS_TOO_MUCH;
    ensure(refusal == REFUSAL_NONE || run->exhausted);
    ret_result->revision = store_revision(run->store);
}

/* Of a write only what it would read: the pairs that were there before. */
static void txn_leave_out(struct txn_run *run, const struct command *command,
                          struct result *ret_result)
{
    bool puts = command->kind == COMMAND_PUT;
    struct range_query query = {.range = {.key = command->put.key}};
    if (!puts)
        query.range = command->delete.range;
    if (puts ? command->put.want_previous : command->delete.want_previous)
        txn_range(run, &query, ret_result);
    *ret_result = (struct result){.kind = command->kind};
}

static void txn_execute(struct txn_run *run, const struct txn *txn, struct result *ret_result);

static void txn_operation(struct txn_run *run, const struct command *command,
                          struct result *ret_result)
{
    if (command->kind == COMMAND_TXN)
        txn_execute(run, &command->txn, ret_result);
    else if (command->kind == COMMAND_RANGE)
        txn_range(run, &command->range, ret_result);
    else if (run->reading)
        txn_leave_out(run, command, ret_result);
    else if (command->kind == COMMAND_PUT)
        txn_put(run->store, &command->put, ret_result);
    else
        txn_delete(run->store, command, run->arena, run->results, ret_result);
}

static void txn_execute(struct txn_run *run, const struct txn *txn, struct result *ret_result)
{
    bool success = run->path[run->at++];
    uint32_t count;
    const struct command *commands = txn_branch(txn, success, &count);
    struct result *operations =
        run->results ? arena_alloc(run->arena, count * sizeof *operations) : NULL;
    for (uint32_t i = 0; i < count && !run->exhausted; i++) {
        struct result scratch;
        struct result *result = run->results ? &operations[i] : &scratch;
        txn_operation(run, &commands[i], result);
    }
    *ret_result = (struct result){.kind = COMMAND_TXN, .revision = store_revision(run->store)};
    ret_result->txn.succeeded = success;
    ret_result->txn.operations = operations;
    ret_result->txn.count = run->results ? count : 0;
}

static void run_whole(struct txn_run *run, const struct txn *txn, struct result *ret_result)
{
    run->path = arena_alloc(run->arena, count_txns(txn) * sizeof *run->path);
    txn_decide(run, txn);
    run->at = 0;
    enum refusal refusal = txn_check(run, txn);
    run->at = 0;
    if (refusal == REFUSAL_NONE && !run->exhausted)
        txn_execute(run, txn, ret_result);
    if (run->exhausted)
        refusal = REFUSAL_READS_TOO_MUCH;
    if (refusal != REFUSAL_NONE)
        *ret_result = (struct result){
            .kind = COMMAND_TXN, .refusal = refusal, .revision = store_revision(run->store)};
}

void txn_run(struct store *store, const struct txn *txn, struct arena *arena, bool results,
             struct result *ret_result)
{
    struct txn_run run = {.store = store, .arena = arena, .results = results, .budget = UINT64_MAX};
    run_whole(&run, txn, ret_result);
    ensure(!run.exhausted);
}

void txn_read(struct store *store, const struct txn *txn, struct arena *arena, uint64_t budget,
              struct result *ret_result)
{
    struct txn_run run = {
        .store = store, .arena = arena, .results = true, .reading = true, .budget = budget};
    run_whole(&run, txn, ret_result);
}
