/* The replicated part of a service: a table of command types and a few hooks. The codec, the
 * machine, authorization, the audit log and the simulator know a command only by its type. See
 * src/service/README.md. */
#ifndef SYNOD_MACHINE_SERVICE_H
#define SYNOD_MACHINE_SERVICE_H

#include "machine/auth/authorize.h"
#include "machine/fence.h"
#include "machine/machine.h"
#include "machine/raise.h"
#include "machine/timestamps.h"

/* One kind of command. The machine calls code, check, authorize, footprint, cost and apply in this
 * order, and stops at the first refusal. */
struct command_type {
    /* Encodes or decodes the fields after the kind. Decoding fills a zeroed command, and must fail
     * for bytes that encoding never produces. NULL: the command has no fields. */
    void (*code)(struct codec *c, struct command *command);
    /* Returns the operation on the store that the command is or carries, built in `storage` if
     * necessary, or NULL. That operation is checked first, and its cost is added. */
    const struct command *(*operation)(const struct command *command, struct command *storage);
    /* Validation that does not depend on the state. It runs before proposing, and again when
     * applying, because the proposer may not have checked. NULL: the command is always valid. */
    enum refusal (*check)(const struct command *command);
    /* Called only while authentication is enabled. NULL: authorize_administration. */
    enum refusal (*authorize)(const struct authority *authority, const struct command *command);
    /* The keys and leases that it touches besides its operation, to check for moved prefixes. NULL:
     * none. */
    struct footprint (*footprint)(const struct command *command, struct arena *arena);
    /* The most bytes that the command can add. With NULL or 0, it is accepted even when the quota
     * is used up. */
    uint64_t (*cost)(const struct command *command);
    /* About how many keys it visits besides its operation (machine_entry_work). NULL: few. */
    uint64_t (*visits)(struct machine *machine, const struct command *command);
    /* Executes the command and fills in machine->result, or returns a refusal and changes nothing.
     * NULL: the kind is valid only inside another command. */
    enum refusal (*apply)(struct machine *machine, const struct command *command);
    /* Describes the command for the audit log, without values or passwords. May be NULL. */
    void (*describe)(struct text *fields, const struct command *command);
    uint16_t
        cluster_version; /* cluster version that introduced it (quorum/quorum.h); 0: unused kind */
    bool data;           /* changes client data, as opposed to administering the cluster */
    bool renews;         /* only keeps a session alive, so it is not counted as a write */
    bool timed;          /* reads the log clock (clock.h), so a TICK precedes it in its batch */
    bool bulk;           /* may fill only 75% of the quota, which leaves space for keys and locks */
    /* Adds rows without a cost, because it is needed to free space. It is refused only when the
     * keyspaces alone use 150% of the quota. */
    bool overdraws;
    bool returns_operation; /* the client gets the result of `operation`, so its size is checked */
    bool confined;          /* see command_is_confined */
    bool capped;            /* what it adds depends on the state: it is proposed with a `ceiling` */
    /* True if, in this state, it only releases locks and adds little, whatever its cost. The
     * proposer then gets it past a full quota. Applying never depends on this. May be NULL. */
    bool (*only_releases)(const struct machine *machine, const struct command *command);
};

/* Every hook may be NULL. */
struct service {
    const struct command_type *types; /* by INDEX_OF */
    uint32_t types_count;
    unsigned keyspace; /* the number of its keyspace, below KEYSPACES_MAX; 0: it has none */
    bool confined;     /* all its commands are: see command_is_confined */
    /* The cluster version that a backup requires if that keyspace has rows; 0:
     * CLOCK_CLUSTER_VERSION. */
    uint16_t keyspace_version;
    /* The same for rows of a later feature, which only some states have; 0: there are none. */
    uint16_t (*rows_version)(const struct machine *machine);
    size_t cache_size; /* of machine_cache */
    /* A snapshot is loaded completely: rebuilds the cache. Returns INVALID if the keyspace has rows
     * that the service never writes. After a `backup`, clients may have seen a later state. */
    enum status (*loaded)(struct machine *machine, bool backup);
    /* History may have been lost: raises the service's counters to machine_raised_to. */
    void (*raised)(struct machine *machine);
    /* A reconfiguration (COMMAND_ERA) was applied. */
    void (*reconfigured)(struct machine *machine);
    /* A user was deleted. */
    void (*user_deleted)(struct machine *machine, struct bytes name);
    /* The rules of fence.h, called only while the keyspace has rows. At most one service has it. */
    enum refusal (*fence)(const struct machine *machine, const struct touch *touch);

    /* Timers, which the service keeps in its keyspace. `due` returns when the first expires on the
     * log clock, or CLOCK_NEVER. `fire` runs and removes that timer, and returns its share of
     * CLOCK_TIMERS_MAX, at least 1. It must not change a key, because a TICK is confined. */
    uint64_t (*due)(const struct machine *machine);
    uint32_t (*fire)(struct machine *machine);
};

#define SERVICES_MAX 32u

/* The program's services by number, defined at link time from service/table.h. Unused numbers are
 * NULL. All numbers are below `services_end`. */
extern const struct service *const services[];
extern const unsigned services_end;

/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is a name that is declared here */
#define services_each(number)                                                                      \
    for (unsigned number = 1; (number) < services_end; (number)++)                                 \
        if (services[number] != NULL)
/* NOLINTEND(bugprone-macro-parentheses) */

/* NULL for a kind that this program does not know. */
const struct command_type *command_type(enum command_kind kind);
/* True if it is known to change no permission, no member, and no key or history outside its
 * `operation`. Then only that operation decides whether it waits for members that read a prefix
 * locally. */
static inline bool command_is_confined(enum command_kind kind)
{
    const struct command_type *type = command_type(kind);
    return type != NULL && (type->confined || services[SERVICE_OF(kind)]->confined);
}

/* For `visits`: the number of keys that deleting the rows with this prefix counts as. */
uint64_t machine_prefix_visits(const struct keyspace *rows, struct bytes prefix,
                               struct arena *arena);

/* For the audit log: each appends a comma and a member of a JSON object. */
void describe_text(struct text *fields, const char *name, struct bytes value);
void describe_number(struct text *fields, const char *name, int64_t value);
void describe_range(struct text *fields, const struct key_range *range);
void describe_lease(struct text *fields, int64_t id);
/* Appends a JSON string. Long values are truncated, so that a long key cannot push other fields out
 * of the record. */
void describe_value(struct text *fields, struct bytes value);

#endif
