/* The model checker's internal types and functions.
 *
 *     explore.c  breadth-first search, the initial state, paths
 *     cluster.c  a cluster state, its successors and its invariants
 *     host.c     one member: executes an engine step according to the contract
 *     loss.c     disk loss and vote recovery
 *     era.c      reconfiguration
 *     table.c    interned messages and member states, memoized steps, visited cluster states
 *     print.c    printing and parsing actions
 *
 * A cluster state is a few integers. Each is the "name" (index) of an interned value: a member's
 * exact state (a "component": engine memory, log and clock), a message, or the ledger of what was
 * chosen. A step involves one member and depends on nothing else, so it is computed once per member
 * state and action, and memoized.
 *
 * Invariant: a named value never changes, and was reached by real steps. */
#ifndef SYNOD_EXPLORE_INTERNAL_H
#define SYNOD_EXPLORE_INTERNAL_H

#include "explore/explore.h"
#include "replica/recovery/rules.h"

#include <setjmp.h>

#define EXPLORE_RECORDS_MAX 48
#define EXPLORE_HELD_MAX 32
#define EXPLORE_MESSAGES_MAX 63 /* in flight */
#define EXPLORE_HEADER_MAX 128
#define EXPLORE_SLOTS_MAX 15
#define EXPLORE_READS_MAX 4
#define EXPLORE_LEADERS_MAX 8
#define EXPLORE_VALUES_MAX 8
#define VALUE_END (EXPLORE_VALUES_MAX + 1u) /* ends the first era; the next value the second */
#define VALUES (VALUE_END + EXPLORE_ERAS_MAX)
#define EXPLORE_ITEMS_MAX 96
#define EXPLORE_ARRIVALS_MAX 32
#define HOLDS_SNAPSHOT 255

enum explore_message_kind {
    CARRIES_ENGINE,   /* the engine's own */
    CARRIES_FETCH,    /* between hosts: request what was chosen at `slot` */
    CARRIES_CHOSEN,   /* slot, header, value */
    CARRIES_SNAPSHOT, /* slot; the header is its mark */
    CARRIES_ERA,      /* between hosts: the receiver's era is over */
};

struct explore_message {
    uint64_t fingerprint; /* without clocks */
    uint8_t kind;
    uint8_t from; /* member indexes */
    uint8_t to;
    uint8_t value;
    uint8_t slot;
    uint8_t header_size;
    bool heartbeat;
    uint8_t start;    /* the sender's incarnation */
    uint8_t era;      /* of the sender, or of the snapshot */
    uint8_t era_slot; /* that era began after this slot */
    uint8_t unused[6];
    uint8_t header[EXPLORE_HEADER_MAX];
};

struct explore_record {
    uint8_t type;
    uint8_t era;
    uint8_t slot;
    uint8_t value;
    uint8_t header_size;
    uint8_t header[EXPLORE_HEADER_MAX];
};

/* A host's own voter status, and the incarnations of its peers. Incarnations are counted only where
 * they matter: each start without a vote is a new one. */
struct explore_voter_status {
    uint64_t intact_lsn; /* recovery is final once this record is durable; 0: none pending */
    uint32_t words[EXPLORE_MEMBERS_MAX]; /* each peer's recovery reply, or 0 */
    uint8_t met[EXPLORE_MEMBERS_MAX];    /* each peer's accepted incarnation */
    uint8_t lost;                        /* its disk says that it has no vote */
    uint8_t start;
    uint8_t reach; /* its state counts as intact only once it has delivered this slot */
    uint8_t unused;
};

/* The complete state of one member, in flat memory. */
struct explore_image {
    uint64_t now;
    uint64_t lsn_first; /* of records[0] */
    uint64_t durable;
    uint64_t trim_lsn; /* trim the log before this record once it is durable; 0: none */
    struct explore_voter_status voter_status;
    uint8_t boots;
    uint8_t applied;
    uint8_t snapshot;
    uint8_t log_from; /* slots from here on were applied out of the log */
    uint8_t era;      /* from 0 */
    uint8_t era_slot; /* the era begins after this slot */
    uint8_t snapshot_era;
    uint8_t snapshot_era_slot;
    uint8_t mark_size;
    uint8_t snapshot_mark_size;
    uint8_t mark[MARK_MAX]; /* of the slot that was applied last */
    uint8_t snapshot_mark[MARK_MAX];
    uint16_t records_count;
    uint16_t held_count;
    uint32_t records[EXPLORE_RECORDS_MAX]; /* names of records, with consecutive lsns */
    uint32_t held[EXPLORE_HELD_MAX];       /* names of messages */
    uint64_t held_lsn[EXPLORE_HELD_MAX];
    uint64_t engine[];
};

/* An interned member state: the properties that the search queries, and its image as a delta from
 * the member's initial image. */
struct explore_component {
    uint64_t fingerprint; /* of all that affects its behaviour, except clocks */
    uint64_t delta_first;
    uint32_t delta_count;
    uint8_t index;
    uint8_t pending; /* records that are not durable */
    uint8_t applied;
    uint8_t snapshot;
    uint8_t era;
    bool votes;
    bool has_capacity;
    bool leads;
    uint32_t word; /* its reply to a recovering member (loss.c) */
    struct explore_voter_status voter_status;
    /* By slot, what its disk says: value + 1 of the last durable ENTRY, HOLDS_SNAPSHOT, or 0. */
    uint8_t holds[EXPLORE_SLOTS_MAX + 1];
};

enum explore_action {
    ACTION_DELIVER, /* argument: the message */
    ACTION_DUPLICATE,
    ACTION_DROP,
    ACTION_TIMEOUT,
    ACTION_TIMEOUT_UNHEARD, /* the same, and its heartbeats are lost */
    ACTION_SYNC,            /* one more record is durable */
    ACTION_CRASH,           /* argument: how many unsynced records survive */
    ACTION_PROPOSE,         /* argument: the value */
    ACTION_END,             /* proposes the entry that ends the era */
    ACTION_READ,            /* argument: the token */
    ACTION_SNAPSHOT,
    ACTION_TRANSFER, /* argument: the successor's index */
    ACTION_BREAK,    /* this member's peers see its connections close */
    ACTION_PAUSE,
    ACTION_LOSE, /* it crashes and loses its disk */
    ACTION_MEET, /* argument: a recovering member, whose handshake it accepts */
    ACTION_TELL, /* argument: a recovering member, which gets its recovery reply */
    ACTIONS,
    STEP_CONNECT = ACTIONS, /* internal: its connection to member `argument` is up */
    STEP_SERVE,             /* it sends a chosen slot */
    STEP_RECOVER,           /* it votes again */
};

/* Packs an action: kind, member index, argument. */
static inline uint32_t action_of(enum explore_action kind, uint32_t index, uint32_t argument)
{
    return (uint32_t)kind << 27 | index << 24 | argument;
}

static inline enum explore_action action_kind(uint32_t action)
{
    return (enum explore_action)(action >> 27);
}

static inline uint32_t action_member(uint32_t action)
{
    return action >> 24 & 7;
}

static inline uint32_t action_argument(uint32_t action)
{
    return action & 0xffffff;
}

/* The visible results of a member's step, in order. */
enum explore_item_kind {
    ITEM_SEND,    /* message */
    ITEM_DELIVER, /* slot << 8 | value */
    ITEM_INSTALL, /* slot */
    ITEM_READ_OK, /* token << 8 | slot */
    ITEM_READ_FAIL,
    ITEM_LEADER, /* era << 24 | round << 8 | ballot's node */
    ITEM_CUT,    /* a table was too small; do not explore this state further */
};

static inline uint32_t item_of(enum explore_item_kind kind, uint32_t argument)
{
    return (uint32_t)kind << 28 | argument;
}

struct explore_outcome {
    uint32_t component;
    uint32_t count;
    uint32_t items[];
};

/* The global history that the invariants are checked against. No member sees it. Also interned. */
struct explore_ledger {
    uint8_t chosen[EXPLORE_SLOTS_MAX + 1]; /* value + 1; 0: not delivered anywhere */
    uint8_t highest;                       /* of the slots that were delivered */
    uint8_t floors[EXPLORE_READS_MAX];     /* per pending read: its lowest valid slot + 1; or 0 */
    uint8_t leaders_count;
    uint8_t unused[2];
    struct {
        uint32_t ballot; /* as in ITEM_LEADER */
        uint32_t index;
    } leaders[EXPLORE_LEADERS_MAX];
};

/* A cluster state. Only the first `count` entries of `messages` are stored. */
struct explore_state {
    uint32_t components[EXPLORE_MEMBERS_MAX];
    uint32_t ledger;
    uint8_t used[LIMITS]; /* of each limit */
    uint8_t count;
    uint32_t messages[EXPLORE_MESSAGES_MAX];
};

/* Growing arrays. */
struct explore_array {
    void *items;
    uint64_t count;
    uint64_t capacity;
    size_t size; /* of one */
};

/* An interning table from hash to name. The owner stores the values in an array. */
struct explore_names {
    uint32_t *cells; /* name + 1; 0: free */
    uint64_t capacity;
    struct explore_array hashes; /* by name */
};

/* States of one layer, in the order in which they were found. */
struct explore_layer {
    struct explore_chunk *first;
    struct explore_chunk *last;
    uint64_t count;
    uint64_t bytes;
};

/* A memoized step: its key, and the offset of its result in `outcomes`. */
struct explore_step {
    uint64_t key; /* 0: free */
    uint64_t outcome;
};

struct explore_twin {
    uint64_t fingerprint;
    uint32_t component;
};

/* A newly generated state, which may be a duplicate. Its lookup in the visited table is deferred
 * until the prefetch has completed. */
struct explore_arrival {
    uint64_t fingerprint;
    uint32_t parent;
    uint32_t action;
    struct explore_state state;
};

/* How a state was first reached. */
struct explore_parent {
    uint32_t state; /* its number */
    uint32_t action;
};

struct explore {
    struct explore_options options;
    struct configuration eras[EXPLORE_ERAS_MAX]; /* the same members, other voters */
    struct blob *values[VALUES];                 /* the first is NULL */
    struct effects *fx;
    size_t image_size;
    struct explore_image *image; /* the member that is taking a step */
    struct explore_image *bases[EXPLORE_MEMBERS_MAX];
    uint16_t *delta_spare_offsets;
    uint64_t *delta_spare_words;

    struct explore_names message_names;
    struct explore_array messages;
    struct explore_names record_names;
    struct explore_array records;
    struct explore_names ledger_names;
    struct explore_array ledgers;
    struct explore_names component_names;
    struct explore_array components;
    struct explore_array delta_offsets; /* the index of each changed word */
    struct explore_array delta_words;   /* its new value */
    struct explore_array outcomes;      /* 32-bit words */
    struct {
        struct explore_step *cells;
        uint64_t capacity;
        uint64_t count;
    } steps;
    struct {
        uint64_t *cells; /* fingerprints; 0: free */
        uint64_t capacity;
        uint64_t count;
    } visited;
    struct explore_array parents; /* by number of the state: (parent, action) */
    struct explore_layer current;
    struct explore_layer next;
    struct explore_arrival arrivals[EXPLORE_ARRIVALS_MAX];
    uint32_t arrivals_count;

    struct explore_state root;
    uint32_t depth;
    uint64_t transitions;
    uint64_t engine_steps;
    uint64_t cut;
    uint64_t violation_parent;
    uint32_t violation_action;
    char violation[512];

    /* The step in progress. */
    uint32_t items[EXPLORE_ITEMS_MAX];
    uint32_t items_count;
    uint32_t index;
    uint64_t persisted;
    bool booting;
    bool over;       /* the current member's era has just ended */
    FILE *narration; /* if set, steps are recomputed and described here */
    bool may_panic;
    jmp_buf panic;
};

/* table.c */
void *explore_memory(void *at, size_t size); /* realloc that does not fail */
void *explore_array_add(struct explore_array *array, uint64_t count);
static inline void *explore_array_at(const struct explore_array *array, uint64_t index)
{
    return (char *)array->items + index * array->size;
}
uint32_t explore_name_message(struct explore *x, const struct explore_message *message);
uint32_t explore_name_record(struct explore *x, const struct explore_record *record);
uint32_t explore_name_ledger(struct explore *x, const struct explore_ledger *ledger);
/* Interns the current member's image. */
uint32_t explore_name_component(struct explore *x, uint64_t fingerprint);
/* Loads that state as the current member's image. */
void explore_load_component(struct explore *x, uint32_t component);
/* The memoized outcome of a step, or NULL. */
const struct explore_outcome *explore_step_find(const struct explore *x, uint64_t key);
const struct explore_outcome *explore_step_keep(struct explore *x, uint64_t key,
                                                uint32_t component);
/* Prefetches the fingerprint's entry in the visited table. */
void explore_visit_soon(const struct explore *x, uint64_t fingerprint);
/* Marks a state as visited. True if it is new. */
bool explore_visit(struct explore *x, uint64_t fingerprint);
/* The bytes of a state that are used. */
uint32_t explore_state_size(const struct explore_state *state);
void explore_layer_add(struct explore_layer *layer, const struct explore_state *state);
/* Takes the states out in order; false at the end. */
bool explore_layer_take(struct explore_layer *layer, struct explore_state *ret_state);
void explore_layer_clear(struct explore_layer *layer);
uint64_t explore_bytes(const struct explore *x);
void explore_tables_init(struct explore *x);
void explore_tables_free(struct explore *x);

static inline const struct explore_message *explore_message_at(const struct explore *x,
                                                               uint32_t name)
{
    return explore_array_at(&x->messages, name);
}

static inline const struct explore_component *explore_component_at(const struct explore *x,
                                                                   uint32_t name)
{
    return explore_array_at(&x->components, name);
}

static inline const struct explore_ledger *explore_ledger_at(const struct explore *x, uint32_t name)
{
    return explore_array_at(&x->ledgers, name);
}

/* host.c */
void explore_host_init(struct explore *x);
void explore_host_free(struct explore *x);
/* Creates a member's initial state. Its results are in x->items. */
uint32_t explore_host_boot(struct explore *x, uint32_t index);
/* The outcome of an action on a member in that state; NULL on a violation. */
const struct explore_outcome *explore_host_step(struct explore *x, uint32_t component,
                                                enum explore_action kind, uint32_t argument);
void explore_violate(struct explore *x, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Passes an input to the engine, then runs any steps that it requests immediately. */
void explore_host_input(struct explore *x, struct input input);
/* Passes only the input. */
void explore_host_input_once(struct explore *x, struct input input);
/* Creates the engine for the member's current era. */
void explore_host_engine(struct explore *x);
/* Starts the engine. */
void explore_host_begin(struct explore *x);
/* Boots from the image's disk. */
void explore_host_start(struct explore *x);
/* Writes a record of the host's own, and returns its lsn. */
uint64_t explore_host_note(struct explore *x, uint8_t type, uint8_t slot);
void explore_narrate(struct explore *x, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Sends a host-level message to the member with index `to`. */
void explore_host_ask(struct explore *x, enum explore_message_kind kind, uint32_t to,
                      uint64_t slot);
/* Sends the chosen entry at `slot`, or a snapshot, to the member with index `to`. */
void explore_host_serve(struct explore *x, uint32_t to, uint8_t slot);

/* era.c */
void explore_eras_init(struct explore *x);
/* The configuration in force at that slot. */
const struct configuration *explore_era_of(const struct explore *x,
                                           const struct explore_ledger *ledger, uint32_t slot);
/* Call when the member has delivered the entry that ends its era. */
void explore_era_end(struct explore *x);
/* Handles a message from another era. Chosen entries pass between any eras, but an engine receives
 * only its own era's messages. The member that is behind fetches what it lacks. */
void explore_era_compare(struct explore *x, const struct explore_message *message);
/* Moves the member to the era of a snapshot. */
void explore_era_jump(struct explore *x, uint8_t era, uint8_t slot);
/* During boot: true if the record is for the engine. A host record may end the era. */
bool explore_era_replay(struct explore *x, const struct explore_record *record);

/* loss.c */
/* A member's reply to one that lost its disk, packed into a word: its highest promised ballot, its
 * last log slot, and whether its own state is intact. The caller adds the member's index. */
uint32_t explore_word(const struct explore_image *image, const struct engine_status *status);
/* The host's steps in disk loss and recovery. */
void explore_lose(struct explore *x);
void explore_meet(struct explore *x, uint32_t argument); /* incarnation << 3 | index */
void explore_be_told(struct explore *x, uint32_t word);
void explore_recover(struct explore *x, uint32_t word);
/* A crash, or a record becoming durable, decides whether the vote recovery is final. */
void explore_voter_status_restart(struct explore_voter_status *voter_status, uint64_t last);
void explore_voter_status_durable(struct explore_voter_status *voter_status, uint64_t lsn);
uint64_t explore_voter_status_fold(const struct explore_image *image, uint64_t hash);
/* The members that can advance the recovery of member `index`: those that must still accept its
 * handshake, and those that must still reply. */
member_set explore_may_meet(const struct explore *x, const struct explore_state *state,
                            uint32_t index);
member_set explore_may_tell(const struct explore *x, const struct explore_state *state,
                            uint32_t index);
/* True if the member has enough replies to vote again once it has delivered `ret_slot`. `ret_word`
 * holds the ballot and slot to recover. */
bool explore_may_recover(const struct explore *x, const struct explore_state *state, uint32_t index,
                         uint8_t *ret_slot, uint32_t *ret_word);

/* cluster.c */
uint64_t explore_state_fingerprint(const struct explore *x, const struct explore_state *state);
enum explore_applied {
    APPLIED,          /* a new state */
    APPLIED_NOTHING,  /* nothing changed */
    APPLIED_CUT,      /* a table overflowed */
    APPLIED_VIOLATED, /* see x->violation */
};
enum explore_applied explore_apply(struct explore *x, struct explore_state *state, uint32_t action);
/* All actions that are possible; returns how many. */
uint32_t explore_actions(struct explore *x, const struct explore_state *state,
                         uint32_t *ret_actions, uint32_t capacity);
/* Builds the initial state of the search. False if that already hits a violation. */
bool explore_begin(struct explore *x);

/* print.c */
const char *explore_value(uint32_t value, char buffer[24]);
void explore_describe_message(const struct explore *x, const struct explore_message *message,
                              struct text *text);
void explore_describe_action(const struct explore *x, uint32_t action, struct text *text);
/* Writes the action as one token of a path. */
void explore_write_action(const struct explore *x, uint32_t action, struct text *text);
/* Finds the enabled action with that token. False if there is none. */
bool explore_read_action(struct explore *x, const struct explore_state *state, const char *word,
                         uint32_t *ret_action);

#endif
