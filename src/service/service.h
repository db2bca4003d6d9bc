/* The services, as other modules see them: commands, the machine that applies them, and ways to
 * read what they have made. The codec, the machine, the judge of rights, the audit log and the
 * simulator know a command only by its type (README.md#adding-a-service). */
#ifndef SYNOD_SERVICE_SERVICE_H
#define SYNOD_SERVICE_SERVICE_H

#include "service/decoder.h"
#include "service/lock/keys.h"
#include "service/machine.h"
#include "service/moments.h"
#include "service/stream/read.h"
#include "service/users/authorize.h"
#include "service/znode/read.h"

/* One kind of command. The machine calls decode, check, authorize, cost and apply in this order,
 * and stops at the first that refuses. */
struct command_type {
    /* What follows the kind. Decoding fills a zeroed command, and fails the reader for bytes that
     * encoding does not make. NULL: nothing follows. */
    void (*encode)(struct buffer *buffer, const struct command *command);
    void (*decode)(struct decoder *d, struct command *command);
    /* What is refused whatever the state. Asked before proposing, and again when applying (with no
     * limit), for the entry may come from a member that did not check. NULL: nothing. */
    enum refusal (*check)(const struct command *command, uint32_t txn_ops_max);
    /* After `check` and only before proposing: what is too slow to ask twice. NULL: nothing. */
    enum refusal (*admit)(const struct command *command);
    /* Asked only while users are enabled. NULL: authorize_administration. */
    enum refusal (*authorize)(const struct authority *authority, const struct command *command);
    /* Bytes that it adds at most. NULL, or 0: it goes on when the quota is used up. */
    uint64_t (*cost)(const struct command *command);
    /* Carries it out, or sets result->refusal and changes nothing. Without `results` nobody reads
     * more than the refusal; the state must not depend on that. NULL: not a command by itself. */
    void (*apply)(struct machine *machine, const struct command *command, bool results,
                  struct result *result);
    /* What it is about: never a value or a password. NULL: nothing. */
    void (*describe)(struct text *fields, const struct command *command);
    uint16_t level; /* with which it came (quorum/era.h); 0: there is no such command */
    bool data;      /* changes what clients keep here, as opposed to administering the cluster */
    bool timed;     /* reads the clock (clock.h): its batch gets a TICK in front of it */
    bool bulk; /* may fill only three quarters of the quota, so that it stops no keys or locks */
    /* Adds rows without a cost, because it is needed to make room. Refused only when the keyspaces
     * alone take the quota one and a half times. */
    bool overdraws;
    bool capped; /* what it adds depends on the state: it is proposed with a `stream.ceiling` */
};

/* A kind's high byte is its service, and its low byte its place there. */
#define SERVICE_OF(kind) ((unsigned)(kind) >> 8)
#define PLACE_OF(kind) (0xffu & (unsigned)(kind))

struct service {
    const struct command_type *types; /* by PLACE_OF */
    uint32_t types_count;

    /* State outside the keyspaces; each of these may be NULL. */
    void (*init)(struct machine *machine);
    void (*release)(struct machine *machine);
    /* Its part of the machine's record in a snapshot, which is made at once: it must be small.
     * Loading fails the reader for what saving does not make. */
    void (*save)(const struct machine *machine, struct buffer *buffer);
    void (*load)(struct machine *machine, struct reader *r, uint16_t format);
    uint16_t level; /* from which on snapshots have that part; 0: all have */
    /* The whole snapshot is there: derives what it keeps in memory from the keyspaces. INVALID if
     * they hold what it never writes. */
    enum status (*loaded)(struct machine *machine);
    /* After that, if it was a backup: clients may have seen a later state, of another cluster. */
    void (*restored)(struct machine *machine);
    /* An ERA was applied. */
    void (*era_begun)(struct machine *machine);

    /* Timers, both or neither: when its first is due by the log's clock, or CLOCK_NEVER; and
     * running that one, which ends it and returns for how many of CLOCK_TIMERS_MAX it counts, at
     * least 1. They are kept in the service's keyspace. */
    uint64_t (*due)(const struct machine *machine);
    uint32_t (*fire)(struct machine *machine);
};

/* By SERVICE_OF, which is also their order in a snapshot; NULL where there is none. */
#define SERVICES_MAX 8u
extern const struct service *const services[SERVICES_MAX];

extern const struct service kv_service;
extern const struct service lease_service;
extern const struct service cluster_service;
extern const struct service users_service;
extern const struct service lock_service;
extern const struct service stream_service;
extern const struct service znode_service;

/* NULL for a kind that this program does not know. */
const struct command_type *command_type(enum command_kind kind);

/* For the audit log: members of a JSON object, each behind a comma. */
void describe_text(struct text *fields, const char *name, struct bytes value);
void describe_range(struct text *fields, const struct key_range *range);
void describe_lease(struct text *fields, int64_t id);
/* A JSON string alone. What is too long is cut: nobody hides what he does behind a long key. */
void describe_value(struct text *fields, struct bytes value);

#endif
