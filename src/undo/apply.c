/* Writes the changes of a plan. This needs none of the cluster's history, so a compaction cannot
 * stop it. */
#include "undo/internal.h"

/* Checks a change of an earlier run for what its guard cannot detect: a missing key may have been
 * restored or created, and deleted again. Returns false if the key already has its earlier state.
 * Sets *unsure if the key will be restored although the history cannot rule that out. */
static bool check_again(struct undo *undo, struct key_change *change, bool *unsure)
{
    struct key_state now = {.key = change->now.key};
    if (change->position >= undo->plan.done && undo->apply) {
        if (change->action != UNDO_RESTORE)
            return true;
        undo->model->inspect(undo, &now);
        if (!now.exists && now.revision <= undo->unchanged_since) {
            *unsure |= now.deletion_unknown;
            return true;
        }
        now = (struct key_state){.key = change->now.key};
    }
    if (undo->code == EXIT_CODE_OK)
        undo_fail(undo, undo->model->read(undo, &now));
    if (undo->code == EXIT_CODE_OK && !now.exists)
        undo->model->inspect(undo, &now);
    if (undo_same(&now, &change->then))
        return false;
    bool deleted = change->now.exists || now.revision > undo->unchanged_since ||
                   (now.deletion_unknown && change->position < undo->plan.done);
    if (now.exists ? now.revision != change->now.revision : deleted)
        undo_conflict(change, &now);
    return true;
}

static void follow_changes(struct undo *undo)
{
    bool unsure = false;
    for (struct key_change change; undo_plan_next(undo, &change);) {
        if (undo_has_moved(undo, change.now.key)) /* since the plan was made */
            continue;
        bool differs =
            !undo->resumed || change.action > UNDO_DELETE || check_again(undo, &change, &unsure);
        undo_progress(undo);
        if (!differs || undo->code != EXIT_CODE_OK)
            continue;
        if (undo->apply && change.action <= UNDO_DELETE)
            undo_batch_add(undo, &change);
        else
            undo_report_change(undo, &change);
    }
    undo_batch_flush(undo);
    if (!unsure || undo->code != EXIT_CODE_OK)
        return;
    undo_clear_progress(undo);
    fflush(stdout);
    fputs("warning: the history since the first run is gone. If a remaining key was created\nand "
          "deleted again since then, it was restored.\n",
          stderr);
}

void undo_follow_plan(struct undo *undo)
{
    undo->batch =
        (struct undo_batch){.keys_max = undo->model->batch_keys_max, .size_max = SIZE_MAX};
    arena_init(&undo->batch.arena, session_mem());
    undo_report_begin(undo);
    follow_changes(undo);
    arena_release(&undo->batch.arena);
    if (undo->code == EXIT_CODE_UNREACHABLE && (undo->batch.sent || undo->batch.in_doubt))
        undo->code = EXIT_CODE_IN_DOUBT;
    /* A full store is no reason to drop the plan: its remedy is a compaction. */
    bool never_began = !undo->resumed && undo->plan.done == 0 && !undo->batch.in_doubt &&
                       undo->session->rpc.status.code == GRPC_PERMISSION_DENIED;
    if (undo->apply && (undo->code == EXIT_CODE_OK || never_began))
        undo_plan_remove(&undo->plan);
    undo_report_end(undo);
}
