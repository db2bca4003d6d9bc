/*
 * State shared by the files of the revision checker (tier A), which verifies the order that the
 * replies' revisions claim:
 *
 * - revisions.c: runs the passes and reports the verdict
 * - revisions_order.c: numbers the keys, sorts operations by revision, and checks real-time order
 * - revisions_resolve.c: finds the unanswered writes whose values were read
 * - revisions_replay.c: checks every reply against the model's state at its revision
 * - revisions_gaps.c: searches for the unanswered write behind each unclaimed revision
 * - revisions_partial.c: checks the replies of a history that omits some writers
 *
 * An "item" is an operation at its position in the order: each revision's write, followed by the
 * reads at that revision. A "gap" is a revision that no item writes.
 */
#ifndef SYNOD_CHECK_REVISIONS_INTERNAL_H
#define SYNOD_CHECK_REVISIONS_INTERNAL_H

#include "check/check.h"

enum rev_kind {
    REV_WRITE,
    REV_READ, /* also a revocation; the replay finds out whether it wrote */
    REV_PAST, /* what an operation read at an older revision than its own (op.at) */
};

struct rev_item {
    int64_t revision;
    uint64_t call;
    uint32_t op;
    enum rev_kind kind;
    bool succeeded; /* the taken branch; inferred for unanswered operations */
};

struct rev_key {
    uint32_t value;  /* 0: the key does not exist */
    uint32_t writer; /* 1 + the operation that last changed it; 0: none */
    int64_t create;
    int64_t mod;
    int64_t version;
    int64_t lease;
};

/* A key that was ever attached to a lease. The array is sorted by lease, then by key. */
struct rev_attachment {
    int64_t lease;
    uint32_t key;
};

struct revisions {
    const struct history *h;
    struct arena arena; /* lasts for the check */
    struct check_verdict *verdict;
    uint64_t steps_max;

    uint32_t *key_of;  /* by string: 1 + its key number; 0: not a key */
    uint32_t *strings; /* by key; in their order if `ordered` */
    uint32_t keys_count;
    bool ordered;
    struct rev_attachment *attachments;
    uint32_t attachments_count;

    struct rev_item *items;
    uint32_t items_count;
    uint32_t items_capacity;
    struct map writes; /* revision -> 1 + number of the OK or resolved operation that wrote it */
    bool *resolved;    /* by operation: an unknown one that has its item */

    /* The attempt that got furthest so far: the index that it reached, and why it failed. */
    uint32_t best;
    bool refuted;
    struct text said;
    char nothing[1];
};

/* True if the operation's answer shows that it changed something at its revision. */
bool rev_wrote(const struct history_operation *operation);
/* True if a request may change something. */
bool rev_may_write(const struct history_operation *operation);
static inline uint32_t rev_key_of(const struct revisions *a, uint32_t string)
{
    return a->key_of[string] - 1;
}
/* The keys of [key, end) as [*ret_from, *ret_to); end 0: the one key. */
void rev_range(const struct revisions *a, uint32_t key, uint32_t end, uint32_t *ret_from,
               uint32_t *ret_to);
/* The attachments of a lease, as [from, to). */
void rev_lease(const struct revisions *a, int64_t lease, uint32_t *ret_from, uint32_t *ret_to);

/* These return false after recording a violation. */
bool rev_order(struct revisions *a);
bool rev_resolve(struct revisions *a, bool partial);
bool rev_sort(struct revisions *a);
bool rev_real_time(struct revisions *a);
void rev_add_item(struct revisions *a, int64_t revision, uint32_t op, enum rev_kind kind,
                  bool succeeded);
bool rev_partial(struct revisions *a);

/* Records that the operation cannot be linearized at this item, and returns the text for the
 * reason. The text is discarded if an earlier attempt got further. */
struct text *rev_refute(struct revisions *a, uint32_t position, const char *rule, uint32_t op,
                        uint32_t other);
void rev_format_string(const struct revisions *a, struct text *text, uint32_t string);
void rev_format_pair(const struct revisions *a, struct text *text, uint32_t key, uint32_t value,
                     int64_t create, int64_t mod, int64_t version);
void rev_format_number(struct text *text, const char *before, int64_t number);

/* --- the model of complete histories ------------------------------------------------------- */

struct rev_undo {
    uint32_t key;
    struct rev_key before;
};

struct rev_replay {
    struct revisions *a;
    struct rev_key *keys;
    uint64_t *present; /* bits by key */
    int64_t revision;  /* all writes up to it are applied */
    bool logging;
    struct buffer undo; /* of struct rev_undo */
};

void rev_replay_init(struct rev_replay *r, struct revisions *a);
void rev_replay_release(struct rev_replay *r);
/* Replays one item. False after recording a violation, for which it needs the item's index. */
bool rev_replay_item(struct rev_replay *r, const struct rev_item *item, uint32_t position);
/* Do the operation's compares hold now? */
bool rev_replay_holds(const struct rev_replay *r, const struct history_operation *operation);
/* Applies the writes of a branch at a revision, without checks. True if anything changed. */
bool rev_replay_branch(struct rev_replay *r, uint32_t op, bool succeeded, int64_t revision);
/* Undoes changes until the undo log has this size. */
void rev_replay_undo(struct rev_replay *r, size_t size);
bool rev_replay_lease_in_use(const struct rev_replay *r, int64_t lease);

/* rev_search() replays all items and fills the gaps. It returns false on a violation, or with
 * `*ret_undecided` set. On success, `chosen` holds one of these for the writer of each gap. */
struct rev_chosen {
    int64_t revision;
    uint32_t op;
};
bool rev_search(struct revisions *a, struct buffer *chosen, bool *ret_undecided);

#endif
