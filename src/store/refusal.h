/* Refusals: why a request of a client was not carried out. Deterministic results of the state
 * machine, or checks made before a command enters the log; fronts turn them into their protocol's
 * codes and texts.
 *
 * What applying a command gave is part of the digest that members compare, also those of different
 * versions, and one that reads its old log again: a number is never changed, nor used twice. */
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
    REFUSAL_READS_TOO_MUCH = 17,  /* of what is only read: more than the budget that it was given */
    REFUSAL_ERA_OVER = 18, /* a change of the cluster that builds on how it was before another */
    REFUSAL_MEMBER_NOT_FOUND = 19,
    REFUSAL_MEMBER_ADDRESS_TAKEN = 20,
    REFUSAL_MEMBER_VOTES = 21,              /* promoted, though it is no learner */
    REFUSAL_MEMBER_BEHIND = 22,             /* promoted before it has caught up */
    REFUSAL_MEMBER_TOO_MANY_LEARN = 23,     /* learners at once */
    REFUSAL_MEMBER_TOO_MANY = 24,           /* members at all */
    REFUSAL_MEMBER_NOT_ENOUGH_STARTED = 25, /* the others could not decide without it */
    REFUSAL_MEMBER_QUORUMS = 26,   /* the cluster has quorums of its own, which would not fit */
    REFUSAL_MEMBER_UNHEALTHY = 27, /* too few members are heard */
    REFUSAL_OLD_MEMBERS = 28,      /* not all members know this command yet */
    REFUSAL_ROOT_MISSING = 29, /* users are only asked for who they are if there is a user root, */
    REFUSAL_ROOT_POWERLESS = 30, /* and he has the role root */
    REFUSAL_USER_EMPTY = 31,     /* no name was given; or nobody has said who he is */
    REFUSAL_USER_EXISTS = 32,
    REFUSAL_USER_NOT_FOUND = 33,
    REFUSAL_ROLE_EMPTY = 34,
    REFUSAL_ROLE_EXISTS = 35,
    REFUSAL_ROLE_NOT_FOUND = 36,
    REFUSAL_ROLE_NOT_GRANTED = 37,
    REFUSAL_PERMISSION_NOT_GIVEN = 38,
    REFUSAL_PERMISSION_NOT_GRANTED = 39,
    REFUSAL_USERS_INVALID = 40, /* root would lose what makes him root, or the range cannot be */
    REFUSAL_DENIED = 41,
    REFUSAL_USER_CHANGED = 42,  /* since he proved who he is: he has to do it again */
    REFUSAL_TOKEN_INVALID = 43, /* or too old */
    REFUSAL_PASSWORD_WRONG = 44,
    REFUSAL_PASSWORDLESS = 45,   /* a password was given for somebody who has none */
    REFUSAL_USERS_DISABLED = 46, /* nobody has to say who he is */
    /* A compressed put does not match its checksum. The digest has REFUSAL_UNKNOWN_COMMAND. */
    REFUSAL_VALUE_DAMAGED = 47,
};

/* Services define their own refusals. The numbers 48 to 96 are taken by the first ones; a new
 * service uses SERVICE_REFUSAL, which cannot collide. */
#define REFUSAL(number) ((enum refusal)(number))
#define SERVICE_REFUSAL(service, index) REFUSAL((service) << 8 | (index))

#endif
