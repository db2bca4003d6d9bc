/* A cluster that begins with the state of a backup: what `synod snapshot restore` does for each of
 * its members. */
#ifndef SYNOD_CLI_RESTORE_H
#define SYNOD_CLI_RESTORE_H

#include "front/etcd/database.h"
#include "replica/replica.h"

struct restore {
    const struct database *database;
    struct database_change change;
    const char *directory;    /* that is made; it may be there if it is empty */
    struct identity identity; /* of the member; its generation is chosen here */
};

/* What the new member has, for people. */
struct restored {
    int64_t revision;
    uint64_t keys;
    uint64_t leases;
    uint32_t users;
};

/* Members that get the same database, changed in the same way, are one cluster; others refuse each
 * other. When it is interrupted there is no directory of that name. False, and what is wrong. */
bool restore_directory(struct restore *restore, struct text *error, struct restored *ret_restored);

/* Can it be restored? In memory, with nothing left behind. False, and why not. */
bool restore_try(const struct database *database, struct text *error, struct restored *ret_found);

#endif
