/* The cluster that a transcript (a scripted engine test) drives: a few engines, their logs and the
 * messages between them. Nothing happens unless a command says so.
 *
 * Invariant: everything that an engine does is printed to `out`, except messages that the
 * transcript hides. A safety violation (two values in one slot, a skipped slot, a stale read) is
 * always reported, whatever the transcript expects. */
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

/* Where a host's output goes. The player sets it for each scene (one cluster in one step). */
struct stage {
    struct story *story;
    const struct story_step *step;
    struct story_scene *scene;
    uint32_t index;  /* of the scene */
    uint32_t scenes; /* the number of scenes: one per engine */
    FILE *out;
    const char *violated; /* the scene's first violation that the step expects */
    const char *surprise; /* the first unexpected one; NULL: none */
};

struct host_member {
    struct engine_host host;
    bool lost;   /* it has lost its disk, and with it its promises */
    bool manual; /* records become durable by command only */
    bool lies;   /* its disk reports syncs, but loses records after truly_durable */
    uint64_t truly_durable;
    uint64_t ahead;       /* its clock's offset, in ns */
    uint64_t stopped;     /* its clock is stopped at this time; 0: it runs */
    uint64_t lease_until; /* the lease expiry in the answer to its last read */
    uint64_t next_slot;   /* records from there on were cut from its log */
    uint8_t era;
    uint64_t era_end; /* the last slot of the first era; 0: not delivered here */
    char values[HOST_SLOTS_MAX][HOST_VALUE_MAX]; /* that it has delivered */
};

struct host {
    struct mem mem;
    struct stage *stage;
    const struct engine_ops *eras[2]; /* the second is NULL until the `era` command */
    uint16_t era_first;               /* the first leader of the second era */
    uint64_t era_round;               /* its ballots are above this round */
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
    bool unsafe;    /* a safety property was violated */
    struct {
        bool backoff; /* the clock of a member that is REFUSED jumps to its next deadline */
        bool reads;   /* reads are answered without asking the engine */
        bool eras;    /* deliveries after the end of an era take effect */
    } broken;
    /* What was delivered anywhere, ever. */
    uint16_t chosen[HOST_SLOTS_MAX]; /* the first member to deliver it; 0: none */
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
/* Prints a line of the transcript, unless the command is quiet. */
void host_say(struct host *h, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints a line about a member (0: all members), and adds the same text to the story. */
void host_tell(struct host *h, enum story_kind kind, uint16_t node, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
void host_violation(struct host *h, enum host_property property, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* What a member's clock shows. */
uint64_t host_clock(const struct host *h, uint16_t node);
/* The true time of a member's next deadline; TIME_NEVER if it is down. */
uint64_t host_wake(const struct host *h, uint16_t node);
/* The member must be up. */
struct engine_status host_status(const struct host *h, uint16_t node);
/* The value, in words, of a slot that the member has applied. */
const char *host_applied(const struct host *h, uint16_t node, uint64_t slot);
/* Answers a read from the state at that slot, and checks that it is not stale. */
void host_read(struct host *h, uint16_t node, uint64_t token, uint64_t slot);
/* Fires a member's expired timers. */
void host_fire(struct host *h, uint16_t node);

/* Passes an input to a member, and executes the effects. */
void host_step(struct host *h, uint16_t node, struct input input);
/* Makes all of a member's records durable, unless its syncs are manual. */
void host_settle(struct host *h, uint16_t node);
/* Makes what a member has written durable, up to and including that record. */
void host_sync(struct host *h, uint16_t node, uint64_t lsn);
/* Boots a member from its newest snapshot and its log. */
void host_start(struct host *h, uint16_t node);
/* Erases the disk of a member that is down. */
void host_wipe(struct host *h, uint16_t node);
/* Crashes the member. Its log ends with record `keep`. */
void host_crash(struct host *h, uint16_t node, uint64_t keep);

/* draw.c */
/* Begins the stage's scene. */
void host_enter(struct host *h);
/* Adds an event to the scene, unless it is quiet or omitted. */
void host_draw(struct host *h, enum story_kind kind, uint16_t from, uint16_t to, const char *format,
               ...) __attribute__((format(printf, 5, 6)));
/* Ends the scene with each member's state and log. */
void host_portray(struct host *h);

/* network.c */
/* Puts a message in flight, unless its link is cut. */
void host_send(struct engine_host *from, struct host_message *message);
void host_hold(struct engine_host *from, const struct host_message *message);
/* Finds the first message in flight from `from` to `to` whose description includes all `words`.
 * Returns the list pointer to it, or NULL. */
struct host_message **host_find(struct host *h, uint16_t from, uint16_t to, char *const *words,
                                uint32_t words_count);
void host_deliver(struct host *h, struct host_message **at, bool keep);
void host_drop(struct host *h, struct host_message **at);
/* Drops a message, and draws that. */
void host_lose(struct host *h, struct host_message **at);
/* Advances one message delay (1 ms). The messages in flight arrive, but not those that they cause.
 * Messages without an entry are smaller, and arrive first. */
void host_hop(struct host *h);
/* True if `word` is one of the space-separated words of `text`. */
bool host_has_word(const char *text, const char *word);
bool host_hides(const struct host *h, const char *words);
void host_words(const struct host *h, const struct host_message *message, char *into, size_t size);

/* What an engine wrote to its log, in words. */
void host_record_words(const struct engine_ops *ops, const struct host_record *record, char *into,
                       size_t size);
/* 'value', or "no-op". */
const char *host_value(const struct blob *entry, char into[HOST_VALUE_MAX]);

#endif
