/* The replicated part of a service: a table of command types and a few hooks. The codec, the
 * machine, authorization, the audit log and the simulator know a command only by its type. See
 * src/service/README.md. */
#ifndef SYNOD_MACHINE_SERVICE_H
#define SYNOD_MACHINE_SERVICE_H

#include "machine/auth/authorize.h"
#include "machine/machine.h"
#include "machine/moments.h"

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
    bool returns_operation; /* the client gets the result of `operation`, so its size is checked */
    bool capped;            /* what it adds depends on the state: it is proposed with a `ceiling` */
};

/* Every hook may be NULL. */
struct service {
    const struct command_type *types; /* by INDEX_OF */
    uint32_t types_count;
    unsigned keyspace; /* the number of its keyspace, below KEYSPACES_MAX; 0: it has none */
    size_t cache_size; /* of machine_cache */
    /* A snapshot is loaded completely: rebuilds the cache. Returns INVALID if the keyspace has rows
     * that the service never writes. After a `backup`, clients may have seen a later state. */
    enum status (*loaded)(struct machine *machine, bool backup);
    /* A reconfiguration (COMMAND_ERA) was applied. */
    void (*reconfigured)(struct machine *machine);
    /* See machine_force_recovery. Returns false if no command is needed. */
    bool (*recovery_command)(const struct machine *machine, struct command *ret_command);

    /* Timers, which the service keeps in its keyspace. `due` returns when the first expires on the
     * log clock, or CLOCK_NEVER. `fire` runs and removes that timer, and returns its share of
     * CLOCK_TIMERS_MAX, at least 1. */
    uint64_t (*due)(const struct machine *machine);
    uint32_t (*fire)(struct machine *machine);
};

#define SERVICES_MAX 32u

/* The program's services by number, defined at link time from service/table.h. Unused numbers are
 * NULL. All numbers are below `services_end`. */
extern const struct service *const services[];
extern const unsigned services_end;

#define services_each(number)                                                                      \
    for (unsigned number = 1; (number) < services_end; (number)++)                                 \
        if (services[number] != NULL)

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
