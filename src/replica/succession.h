/* The two files that record which cluster has replaced which (doc/formats/identity.md). A member of
 * a restored or recovered cluster has SUCCESSOR_FILE, and a member that was given up has
 * REPLACED_FILE. Earlier releases ignore both. */
#ifndef SYNOD_REPLICA_SUCCESSION_H
#define SYNOD_REPLICA_SUCCESSION_H

#include "replica/identity.h"

#define SUCCESSOR_FILE "successor"
#define REPLACED_FILE "replaced"

struct succession {
    uint64_t link;     /* identity_link of its owner; under another identity, the file is void */
    uint64_t began_ms; /* the wall time at which the new cluster first served; 0: it has not */
    bool refused;      /* the former cluster was never lost, so the new one does not serve */
    char address[IDENTITY_URL_MAX]; /* the peer URL at which the new cluster was at that time */
    uint32_t former_count;
    char former[MEMBERS_MAX][IDENTITY_URL_MAX]; /* the peers that a recovery has given up */
};

/* A file that is missing, damaged or void gives an empty record for this identity. */
void succession_read(struct world *world, const char *name, const struct identity *identity,
                     struct succession *ret_record);
/* Does nothing if the URL is empty or listed, or the list is full. */
void succession_add_former(struct succession *record, struct bytes url);
enum status succession_write(struct world *world, struct mem *mem, const char *name,
                             const struct succession *record) MUST_CHECK;
/* The same in the background. At most one write of each file may be in progress. */
void succession_write_later(struct world *world, struct mem *mem, const char *name,
                            const struct succession *record,
                            void (*done)(void *owner, enum status status), void *owner);

#endif
