/* The window: the part of the log that an engine keeps in memory, as a ring of the slots
 * (base, base + capacity].
 *
 *        base            delivered_upto              delivered_upto + window_slots
 *         |   the tail:      |    accepted, reported,      |
 *         |   delivered      |    chosen out of order      |
 *
 * The tail is kept so that the next leader, or a member that was away for a moment, finds recent
 * slots in memory. Invariant: a cell's place is slot modulo capacity, so two slots of the
 * window never meet, and every slot of the tail has its value. */
#ifndef SYNOD_CONSENSUS_WINDOW_H
#define SYNOD_CONSENSUS_WINDOW_H

#include "consensus/engine.h"

struct window_cell {
    uint64_t slot; /* 0: free */
    struct blob *entry;
    union {
        struct ballot vbal; /* in which `entry` was accepted; zero if it was only learned */
        uint64_t term;      /* in a log that is matched term by term: in which it was created */
    };
    struct lsn lsn; /* the record that says so */
    bool accepted;  /* `entry` is a value, and on its way to the disk */
    bool chosen;
    bool skipped;                /* its owner: it has declared a no-op, which needs no quorum */
    bool reported;               /* candidate: somebody accepted something here: */
    struct ballot reported_vbal; /* in the highest ballot so far, */
    struct blob *reported_entry; /* this */
    member_set acks;             /* leader: who accepted it in exactly this ballot */
};

struct window {
    const struct engine_config *config;
    uint64_t base;      /* slots up to here are delivered and forgotten */
    uint64_t base_term; /* of that slot */
    uint64_t delivered_upto;
    uint64_t last; /* the highest in the window, or ever in it */
    uint64_t undelivered_bytes;
    uint64_t tail_bytes;
    uint32_t capacity;
    struct window_cell *cells;
};

/* The memory of the cells. There are as many as the window has slots, and as many again: a replay
 * may lag by one window behind what it reads, which lies one window ahead. More, if the tail or
 * `spare` is larger than that. */
size_t window_size(const struct engine_config *config, uint32_t spare);
/* `config` and the cells outlive the window; the cells are zero. */
void window_init(struct window *w, const struct engine_config *config, uint32_t spare,
                 struct window_cell *cells);
void window_release(struct window *w);

/* The cell of a slot that is in the window, or NULL. */
struct window_cell *window_find(const struct window *w, uint64_t slot);
/* Is the slot undelivered and near enough to be taken in? */
bool window_fits(const struct window *w, uint64_t slot);
/* How many slots may be proposed from `next` on; none while too many bytes are undelivered. */
uint32_t window_left(const struct window *w, uint64_t next);
/* Lets go of delivered slots until `slot` has a place. False if it cannot have one. */
bool window_reach(struct window *w, uint64_t slot);
/* The cell of a slot that has a place, or can have one. */
struct window_cell *window_claim(struct window *w, uint64_t slot);
void window_store(struct window *w, struct window_cell *cell, struct blob *entry);
void window_report(struct window *w, struct window_cell *cell, struct ballot vbal,
                   struct blob *entry);
void window_clear_reports(struct window *w);
/* The next slot, which holds a chosen value, is delivered. */
void window_deliver(struct window *w);
/* The log ends before `slot`, which is not delivered. */
void window_cut(struct window *w, uint64_t slot);
/* Everything up to `slot` came with a snapshot. */
void window_jump(struct window *w, uint64_t slot);
/* Panics if something is wrong. */
void window_check(const struct window *w);

#endif
