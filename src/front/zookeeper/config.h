/* The settings of the ZooKeeper front end. */
#ifndef SYNOD_FRONT_ZOOKEEPER_CONFIG_H
#define SYNOD_FRONT_ZOOKEEPER_CONFIG_H

#include "front/zookeeper/sasl.h"

#define ZOOKEEPER_PACKET_BYTES_MAX 3145728 /* with its sender's identities it fits an entry */

/* A server line of zoo.cfg. */
struct zookeeper_line {
    uint64_t number;
    const char *peer_url;
    bool observer;
};

/* Its texts are borrowed for the front's life; an empty one says that there is none. */
struct zookeeper_config {
    uint64_t id;             /* its number in /zookeeper/config; UINT64_MAX: the one it has */
    struct bytes advertised; /* host:port, for clients that read that node */
    const struct zookeeper_line *lines;
    uint32_t lines_count;
    uint32_t timeout_ms_min; /* of sessions */
    uint32_t timeout_ms_max;
    uint32_t packet_bytes_max;
    uint32_t host_connections_max; /* from one address; 0: any number */
    struct bytes super_digest;     /* identities that no ACL keeps out */
    struct bytes super_x509;
    const char *const *words; /* of four letters, that are answered; "*": all */
    size_t words_count;
    const char *directory; /* of the member's data, to show; may be NULL */
    bool linearizable;     /* reads are, unless a connection says otherwise */
    bool read_only;        /* clients that allow it are served without a quorum */
    bool reconfig;
    bool hard_quotas;
    bool skip_acls;              /* every client is super */
    bool never_standalone;       /* a single member reports the mode "leader" */
    const char *command_path;    /* of the admin server; NULL: /commands */
    struct zookeeper_sasl *sasl; /* the front frees it; NULL: no SASL, and no required scheme */
};

#endif
