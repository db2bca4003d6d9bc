/* The host of a transcript: a few engines, the messages between them, and their logs, all of which
 * move only when a command says so.
 *
 * Invariant: everything an engine does is either in `out`, in words, or it was sent as a
 * message that the transcript hides. What no engine may ever do (two values at one slot, a slot
 * left out, a read of the past) is a violation, whatever the transcript expects. */
#ifndef SYNOD_TRANSCRIPT_HOST_H
#define SYNOD_TRANSCRIPT_HOST_H

#include "transcript/engine_host.h"
#include "transcript/story.h"

#include <stdio.h>

#define HOST_MEMBERS_MAX STORY_MEMBERS_MAX
#define HOST_SLOTS_MAX 512
#define HOST_READS_MAX 64
#define HOST_HIDDEN_MAX 4
#define HOST_VALUE_MAX 40
#define HOST_WORDS_MAX 256
#define HOST_SAID_MAX (1 << 20) /* bytes in one step */
#define HOST_ERA_END "END"      /* the value that ends the first era */
#define MS 1000000ull

enum host_property {
    HOST_AGREEMENT,
    HOST_ORDER,
    HOST_LINEARIZABILITY,
    HOST_PROGRESS,
};

/* Where a host plays: the player sets it for each scene. */
struct stage {
    struct story *story;
    const struct story_step *step;
    struct story_scene *scene;
    uint32_t index;  /* of the scene, */
    uint32_t scenes; /* among as many as the cluster names engines */
    FILE *out;
    const char *violated; /* the first violation in the scene that the step announces, */
    const char *surprise; /* and the first that it does not; NULL: none */
};

struct host_member {
    struct engine_host host;
    bool lost;   /* its disk was, and with it what it promised */
    bool manual; /* records become durable by command only */
    bool lies;   /* its disk calls records durable, and keeps none behind this one: */
    uint64_t truly_durable;
    uint64_t ahead;       /* its clock is, by so many nanoseconds, */
    uint64_t stopped;     /* or it stands at this time; 0: it runs */
    uint64_t lease_until; /* as the answer to its last read said */
    uint64_t next_slot;   /* records from there on were cut from its log */
    uint8_t era;
    uint64_t era_end; /* the last slot of the first era; 0: not delivered here */
    char values[HOST_SLOTS_MAX][HOST_VALUE_MAX]; /* that it has delivered */
};

struct host {
    struct mem mem;
    struct stage *stage;
    const struct engine_ops *eras[2]; /* the second: NULL unless somebody has asked for it, */
    uint16_t era_first;               /* who is to lead it, */
    uint64_t era_round;               /* in a round above this */
    struct configuration configuration;
    struct engine_config config;
    uint64_t now;
    uint16_t count;
    struct host_member members[HOST_MEMBERS_MAX + 1]; /* by node */
    bool cut[HOST_MEMBERS_MAX + 1][HOST_MEMBERS_MAX + 1];
    struct host_message *network; /* oldest first */
    char hidden[HOST_HIDDEN_MAX][24];
    uint32_t hidden_count;
    bool quiet;
    uint64_t shown; /* messages sent that are not hidden */
    bool unsafe;    /* something was violated that waiting does not mend */
    struct {
        bool backoff; /* the clock of a member that is REFUSED jumps to its next deadline */
        bool reads;   /* are answered without asking the engine */
        bool eras;    /* what an engine delivers behind the end of its era counts */
    } broken;
    /* What was delivered anywhere, ever. */
    uint16_t chosen[HOST_SLOTS_MAX]; /* by whom first; 0: nobody */
    char values[HOST_SLOTS_MAX][HOST_VALUE_MAX];
    uint64_t chosen_max;
    uint64_t read_floor[HOST_READS_MAX]; /* by token */
};

/* naive.c */
extern const struct engine_ops engine_naive;
extern const struct engine_ops engine_manual;

struct host *host_new(const struct engine_ops *ops, uint16_t count, struct stage *stage);
void host_free(struct host *h);
bool host_up(const struct host *h, uint16_t node);
/* A line of the transcript, unless it is quiet. */
void host_say(struct host *h, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* A line about a member (0: about all) that is drawn in the same words. */
void host_tell(struct host *h, enum story_kind kind, uint16_t node, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
void host_violation(struct host *h, enum host_property property, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* What a member's clock shows. */
uint64_t host_clock(const struct host *h, uint16_t node);
/* The true time of a member's next deadline; TIME_NEVER if it is down. */
uint64_t host_wake(const struct host *h, uint16_t node);
/* Of a member that is up. */
struct engine_status host_status(const struct host *h, uint16_t node);
/* The value, in words, of a slot that the member has applied. */
const char *host_applied(const struct host *h, uint16_t node, uint64_t slot);
/* Answers a read from the state at that slot, and judges the answer. */
void host_read(struct host *h, uint16_t node, uint64_t token, uint64_t slot);
/* Tells a member of the deadlines that have come. */
void host_fire(struct host *h, uint16_t node);

/* Hands an input to a member and does what it wants done. */
void host_step(struct host *h, uint16_t node, struct input input);
/* Makes all that a member has written durable, unless that takes a command. */
void host_settle(struct host *h, uint16_t node);
/* Makes what a member has written durable, up to and including that record. */
void host_sync(struct host *h, uint16_t node, uint64_t lsn);
/* Boots a member from its newest snapshot and its log. */
void host_start(struct host *h, uint16_t node);
/* The disk of a member that is down is empty: it has lost its past. */
void host_wipe(struct host *h, uint16_t node);
/* The process ends; its log ends behind record `keep`. */
void host_crash(struct host *h, uint16_t node, uint64_t keep);

/* draw.c */
/* Begins the stage's scene, */
void host_enter(struct host *h);
/* adds an event to it, unless that is quiet or omitted, */
void host_draw(struct host *h, enum story_kind kind, uint16_t from, uint16_t to, const char *format,
               ...) __attribute__((format(printf, 5, 6)));
/* and ends it with the state and the log of each member. */
void host_portray(struct host *h);

/* network.c */
/* Puts a message under way, unless its link is cut. */
void host_send(struct engine_host *from, struct host_message *message);
void host_hold(struct engine_host *from, const struct host_message *message);
/* The first message under way on that link whose words include all of `words`; the link before it
 * in *ret_at. NULL: none. */
struct host_message **host_find(struct host *h, uint16_t from, uint16_t to, char *const *words,
                                uint32_t words_count);
void host_deliver(struct host *h, struct host_message **at, bool keep);
void host_drop(struct host *h, struct host_message **at);
/* Drops a message, and draws that. */
void host_lose(struct host *h, struct host_message **at);
/* One message delay, a millisecond: what is under way arrives, but not what that leads to. Messages
 * without an entry are smaller, and come first. */
void host_hop(struct host *h);
/* Is it one of the words between the blanks of a text? */
bool host_has_word(const char *text, const char *word);
bool host_hides(const struct host *h, const char *words);
void host_words(const struct host *h, const struct host_message *message, char *into, size_t size);

/* What an engine wrote to its log, in words. */
void host_record_words(const struct engine_ops *ops, const struct host_record *record, char *into,
                       size_t size);
/* 'value', or "no-op". */
const char *host_value(const struct blob *entry, char into[HOST_VALUE_MAX]);

#endif
