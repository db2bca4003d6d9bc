/* The commands of locks, elections and barriers, and their results (doc/services/locks.md). All
 * their state is keys that any client may read, watch and compare: see keys.h. */
#ifndef SYNOD_SERVICE_LOCK_COMMAND_H
#define SYNOD_SERVICE_LOCK_COMMAND_H

#include "base/base.h"

/* Bytes in the name of a lock, a barrier or a party. */
#define LOCK_NAME_MAX 1024u
/* A line is read, and a phase deleted, in one step, which must not take long. */
#define LOCK_LINE_MAX 20000u
#define BARRIER_PARTIES_MAX 10000u
/* As `shared_by`: a reader, who minds writers only. */
#define LOCK_READERS UINT32_MAX

/* Takes a place in the line of a lock, or of an election. */
struct command_lock {
    struct bytes name;
    int64_t lease;
    uint32_t shared_by; /* 0: exclusive */
    bool try_only;      /* no new place if it would have to wait */
    bool has_value;     /* else a key that is there keeps its value */
    struct bytes value;
};

struct result_lock {
    int64_t token;  /* the create revision of its key; 0: it only tried, and has none */
    uint32_t ahead; /* other keys in the line */
    bool acquired;  /* none of them is in the way. Of a key that was there, some may be younger */
};

/* A member takes back the place of a call that was given up: in its own name, for the caller may
 * have lost its rights. It does nothing if the key was put again: then another call has asked with
 * the same lease, and may have been told that it holds. */
struct command_withdraw {
    struct bytes key;
    int64_t token;
};

struct command_arrive {
    struct bytes name;
    struct bytes party;
    int64_t lease; /* 0: the arrival counts whatever becomes of the party */
    uint32_t parties;
    uint64_t phase; /* from 1 */
};

#endif
