/* Reads the one kind of etcd WAL that holds no data: that written by `etcdutl snapshot restore`. */
#ifndef SYNOD_MEMBER_OFFLINE_ETCD_WAL_H
#define SYNOD_MEMBER_OFFLINE_ETCD_WAL_H

#include "replica/identity.h"

/* Fills in the cluster ID, the members and `self`, and zeroes the rest. INVALID: the WAL holds
 * anything else, is incomplete, or is damaged. TOO_LARGE: its members do not fit an identity. */
enum status etcd_wal_read_restored(struct bytes wal, struct identity *ret_identity) MUST_CHECK;

#endif
