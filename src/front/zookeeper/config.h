/* The settings of the ZooKeeper front end. */
#ifndef SYNOD_FRONT_ZOOKEEPER_CONFIG_H
#define SYNOD_FRONT_ZOOKEEPER_CONFIG_H

#include "front/zookeeper/sasl.h"

#define ZOOKEEPER_PACKET_BYTES_MAX 3145728 /* fits a log entry, with its sender's identities */

/* A server line of zoo.cfg. */
struct zookeeper_line {
    uint64_t number;
    const char *peer_url;
    bool observer;
};

/* Its strings are borrowed for the lifetime of the front end. An empty string means unset. */
struct zookeeper_config {
    uint64_t id;             /* its myid in /zookeeper/config; UINT64_MAX: keep the current one */
    struct bytes advertised; /* host:port, for clients that read that node */
    const struct zookeeper_line *lines;
    uint32_t lines_count;
    uint32_t timeout_ms_min; /* of sessions */
    uint32_t timeout_ms_max;
    uint32_t packet_bytes_max;
    uint32_t host_connections_max; /* from one address; 0: no limit */
    struct bytes super_digest;     /* identities that bypass all ACLs */
    struct bytes super_x509;
    const char *const *words; /* the whitelist of four-letter words; "*": all */
    size_t words_count;
    const char *directory; /* the data directory, for reports; may be NULL */
    bool linearizable;     /* the default for reads; a connection may override it */
    bool read_only;        /* clients that allow it are served without a quorum */
    bool reconfig;
    bool hard_quotas;
    bool skip_acls;           /* every client is super */
    bool never_standalone;    /* a single member reports the mode "leader" */
    bool hides_single_server; /* a single member shows an empty /zookeeper/config */
    bool replaces_data; /* dataDir holds ZooKeeper's files, which clients expect to find here */
    bool certificate_optional;   /* ssl.clientAuth=want */
    const char *command_path;    /* of the admin server; NULL: /commands */
    struct zookeeper_sasl *sasl; /* the front frees it; NULL: no SASL, and no required scheme */
};

#endif
