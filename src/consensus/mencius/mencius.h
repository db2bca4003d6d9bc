/* Mencius (Mao, Junqueira and Marzullo 2008): the voters own the log's slots round-robin, and each
 * proposes in its own slots. This header holds the state and functions that the engine's files
 * share; README.md explains the algorithm.
 *
 *     mencius.c     the engine interface: messages, inputs, the end of each step, invariants
 *     owner.c       rules 1 and 2: suggesting, skipping, announcing what is chosen
 *     revocation.c  rule 3: revoking and restoring the turn of an owner that blocks the log
 *
 * As in the paper, every slot is an instance of Paxos. The acceptor, learner, election and phase 1
 * are the Multi-Paxos code, and only its leader revokes. An owner's "turn" is its right to use its
 * slots in the current ballot. A "rotation" is one slot of each voter.
 *
 * Invariant (the paper's "simple consensus"): the only command that can enter a slot is the one
 * that its owner suggested, and an owner either suggests once or skips, never both. So a skip is
 * chosen without a quorum: no ballot can ever find anything but a no-op there. */
#ifndef SYNOD_CONSENSUS_MENCIUS_H
#define SYNOD_CONSENSUS_MENCIUS_H

#include "consensus/multipaxos/multipaxos.h"

/* Message kinds in addition to those of Multi-Paxos. They use the same struct. */
enum mencius_kind {
    MENCIUS_SUGGEST = MESSAGE_KINDS, /* slot, entry: an owner's ACCEPT; ACCEPTED answers it */
    MENCIUS_SKIP,                    /* my slots in [from, slot] hold no-ops */
    MENCIUS_LEARN,   /* slot: its command is chosen; with the entry if the peer may lack it */
    MENCIUS_REVOKED, /* slot: a no-op is chosen there */
    MENCIUS_CLAIM,   /* asks the leader for a turn; id: the members that the sender reaches */
    MENCIUS_TURN,    /* in this ballot, your slots from `slot` on are left to you */
    MENCIUS_KINDS,
};

/* A HARD record with this flag holds `forgotten_upto` as its slot. */
#define MENCIUS_FLAG_FORGOTTEN 1

/* What this member knows about a member in one ballot. Times are counted in heartbeats, so that a
 * member that was paused does not blame others for the pause. */
struct mencius_member {
    uint64_t turn_from;   /* it uses its slots from here on; 0: the leader fills them */
    uint32_t unfit_ticks; /* leader: grows while it reports that it cannot reach a live voter */
    uint32_t stuck_ticks; /* how long it has had slots to deliver without progress */
    uint64_t stuck_upto;  /* its delivered slot during that time */
    uint64_t resend_next; /* the next slot to resend to it; 0: not resending */
    struct resend_wait busy_wait;
};

struct mencius {
    struct multipaxos paxos;
    uint64_t forgotten_upto; /* it may have used its slots up to here before it lost its disk */
    uint64_t transfer_upto;  /* leader: its delivered slot when the transfer began */
    uint32_t barred_ticks[MEMBERS_MAX]; /* leader: ticks without a turn, by member index */

    /* The remaining fields apply to the promised ballot only. */
    struct ballot ballot;
    uint64_t entered_ns;
    uint64_t index;        /* the paper's I: it has handled all its slots below; 0: no turn */
    uint64_t durable_upto; /* those slots are durable up to here */
    member_set lost;       /* leader: owners that lost their disks during their turn */
    bool slow_phase1;      /* leader: its phase 1 took longer than electing another would */
    bool followed;         /* it has heard the leader */
    bool claimed;          /* it has asked for its turn since the last heartbeat */
    struct mencius_member members[MEMBERS_MAX]; /* by member index, including this member */

    struct window_cell cells[]; /* of the log */
};

/* mencius.c */
/* Builds a message from this member about one slot. */
struct multipaxos_message mencius_compose(const struct mencius *m, uint8_t kind, uint64_t slot);
/* Sends at once, except that a SUGGEST waits until all earlier records are durable. The entry is
 * borrowed. */
void mencius_send(const struct mencius *m, struct effects *fx, uint16_t to,
                  const struct multipaxos_message *message, struct blob *entry);
/* Cancels all turns if a new ballot was promised since the last call. */
void mencius_enter_ballot(struct mencius *m);

/* owner.c */
/* The index of the voter that owns the slot. */
uint32_t mencius_owner(const struct configuration *configuration, uint64_t slot);
/* The slots of one rotation: as many as there are voters. */
uint32_t mencius_rotation(const struct mencius *m);
/* The first slot at or after `slot` that the voter `index` owns. */
uint64_t mencius_slot_of(const struct mencius *m, uint32_t index, uint64_t slot);
/* Is the slot left to its owner in this ballot, as far as this member knows? */
bool mencius_in_turn(const struct mencius *m, uint64_t slot);
/* Does this member propose in this ballot? */
bool mencius_has_turn(const struct mencius *m);
/* Starts this member's turn at `slot`. */
void mencius_take_turn(struct mencius *m, uint64_t slot);
/* The last slot that has to be decided now. Only for a member that has its turn. */
uint64_t mencius_horizon(const struct mencius *m);
uint32_t mencius_capacity(const void *engine);
void mencius_on_propose(void *engine, const struct input *input, struct effects *fx);
void mencius_on_accepted(struct mencius *m, struct peer *peer,
                         const struct multipaxos_message *message, struct effects *fx);
/* Learns a chosen value from another member. False if the slot is too far ahead. */
bool mencius_learn(struct mencius *m, uint64_t slot, struct blob *entry, struct effects *fx);
void mencius_owner_tick(struct mencius *m);
void mencius_pump_index(struct mencius *m, struct effects *fx);
void mencius_pump_durable(struct mencius *m, struct effects *fx);
void mencius_pump_resend(struct mencius *m, const struct peer *peer, struct effects *fx);

/* revocation.c */
void mencius_on_claim(struct mencius *m, struct peer *peer,
                      const struct multipaxos_message *message, struct effects *fx);
void mencius_on_turn(struct mencius *m, uint16_t from, const struct multipaxos_message *message,
                     struct effects *fx);
void mencius_on_peer(void *engine, const struct input *input, struct effects *fx);
void mencius_on_transfer(void *engine, const struct input *input, struct effects *fx);
void mencius_note_rival(struct mencius *m, const struct multipaxos_message *message);
void mencius_revocation_tick(struct mencius *m);
/* Has the phase 1 of this ballot taken longer by now than electing another leader would? */
bool mencius_phase1_is_slow(const struct mencius *m);
void mencius_pump_barrier(struct mencius *m);
void mencius_pump_claim(struct mencius *m, struct effects *fx);
void mencius_pump_leader(struct mencius *m, struct effects *fx);
/* True while the leader last reported to the host is moving to a higher ballot: for an
 * election timeout, or longer while a disk is slow. */
bool mencius_revoking(const struct mencius *m);

#endif
