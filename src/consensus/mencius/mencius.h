/* Mencius (Mao, Junqueira and Marzullo 2008): the voters own the slots of the log in turn, and each
 * proposes in its own. src/consensus/mencius/README.md tells the story.
 *
 *     mencius.c     the interface: messages, inputs, what ends every step, invariants
 *     owner.c       rules 1 and 2: suggesting, skipping, and telling what is chosen
 *     revocation.c  rule 3: taking the turn from an owner that holds the log up; giving it back
 *
 * As in the paper, every slot is an instance of Paxos. Acceptor, learner, election and phase 1 are
 * those of Multi-Paxos; its leader is the one member that revokes.
 *
 * Invariant (the paper's "simple consensus"): no command gets into a slot but the one that its
 * owner suggested, and an owner suggests once or skips, never both. So a skip is chosen without a
 * quorum: no ballot can ever find anything but a no-op there. */
#ifndef SYNOD_CONSENSUS_MENCIUS_H
#define SYNOD_CONSENSUS_MENCIUS_H

#include "consensus/multipaxos/multipaxos.h"

/* Beside those of Multi-Paxos, in the same structure. */
enum mencius_kind {
    MENCIUS_SUGGEST = MESSAGE_KINDS, /* slot, entry: an owner's ACCEPT; ACCEPTED answers it */
    MENCIUS_SKIP,                    /* my slots in [from, slot] hold no-ops */
    MENCIUS_LEARN,   /* slot: its command is chosen; with the entry for who may not have it */
    MENCIUS_REVOKED, /* slot: a no-op is chosen there */
    MENCIUS_CLAIM,   /* to the leader: I want my turn; id: the set that I am connected to */
    MENCIUS_TURN,    /* in this ballot, your slots from `slot` on are left to you */
    MENCIUS_KINDS,
};

/* A HARD record with this flag holds `forgotten_upto` as its slot. */
#define MENCIUS_FLAG_FORGOTTEN 1

/* A member, as another one sees it in one ballot. Times are counted in heartbeats, so that who
 * slept blames nobody for it. */
struct mencius_member {
    uint64_t turn_from;   /* it proposes in its slots from here on; 0: in none, the leader does */
    uint32_t unfit_ticks; /* leader: grows while it says that it misses somebody who is there */
    uint32_t stuck_ticks; /* it has something to deliver for so long, */
    uint64_t stuck_upto;  /* and stays here */
    uint64_t resend_next; /* it is told everything again from here; 0: not */
};

struct mencius {
    struct multipaxos paxos;
    uint64_t forgotten_upto;            /* a disk that is lost may have used own slots up to here */
    uint64_t transfer_upto;             /* leader: delivered when it was told to hand over */
    uint32_t barred_ticks[MEMBERS_MAX]; /* leader: it gets no turn for so long; by place */

    /* All that follows is about one ballot: the promised one. */
    struct ballot ballot;
    uint64_t entered_ns;
    uint64_t index;        /* the paper's I: it has done its part in all slots below; 0: has none */
    uint64_t durable_upto; /* and that is on its disk up to here */
    member_set lost;       /* leader: they have lost their disks while they had a turn */
    bool laboured;         /* leader: its phase 1 took longer than to elect somebody else */
    bool followed;         /* it has heard the leader */
    bool claimed;          /* it has asked for its turn since the last heartbeat */
    struct mencius_member members[MEMBERS_MAX]; /* by place, this one included */

    struct window_cell cells[]; /* of the log */
};

/* mencius.c */
/* A message of this member about one slot. */
struct multipaxos_message mencius_compose(const struct mencius *m, uint8_t kind, uint64_t slot);
/* At once; a SUGGEST when all that was written is durable. The entry is borrowed. */
void mencius_send(const struct mencius *m, struct effects *fx, uint16_t to,
                  const struct multipaxos_message *message, struct blob *entry);
/* If another ballot was promised since the last call, no turn of the old one counts any more. */
void mencius_enter_ballot(struct mencius *m);

/* owner.c */
/* The place of the voter that owns the slot. */
uint32_t mencius_owner(const struct configuration *configuration, uint64_t slot);
/* The slots of one rotation: as many as there are voters. */
uint32_t mencius_rotation(const struct mencius *m);
/* The first slot of the voter at that place from `slot` on. */
uint64_t mencius_slot_of(const struct mencius *m, uint32_t index, uint64_t slot);
/* Is the slot left to its owner in this ballot, as far as this member knows? */
bool mencius_in_turn(const struct mencius *m, uint64_t slot);
/* Does this member propose in this ballot? */
bool mencius_has_turn(const struct mencius *m);
/* It does from `slot` on. */
void mencius_take_turn(struct mencius *m, uint64_t slot);
/* The last slot that has to be decided now. Only for a member that has its turn. */
uint64_t mencius_horizon(const struct mencius *m);
uint32_t mencius_capacity(const void *engine);
void mencius_on_propose(void *engine, const struct input *input, struct effects *fx);
void mencius_on_accepted(struct mencius *m, struct peer *peer,
                         const struct multipaxos_message *message, struct effects *fx);
/* Another member says what is chosen. False if the slot is too far ahead. */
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
void mencius_revocation_tick(struct mencius *m);
void mencius_pump_barrier(struct mencius *m);
void mencius_pump_claim(struct mencius *m, struct effects *fx);
void mencius_pump_leader(struct mencius *m, struct effects *fx);
/* Is the leader that the host knows of on its way to a higher ballot? */
bool mencius_revoking(const struct mencius *m);

#endif
