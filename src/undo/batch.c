/* Writes changes in batches. The first attempt takes all that have been collected, so they are
 * atomic if the server allows it. The server's limits are learned from its refusals.
 *
 * After a failed guard or an unknown outcome, the keys are read again, and those that have not
 * changed are sent again. The guards make that safe even if the first request arrives late. */
#include "undo/internal.h"

#include <unistd.h>

#define BATCH_BYTES ((size_t)8 * 1024 * 1024)
#define DEFAULT_TXN_OPS 128U /* of --max-txn-ops */
#define KEY_OVERHEAD 32U     /* in a request */
#define FAILURES_MAX 10U     /* in a row, without a settled key */
#define RETRY_PAUSE_US 500000U

static size_t size_of(const struct key_change *change)
{
    return 2 * change->now.key.size + change->then.value.size + KEY_OVERHEAD;
}

/* Returns how many changes go into the next write; at least one. */
static size_t next_count(const struct undo_batch *batch, size_t *ret_size)
{
    size_t count = 1;
    *ret_size = size_of(&batch->changes[0]);
    while (count < batch->count && count < batch->keys_max &&
           *ret_size + size_of(&batch->changes[count]) <= batch->size_max)
        *ret_size += size_of(&batch->changes[count++]);
    return count;
}

static enum exit_code read_again(struct undo *undo, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct key_change *change = &undo->batch.changes[i];
        struct key_state now = {.key = change->now.key};
        if (change->settled)
            continue;
        enum exit_code code = undo->model->read(undo, &now);
        if (code != EXIT_CODE_OK)
            return code;
        bool changed = now.exists ? now.revision != change->now.revision : change->now.exists;
        bool restored = undo_same(&now, &change->then);
        if (changed && !restored)
            undo_conflict(change, &now);
        change->settled = changed || restored;
    }
    return EXIT_CODE_OK;
}

/* Reports and removes the settled ones among the first `count`. Returns whether there were any. */
static bool remove_settled(struct undo *undo, size_t count)
{
    struct undo_batch *batch = &undo->batch;
    size_t first = count;
    for (size_t i = 0; i < count; i++) {
        if (batch->changes[i].settled)
            undo_report_change(undo, &batch->changes[i]);
    }
    for (size_t i = count; i-- > 0;) {
        if (!batch->changes[i].settled)
            batch->changes[--first] = batch->changes[i];
    }
    batch->changes += first;
    batch->count -= first;
    return first > 0;
}

/* Returns false if the refusal is not about the size of the request. */
static bool lower_limits(struct undo_batch *batch, enum server_error error, size_t count,
                         size_t size)
{
    if (error == ERROR_TOO_MANY_OPS && count > 1) {
        batch->keys_max = count > DEFAULT_TXN_OPS ? DEFAULT_TXN_OPS : count / 2;
        return true;
    }
    if (error != ERROR_REQUEST_TOO_LARGE && error != ERROR_RESPONSE_TOO_LARGE &&
        error != ERROR_RESPONSE_WOULD_BE_TOO_LARGE)
        return false;
    if (count > 1) {
        batch->size_max = size / 2;
    } else {
        batch->changes[0].action = UNDO_CONFLICT;
        batch->changes[0].reason = "too large for the server's request size limit";
        batch->changes[0].settled = true;
    }
    return true;
}

static bool is_outage(enum exit_code code)
{
    return code == EXIT_CODE_IN_DOUBT || code == EXIT_CODE_UNREACHABLE;
}

static void await_retry(struct undo *undo, unsigned failures)
{
    undo_clear_progress(undo);
    fprintf(stderr, "warning: the cluster does not answer; starting attempt %u of %u\n",
            failures + 1, FAILURES_MAX);
    usleep(RETRY_PAUSE_US);
}

void undo_batch_flush(struct undo *undo)
{
    struct undo_batch *batch = &undo->batch;
    const struct grpc_status *status = &undo->session->rpc.status;
    uint64_t end = batch->count > 0 ? batch->changes[batch->count - 1].position + 1 : 0;
    for (unsigned failures = 0; undo->code == EXIT_CODE_OK && batch->count > 0;) {
        size_t size;
        size_t count = next_count(batch, &size);
        enum exit_code code = undo->model->write(undo, batch->changes, count);
        batch->sent |= code != EXIT_CODE_UNREACHABLE;
        if (code == EXIT_CODE_OK || waited_for_rate_limit(undo->session) ||
            lower_limits(batch, status->error, count, size)) {
            code = EXIT_CODE_OK;
        } else if (is_outage(code) || status->code == GRPC_ABORTED) {
            struct grpc_status cause = *status;
            enum exit_code reading = read_again(undo, count);
            if (reading != EXIT_CODE_OK)
                code = reading;
            else
                undo->session->rpc.status = cause;
            if (reading == EXIT_CODE_OK || is_outage(reading))
                code = ++failures < FAILURES_MAX ? EXIT_CODE_OK : code;
            if (is_outage(reading) && code == EXIT_CODE_OK)
                await_retry(undo, failures);
        }
        if (remove_settled(undo, count)) {
            failures = 0;
            undo_plan_note_done(&undo->plan, batch->count > 0 ? batch->changes[0].position : end);
        }
        undo_progress(undo);
        undo_fail(undo, code);
    }
    for (size_t i = 0; i < batch->count; i++)
        batch->in_doubt |= batch->changes[i].in_doubt;
    arena_reset(&batch->arena);
    batch->changes = NULL;
    batch->count = batch->size = 0;
}

void undo_batch_add(struct undo *undo, const struct key_change *change)
{
    struct undo_batch *batch = &undo->batch;
    batch->changes = arena_more(&batch->arena, batch->changes, batch->count, sizeof *change);
    struct key_change *copy = &batch->changes[batch->count++];
    *copy = *change;
    copy->now.key = copy->then.key = arena_copy(&batch->arena, change->now.key);
    copy->now.value = arena_copy(&batch->arena, change->now.value);
    copy->then.value = arena_copy(&batch->arena, change->then.value);
    batch->size += size_of(change) + change->now.value.size;
    if (batch->count == undo->model->batch_keys_max || batch->size >= BATCH_BYTES)
        undo_batch_flush(undo);
}
