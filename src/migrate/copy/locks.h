/* The last step of an import that follows its source waits until no lock is held there, because
 * the new cluster would give such a lock to a second holder. Each source finds its own locks. */
#ifndef SYNOD_MIGRATE_COPY_LOCKS_H
#define SYNOD_MIGRATE_COPY_LOCKS_H

#include "migrate/copy/check.h"

/* Starts as all zero. */
struct lock_wait {
    uint64_t began_ns;
};

/* `held` describes the locks, with a remedy. Pauses, and returns true if the caller is to look
 * again. Returns false if the risk is accepted, or after --lock-timeout, which fails the import. */
bool locks_wait(struct import *import, struct lock_wait *wait, const char *held);
/* Fails the import at once, and leaves it unfinished, unless the risk is accepted. */
void locks_refuse(struct import *import, const char *held);

#endif
