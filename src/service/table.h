/* The services of this program. A row is the service's number, its replicated part (struct service)
 * and its member-local part (struct local_part), or `no_local`. Numbers are part of the log format.
 * Local parts run in the order of their numbers. */
#ifndef SYNOD_SERVICE_TABLE_H
#define SYNOD_SERVICE_TABLE_H

#include "machine/service.h"

#define SERVICE_TABLE(ROW)                                                                         \
    ROW(1, kv_service, no_local)                                                                   \
    ROW(2, lease_service, lease_local)                                                             \
    ROW(3, cluster_service, no_local)                                                              \
    ROW(4, users_service, no_local)                                                                \
    ROW(5, stream_service, stream_local)                                                           \
    ROW(6, znode_service, znode_local)                                                             \
    ROW(7, lock_service, lock_local)                                                               \
    ROW(8, consul_service, consul_local)                                                           \
    ROW(9, shard_service, no_local)

/* The two halves of a table are defined in separate files, so that a program that only applies
 * commands does not link the replica. A test may define either itself, from another table. */
#define SERVICE_DECLARATION(number, replicated, local) extern const struct service replicated;
#define SERVICE_ENTRY(number, replicated, local) [number] = &(replicated),
#define DEFINE_SERVICES(TABLE)                                                                     \
    TABLE(SERVICE_DECLARATION)                                                                     \
    const struct service *const services[] = {TABLE(SERVICE_ENTRY)};                               \
    const unsigned services_end = COUNT_OF(services);                                              \
    _Static_assert(COUNT_OF(services) <= SERVICES_MAX, "a service number is too high")

#define LOCAL_DECLARATION(number, replicated, local) extern const struct local_part local;
#define LOCAL_ENTRY(number, replicated, local) [number] = &(local),
#define DEFINE_LOCAL_PARTS(TABLE)                                                                  \
    TABLE(LOCAL_DECLARATION)                                                                       \
    const struct local_part *const local_parts[SERVICES_MAX] = {TABLE(LOCAL_ENTRY)}

#endif
