/* The checks before keys are copied by the copier, and the comparison of
 * --check. The plain import, the live import and `synod shard split` share them. They only read,
 * and report through check.h. */
#ifndef SYNOD_MIGRATE_COPY_PREFLIGHT_H
#define SYNOD_MIGRATE_COPY_PREFLIGHT_H

#include "migrate/copy/check.h"
#include "migrate/copy/copier.h"

enum copy_kind {
    COPY_PLAIN, /* the operator moves the clients, and can change their settings meanwhile */
    COPY_LIVE,  /* running clients are switched, which cannot be undone */
    COPY_SPLIT, /* the same for a prefix */
};

/* access.c: who would lose or gain access to the copier's range. */
void preflight_access(struct copier *c, enum copy_kind kind);

/* preflight.c */
/* Whether the keys that were written after the target's `revision` fit. It reads all keys. */
void preflight_sizes(struct copier *c, int64_t revision);
/* For --check: compares the current keys of both sides. */
void preflight_compare(struct copier *c);

#endif
