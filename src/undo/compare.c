/* Walks the earlier and the current keys side by side, and decides what happens to each. */
#include "undo/internal.h"

#include <fnmatch.h>
#include <stdlib.h>

bool undo_selects(const struct undo *undo, struct bytes key)
{
    size_t count;
    const char *const *patterns = options_list(undo->options, "match", &count);
    if (undo_has_moved(undo, key))
        return false;
    if (count == 0)
        return true;
    char *text = allocated(malloc(key.size + 1));
    bool is_text = bytes_to_string(key, text, key.size + 1);
    bool matches = false;
    for (size_t i = 0; is_text && !matches && i < count; i++)
        matches = fnmatch(patterns[i], text, 0) == 0;
    free(text);
    return matches;
}

bool undo_same(const struct key_state *a, const struct key_state *b)
{
    return a->exists == b->exists && a->flags == b->flags && bytes_equal(a->value, b->value);
}

void undo_conflict(struct key_change *change, const struct key_state *now)
{
    change->action = UNDO_CONFLICT;
    change->reason = now->exists ? "written after the preview" : "deleted after the preview";
}

static void decide(struct undo *undo, struct key_change *change)
{
    const struct key_state *now = &change->now;
    change->reason = change->then.lock != NULL ? change->then.lock : now->lock;
    if (change->reason == NULL)
        change->reason = undo_election_reason(undo, change);
    if (change->reason == NULL)
        change->reason = undo_pattern_reason(undo, change);
    if (change->reason != NULL) {
        change->action = UNDO_SKIP;
    } else if (!change->then.exists && !undo->delete_new) {
        change->action = UNDO_KEEP;
    } else if (now->revision > undo->unchanged_since) {
        undo_conflict(change, now);
    } else if (now->deletion_unknown) {
        change->action = UNDO_CONFLICT;
        change->reason = "the history since the preview is gone, so its deletion may be newer";
    } else if (!change->then.exists) {
        change->action = UNDO_DELETE;
    } else {
        change->action = now->exists ? UNDO_REVERT : UNDO_RESTORE;
    }
}

static void compare_key(struct undo *undo, struct key_change *change)
{
    if (!undo_selects(undo, change->now.key))
        return;
    undo->compared++;
    if (undo_same(&change->then, &change->now))
        return;
    undo->model->inspect(undo, &change->now);
    if (undo->code != EXIT_CODE_OK || undo_same(&change->then, &change->now))
        return;
    decide(undo, change);
    if (undo->code != EXIT_CODE_OK)
        return;
    change->then_size = change->then.value.size;
    change->now_size = change->now.value.size;
    if (undo->apply)
        undo_plan_add(undo, change);
    else
        undo_report_change(undo, change);
}

void undo_compare(struct undo *undo)
{
    struct key_state then = undo->model->next_then(undo);
    struct key_state now = undo->model->next_now(undo);
    if (undo->code != EXIT_CODE_OK)
        return;
    if (!undo->apply)
        undo_report_begin(undo);
    while (undo->code == EXIT_CODE_OK && (then.exists || now.exists)) {
        int order = !then.exists ? 1 : !now.exists ? -1 : bytes_compare(then.key, now.key);
        struct key_change change = {.now.key = then.key};
        if (order <= 0)
            change.then = then;
        if (order >= 0)
            change.now = now;
        compare_key(undo, &change);
        undo_progress(undo);
        if (order <= 0)
            then = undo->model->next_then(undo);
        if (order >= 0)
            now = undo->model->next_now(undo);
    }
    if (undo->apply) {
        undo_plan_finish(undo);
        undo_follow_plan(undo);
    } else {
        undo_report_end(undo);
    }
}
