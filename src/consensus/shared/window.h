/* The window: the part of the log that an engine keeps in memory, as a ring of the slots (base,
 * base + capacity].
 *
 *        base            delivered_upto              delivered_upto + window_slots
 *         |   the tail:      |    accepted, reported,      |
 *         |   delivered      |    chosen out of order      |
 *
 * The tail lets the next leader, or a member that was briefly away, find recent slots in memory.
 *
 * Invariant: a cell's index is its slot modulo the capacity, so two slots in the window never
 * collide. Every slot of the tail has its value. */
#ifndef SYNOD_CONSENSUS_WINDOW_H
#define SYNOD_CONSENSUS_WINDOW_H

#include "consensus/engine.h"

struct window_cell {
    uint64_t slot; /* 0: free */
    struct blob *entry;
    union {
        struct ballot vbal; /* the ballot in which `entry` was accepted; zero if only learned */
        uint64_t term;      /* Raft and Zab: the term in which it was created */
    };
    struct lsn lsn; /* the record that persists it */
    bool accepted;  /* `entry` is valid, and its record has been issued */
    bool chosen;
    bool skipped;                /* Mencius owner: a no-op that needs no quorum */
    bool reported;               /* candidate: a promise reported a value here */
    struct ballot reported_vbal; /* the highest ballot reported so far */
    struct blob *reported_entry; /* the value reported with that ballot */
    member_set acks;             /* leader: the members that accepted it in this ballot */
    member_set spared;           /* leader: the lease holders that `entry` does not affect */
};

struct window {
    const struct engine_config *config;
    uint64_t base;      /* slots up to here are delivered and dropped from memory */
    uint64_t base_term; /* of that slot */
    uint64_t delivered_upto;
    uint64_t last; /* the highest in the window, or ever in it */
    uint64_t undelivered_bytes;
    uint64_t tail_bytes;
    uint32_t capacity;
    struct window_cell *cells;
};

/* The bytes needed for the cells. There are at least twice window_slots, because replay may deliver
 * one window behind while it reads one window ahead. There are more if the tail or `spare` exceeds
 * window_slots. */
size_t window_size(const struct engine_config *config, uint32_t spare);
/* `config` and the cells outlive the window; the cells are zero. */
void window_init(struct window *w, const struct engine_config *config, uint32_t spare,
                 struct window_cell *cells);
void window_release(struct window *w);

/* The cell of a slot that is in the window, or NULL. */
struct window_cell *window_find(const struct window *w, uint64_t slot);
/* True if the slot is undelivered and within window_slots of the delivered one. */
bool window_fits(const struct window *w, uint64_t slot);
/* How many slots may be proposed from `next` on; none while too many bytes are undelivered. */
uint32_t window_left(const struct window *w, uint64_t next);
/* Drops delivered slots until `slot` fits in the ring. False if it cannot fit. */
bool window_reach(struct window *w, uint64_t slot);
/* Returns the cell of `slot`, claiming it if necessary. window_reach must be able to succeed. */
struct window_cell *window_claim(struct window *w, uint64_t slot);
void window_store(struct window *w, struct window_cell *cell, struct blob *entry);
/* Call when the entry of this INPUT_PROPOSE was stored at `slot`. Other slots spare no holder. */
void window_note_spared(struct window *w, uint64_t slot, const struct input *input);
void window_report(struct window *w, struct window_cell *cell, struct ballot vbal,
                   struct blob *entry);
void window_clear_reports(struct window *w);
/* Marks the next slot, which must hold a chosen value, as delivered. */
void window_deliver(struct window *w);
/* Truncates the log from `slot`, which must be undelivered. */
void window_cut(struct window *w, uint64_t slot);
/* Skips to a snapshot that covers everything up to `slot`. */
void window_jump(struct window *w, uint64_t slot);
/* Implements engine_ops.undelivered. `terms`: the cells have a term instead of a ballot. */
struct undelivered window_undelivered(const struct window *w, bool terms, uint64_t round);
/* Panics if an invariant is broken. */
void window_check(const struct window *w);
/* The size of the entries from this slot on, except those that one of `unless_acked` accepted. */
uint64_t window_bytes_from(const struct window *window, uint64_t slot, member_set unless_acked);

#endif
