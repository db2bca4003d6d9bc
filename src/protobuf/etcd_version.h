/* The etcd release whose messages and database file Synod implements. */
#ifndef SYNOD_PROTOBUF_ETCD_VERSION_H
#define SYNOD_PROTOBUF_ETCD_VERSION_H

/* The version of etcd's API that clients are told, and that backups record. */
#define ETCD_API_VERSION "3.6.0"

#endif
