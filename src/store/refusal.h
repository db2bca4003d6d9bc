/* Refusals: the reasons why a client's request was not executed. They are deterministic results of
 * the state machine, or of checks before a command enters the log. Front ends translate them into
 * their protocol's error codes and texts.
 *
 * Never change or reuse a number. A command's refusal is part of the digest, which members of
 * different versions compare, and which replaying an old log must reproduce. */
#ifndef SYNOD_STORE_REFUSAL_H
#define SYNOD_STORE_REFUSAL_H

enum refusal {
    REFUSAL_NONE = 0,
    REFUSAL_COMPACTED = 1,
    REFUSAL_FUTURE_REVISION = 2,
    REFUSAL_KEY_EMPTY = 3,      /* no key given */
    REFUSAL_KEY_NOT_FOUND = 4,  /* of ignore_value and ignore_lease; or an empty operation */
    REFUSAL_VALUE_PROVIDED = 5, /* with ignore_value */
    REFUSAL_LEASE_PROVIDED = 6, /* with ignore_lease */
    REFUSAL_LEASE_NOT_FOUND = 7,
    REFUSAL_LEASE_EXISTS = 8,
    REFUSAL_LEASE_TTL_TOO_LARGE = 9,
    REFUSAL_TOO_MANY_OPS = 10,
    REFUSAL_DUPLICATE_KEY = 11,
    REFUSAL_INVALID_SORT = 12,
    REFUSAL_TOO_LARGE = 13,
    REFUSAL_NO_SPACE = 14,
    REFUSAL_CORRUPT = 15, /* this member's state differs from the others': it does not serve */
    REFUSAL_UNKNOWN_COMMAND = 16, /* written by a newer version */
    REFUSAL_READS_TOO_MUCH = 17,  /* a read exceeded its budget */
    REFUSAL_ERA_OVER = 18,        /* a reconfiguration is based on an outdated configuration */
    REFUSAL_MEMBER_NOT_FOUND = 19,
    REFUSAL_MEMBER_ADDRESS_TAKEN = 20,
    REFUSAL_MEMBER_VOTES = 21,              /* promotion of a member that is not a learner */
    REFUSAL_MEMBER_BEHIND = 22,             /* promotion of a learner that is behind */
    REFUSAL_MEMBER_TOO_MANY_LEARN = 23,     /* too many learners */
    REFUSAL_MEMBER_TOO_MANY = 24,           /* too many members */
    REFUSAL_MEMBER_NOT_ENOUGH_STARTED = 25, /* the others could not decide without it */
    REFUSAL_MEMBER_QUORUMS = 26,            /* the cluster's custom quorums would no longer fit */
    REFUSAL_MEMBER_UNHEALTHY = 27,          /* too few members are reachable */
    REFUSAL_UPGRADE_UNFINISHED = 28,        /* the command is above the cluster version */
    REFUSAL_ROOT_MISSING = 29,              /* enabling authentication needs the user root */
    REFUSAL_ROOT_POWERLESS = 30,            /* that user needs the role root */
    REFUSAL_USER_EMPTY = 31,                /* no user name, or an unauthenticated request */
    REFUSAL_USER_EXISTS = 32,
    REFUSAL_USER_NOT_FOUND = 33,
    REFUSAL_ROLE_EMPTY = 34,
    REFUSAL_ROLE_EXISTS = 35,
    REFUSAL_ROLE_NOT_FOUND = 36,
    REFUSAL_ROLE_NOT_GRANTED = 37,
    REFUSAL_PERMISSION_NOT_GIVEN = 38,
    REFUSAL_PERMISSION_NOT_GRANTED = 39,
    REFUSAL_USERS_INVALID = 40, /* root would lose its privileges, or the range is invalid */
    REFUSAL_DENIED = 41,
    REFUSAL_USER_CHANGED = 42,  /* since authentication; the client must authenticate again */
    REFUSAL_TOKEN_INVALID = 43, /* or expired */
    REFUSAL_PASSWORD_WRONG = 44,
    REFUSAL_PASSWORDLESS = 45,   /* a password was given for a user without one */
    REFUSAL_USERS_DISABLED = 46, /* authentication is disabled */
    /* A compressed put does not match its checksum. The digest has REFUSAL_UNKNOWN_COMMAND. */
    REFUSAL_VALUE_DAMAGED = 47,
};

/* Services define their own refusals. The numbers 48 to 96 are taken by the first ones; a new
 * service uses SERVICE_REFUSAL, which cannot collide. */
#define REFUSAL(number) ((enum refusal)(number))
#define SERVICE_REFUSAL(service, index) REFUSAL((service) << 8 | (index))

#endif
