/* The limits that an operator has set on this member, and their file in the data directory. A
 * change takes effect at once, and is saved in the background. */
#ifndef SYNOD_FRONT_SYNOD_LIMIT_STORE_H
#define SYNOD_FRONT_SYNOD_LIMIT_STORE_H

#include "front/server/call.h"
#include "front/server/client_limit.h"

#define LIMIT_STORE_MAX (3 * CLIENT_LIMITS_MAX)

struct limit_store {
    struct front *front; /* NULL once it has closed */
    struct world *world;
    struct mem *mem;
    struct client_limit limits[LIMIT_STORE_MAX]; /* ordered; the names point into `encoded` */
    uint32_t count;
    struct buffer encoded; /* what the file should contain */
    bool saving;           /* a write is in progress */
    bool stale;            /* the limits have changed since that write began */
    char file_error[160];  /* why the file does not hold the limits; empty: it does */
    struct list waiters;
};

/* A call that is woken when the first write that holds its change has ended. */
struct limit_waiter {
    struct list link; /* in `waiters` */
    struct call *call;
    bool in_write; /* the write in progress holds its change */
};

/* Sets front->limit_store, and loads the file. A file that cannot be used is logged and ignored. */
void limit_store_open(struct front *front, struct world *world);
/* A write in progress still completes. */
void limit_store_close(struct front *front);

/* Checks a limit's subject and name, and respells a host as its clients' sessions do. */
bool limit_name_check(struct client_limit *limit, struct arena *arena, struct text *error);
/* Orders the limits, whose names have been checked, and checks all else. */
bool limits_check(struct client_limit *limits, uint32_t count, struct text *error);
/* Copies limits that have passed limits_check, enforces them, and begins to save them. */
void limit_store_replace(struct limit_store *store, const struct client_limit *limits,
                         uint32_t count);
/* Orders by subject and then by name. Takes two limits. */
int limit_compare(const void *a, const void *b);

#endif
