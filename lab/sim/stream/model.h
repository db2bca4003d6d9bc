/* The truth's streams: their rules once more, over plain arrays that are searched from the front,
 * without rows, indexes or budgets. It knows the streams, groups and options that the simulated
 * clients use (clients.c); what Redis has besides is compared with Redis itself.
 *
 * A member's state is read into the same form (oracle.c), so the two are compared byte by byte. */
#ifndef SYNOD_SIM_STREAM_MODEL_H
#define SYNOD_SIM_STREAM_MODEL_H

#include "sim/oracle_internal.h"

enum {
    JOBS,    /* a queue; its first group sends dead letters, the second marks them */
    NEWS,    /* a topic that is trimmed; its second group has no hold */
    LETTERS, /* a queue that is full at once */
    STREAMS,
};

#define GROUPS 2u
/* Clients send no more entries in one run. */
#define ITEMS_MAX 256u

/* Streams, groups and consumers are named by one letter. */
struct bytes model_name(uint64_t index);
/* The fields of the entry with that number, in the arena; and the number of any that begin so. */
struct stream_fields job_fields(struct arena *arena, uint64_t job);
uint64_t job_of(const struct stream_fields *fields);

enum hand_state {
    HAND_NONE, /* not pending: all else is 0 */
    HAND_PENDING,
    HAND_DEAD,
};

/* An entry in one group. These structs have only words, and so no padding. */
struct hand {
    uint64_t state;
    uint64_t owner; /* its letter; 0: nobody */
    uint64_t token;
    uint64_t given;
    uint64_t due;
    uint64_t deliveries;
};

struct content {
    uint64_t job; /* 0, as all else: the entry is gone, and only pending */
    uint64_t hash;
    uint64_t size;
    uint64_t added;
};

struct item {
    struct stream_id id;
    struct content content;
    struct hand hands[GROUPS];
};

struct stream_state {
    struct stream_id last;
    struct stream_id places[GROUPS];
    uint64_t groups; /* a bit for each that exists */
    uint64_t length;
    uint64_t delayed;
    uint64_t bytes;
    uint64_t count;
    struct item items[ITEMS_MAX]; /* by id */
};

/* What is remembered of a job's repeat id. */
struct repeat_note {
    bool known;
    uint64_t at;
    uint64_t token; /* of its delay */
    struct stream_id id;
};

struct delay_note {
    uint32_t stream;
    uint64_t due;
    uint64_t token;
    uint64_t job;
};

struct stream_model {
    struct truth *truth;
    struct stream_state *streams[STREAMS];
    bool made[STREAMS];
    struct stream_settings settings[STREAMS];
    struct group_settings group_settings[STREAMS][GROUPS];
    struct repeat_note repeats[ITEMS_MAX + 1]; /* by job */
    struct delay_note delays[ITEMS_MAX];
    uint32_t delays_count;
    struct clock clock;
    uint64_t tokens;

    /* For the oracles. */
    uint64_t slot;   /* the last that had a command for it */
    bool counted;    /* that slot's stamp was of the running shift */
    uint64_t answer; /* hash of the one that is being made */
    struct map facts;
    uint64_t broadcasts;
    uint64_t idle_takes; /* since the last that gave something, or the last new shift */
};

/* What is remembered for later, each under a few numbers. */
enum fact {
    FACT_ANSWER,    /* slot, hashes of command and answer */
    FACT_DELIVERY,  /* its hash, consumer */
    FACT_RELEASED,  /* token: the log has a SETTLE that lets go of it */
    FACT_SPENT,     /* slot, group, id: its own holder asks for a delivery too many */
    FACT_BROADCAST, /* hash of the payload -> which one it was */
    FACT_DESTROYED, /* slot, group */
    FACT_PROPOSED,  /* hash of a stamped batch -> when; */
    FACT_PROPOSER,  /* the same -> by which life of which member */
    FACT_GIVEN,     /* token -> when its batch was proposed */
    FACT_VOID,      /* token -> since which slot */
    FACT_HEARD,     /* stream, group, id, slot -> the consumer that was told so */
    FACT_DONE,      /* stream, group, id: a client wants it settled */
    FACT_CUT,       /* stream, id: a client wants it deleted */
    FACT_ENTERED,   /* job of the queue */
    FACT_TWICE,     /* the same: it has two entries, which only `once` objects to */
    FACT_LETTER,    /* the same: it has a dead letter */
    FACT_RESULT,    /* id: its result was written */
};

#define FACT(...)                                                                                  \
    hash_bytes(0, bytes_of((const uint64_t[]){__VA_ARGS__}, sizeof(const uint64_t[]){__VA_ARGS__}))
/* 0: not known. Setting returns what was known before, which stays. */
uint64_t fact_get(const struct stream_model *m, uint64_t fact);
uint64_t fact_set(struct stream_model *m, uint64_t fact, uint64_t value);

/* In memory of the run. */
struct stream_model *stream_model_new(struct truth *truth);
struct stream_state *stream_state_new(struct mem *mem);
/* A command of streams, or a TICK. */
void stream_model_apply(struct truth *truth, const struct command *command);
/* Did the model answer so to that command in that slot? Not for a TAKE, which members make. */
bool stream_model_answered(struct stream_model *m, uint64_t slot, const struct command *command,
                           const struct result *result);
bool stream_model_delivered(const struct stream_model *m, const struct stream_delivery *delivery,
                            uint64_t owner);

struct content content_of(const struct stream_fields *fields, uint64_t added);
/* NULL: there is none. */
struct item *item_find(struct stream_state *s, struct stream_id id);
/* Has the group still to do with it: is it waiting, held, or marked dead? */
bool item_open(const struct stream_state *s, const struct item *item, uint32_t group);

#endif
