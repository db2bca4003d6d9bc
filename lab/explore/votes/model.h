/* The model: three members, two configurations, and one slot in each, which single-decree Paxos
 * decides. Slot 1 ends the first configuration, if the scenario has a second. A message arrives at
 * once or never. Whatever the product decides about votes and incarnations is its own code.
 *
 * Invariant: no decision of a member reads the fields marked as ghosts. */
#ifndef SYNOD_EXPLORE_VOTES_MODEL_H
#define SYNOD_EXPLORE_VOTES_MODEL_H

#include "replica/recovery/incarnations.h"

#define MODEL_MEMBERS 3U
#define MODEL_BALLOTS 3U
#define MODEL_ALL ((1U << MODEL_MEMBERS) - 1)

/* Each is done by one member, some with a second member or a set as the argument. */
enum model_action {
    MODEL_HANDSHAKE,
    MODEL_LEARN,
    MODEL_BOOTSTRAP,
    MODEL_ELECT,
    MODEL_ACCEPT,
    MODEL_HEAR,
    MODEL_ANSWER,
    MODEL_REQUEST,
    MODEL_IMAGE,
    MODEL_RESTART,
    MODEL_CRASH_LOOP, /* from here on, they count as faults */
    MODEL_WIPE,
    MODEL_FIND_DISK,
    MODEL_LOSE_LOG,
    MODEL_LOSE_SNAPSHOT,
    MODEL_MOVE,
    MODEL_RESTORE_FILES,
    MODEL_RESTORE_VOLUME,
    MODEL_REVERT,
    MODEL_OUTVOTE,
    MODEL_RESTORE_BACKUP,
    MODEL_ACTIONS,
};

struct scenario {
    const char *name;
    uint8_t voters[2]; /* of each configuration, a bit each. The first are the initial members */
    uint8_t removed;   /* by the second configuration */
    bool fresh;        /* the search begins before the bootstrap */
    bool wiped;        /* it begins after the first member has lost its disk */
    bool restored;     /* from a backup, so the initial members have a state */
    bool joins;        /* the members have --initial-cluster-state join */
    uint8_t elections; /* on one path, at most; as are the next two */
    uint8_t restarts;
    uint8_t faults;
    uint32_t actions; /* those from MODEL_HEAR on that may happen, a bit each */
};

struct model_member {
    /* On its disk. */
    struct incarnations incarnations;
    struct peer_record met[MODEL_MEMBERS];
    struct vote stored;
    uint8_t stored_era;
    uint8_t disk;
    uint8_t initial_disks[MODEL_MEMBERS];
    bool knows_disks;
    bool copied;
    bool restored_again; /* from the same backup, after the bootstrap */
    uint8_t records;
    uint8_t applied;
    uint8_t promised;
    uint8_t accepted; /* the ballot, in its current configuration */
    uint8_t value;
    /* In its memory. */
    struct vote vote;
    struct handshake reports[MODEL_MEMBERS];
    uint8_t leads; /* its ballot; 0: none */
    uint8_t proposal;
    bool discards; /* its log, at the end of this step */
    /* Ghosts. */
    bool heard; /* of its cluster */
    bool asked; /* for a bootstrap, since its start */
    bool sound; /* its disk is an initial one, and has lost nothing */
    bool abandoned;
    bool reverted; /* with its memory, and it has not noticed yet */
};

/* What no member sees. A value is the ballot in which it was first proposed. */
struct model_ledger {
    uint64_t named[MODEL_BALLOTS + 1]; /* by value: it gives `grantee` its vote, in slot 1 */
    uint8_t grantee[MODEL_BALLOTS + 1];
    uint8_t chosen[3]; /* by slot */
    uint8_t chosen_in; /* the ballot of the last one */
    uint8_t elections;
    uint8_t restarts;
    uint8_t faults;
    uint8_t image_of;   /* a member's index + 1; 0: there is no image */
    bool image_is_disk; /* it is the disk that the member had before a wipe */
    bool bootstrapped;
    uint8_t unused[2];
};

struct model_state {
    struct model_member members[MODEL_MEMBERS + 1]; /* and the image */
    struct model_ledger ledger;
};

struct model {
    const struct scenario *scenario;
    struct configuration configurations[2];
    struct model_state state;
    const char *violation;
};

/* member.c: one member, as loop/voter.c and recovery/ host the same functions. */
uint8_t votes_era(const struct model *x, uint32_t index);
uint64_t votes_incarnation(const struct model_member *m);
bool votes_can_vote(const struct model *x, uint32_t index);
bool votes_has_state(const struct model *x, uint32_t index);
/* Returns the effects. */
unsigned votes_report(struct model *x, uint32_t index, struct evidence evidence, uint64_t seen);
/* `evidence` has `first` and `gap`. */
void votes_start(struct model *x, uint32_t index, struct evidence evidence);
/* Starts the member with an empty log, on the disk with this ID. */
void votes_erase(struct model *x, uint32_t index, uint8_t disk, bool first);
void votes_handshake(struct model *x, uint32_t from, uint32_t to);
void votes_adopt(struct model *x, uint32_t index, const uint8_t disks[MODEL_MEMBERS]);
/* Each gets a message of the other's engine. True if both accept it. */
bool votes_exchange(struct model *x, uint32_t a, uint32_t b);
/* Applies the next slot. */
void votes_apply(struct model *x, uint32_t index);
/* Makes equal states equal in every byte. */
void votes_normalize(struct model_member *m);

/* actions.c */
void votes_begin(struct model *x, const struct scenario *scenario);
/* False if the action is not possible; the state must then be discarded. */
bool votes_act(struct model *x, enum model_action action, uint32_t index, uint32_t argument);
/* For a state that no handshake and no chosen entry changes any more. */
void votes_check_settled(struct model *x);

#endif
