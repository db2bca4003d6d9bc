/* The services, as other modules see them: commands, the machine that applies them, and ways to
 * read what they have made. The codec, the machine, the judge of rights, the audit log and the
 * simulator know a command only by its type (README.md#adding-a-service). */
#ifndef SYNOD_SERVICE_SERVICE_H
#define SYNOD_SERVICE_SERVICE_H

#include "service/lock/keys.h"
#include "service/machine.h"
#include "service/moments.h"
#include "service/stream/read.h"
#include "service/users/authorize.h"
#include "service/znode/read.h"

/* One kind of command. The machine calls code, check, authorize, cost and apply in this order,
 * and stops at the first that refuses. */
struct command_type {
    /* What follows the kind, both ways. Reading fills a zeroed command, and fails for bytes that
     * writing does not make. NULL: nothing follows. */
    void (*code)(struct codec *c, struct command *command);
    /* The operation on keys (kv/) that it is or carries, made in `room` if need be; or
     * NULL. That is checked first, and its cost is added. */
    const struct command *(*operation)(const struct command *command, struct command *room);
    /* What is refused whatever the state. Asked before proposing, and again when applying, for the
     * entry may come from a member that did not check. NULL: nothing. */
    enum refusal (*check)(const struct command *command);
    /* Asked only while users are enabled. NULL: authorize_administration. */
    enum refusal (*authorize)(const struct authority *authority, const struct command *command);
    /* Bytes that it adds at most. NULL, or 0: it goes on when the quota is used up. */
    uint64_t (*cost)(const struct command *command);
    /* Carries it out and fills in machine->result, or refuses and changes nothing. NULL: not a
     * command by itself. */
    enum refusal (*apply)(struct machine *machine, const struct command *command);
    /* What it is about: never a value or a password. NULL: nothing. */
    void (*describe)(struct text *fields, const struct command *command);
    uint16_t level; /* with which it came (quorum/quorum.h); 0: there is no such command */
    bool data;      /* changes what clients keep here, as opposed to administering the cluster */
    bool timed;     /* reads the clock (clock.h): its batch gets a TICK in front of it */
    bool bulk; /* may fill only three quarters of the quota, so that it stops no keys or locks */
    /* Adds rows without a cost, because it is needed to make room. Refused only when the keyspaces
     * alone take the quota one and a half times. */
    bool overdraws;
    bool capped; /* what it adds depends on the state: it is proposed with a `stream.ceiling` */
};

/* A kind's high byte is its service, and its low byte its place there. */
#define SERVICES 7u /* numbered from 1 */
#define SERVICE_OF(kind) ((unsigned)(kind) >> 8)
#define PLACE_OF(kind) (0xffu & (unsigned)(kind))

/* NULL for a kind that this program does not know. */
const struct command_type *command_type(enum command_kind kind);

/* For the audit log: members of a JSON object, each behind a comma. */
void describe_text(struct text *fields, const char *name, struct bytes value);
void describe_number(struct text *fields, const char *name, int64_t value);
void describe_range(struct text *fields, const struct key_range *range);
void describe_lease(struct text *fields, int64_t id);
/* A JSON string alone. What is too long is cut: nobody hides what he does behind a long key. */
void describe_value(struct text *fields, struct bytes value);

#endif
