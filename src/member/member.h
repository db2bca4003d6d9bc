/* One running member: its data directory, identity, TLS, replica, monitor, compactor and front
 * ends, on the owner's event loop. README.md gives the order in which they open and stop.
 *
 * The module reads no flags and no environment, and has no global state, so one process can run
 * several members on one thread. Error texts name the flag of `synod serve` that sets a value. */
#ifndef SYNOD_MEMBER_MEMBER_H
#define SYNOD_MEMBER_MEMBER_H

#include "front/consul/config.h"
#include "front/zookeeper/config.h"
#include "net/net.h"
#include "world/log.h"

struct string_list {
    const char *const *of;
    size_t count;
};

/* The cluster that a new member bootstraps or joins. An existing member has its identity on disk,
 * and takes only a new name and addresses to try from here. */
struct member_bootstrap {
    const char *name;
    bool rename;                  /* `name` replaces the name of an existing member */
    const char *cluster;          /* NAME=URL,...; NULL: only this member, at `peer_urls` */
    bool has_token;               /* the next field is not the default */
    const char *token;            /* enters the member and cluster IDs */
    const char *engine;           /* a valid name; NULL: the default */
    struct string_list peer_urls; /* advertised */
    struct string_list absent;    /* names of initial members that bootstrap does not wait for */
    bool existing;                /* the cluster exists, and this member has been added to it */
    bool on_request; /* the state `join`: it bootstraps only if asked, and outlives a removal */
    bool ranked;     /* use `rank` instead of the default */
    uint8_t rank;
};

enum listener_kind {
    LISTEN_CLIENT,
    LISTEN_REDIS,
    LISTEN_ZOOKEEPER,
    LISTEN_ZOOKEEPER_ADMIN, /* needs a LISTEN_ZOOKEEPER */
    LISTEN_CONSUL,
    LISTEN_CONSUL_DNS, /* the member derives these URLs from consul.dns_addresses */
    LISTEN_CLIENT_HTTP,
    LISTEN_METRICS,
    LISTEN_PEER,
    LISTEN_KINDS,
};

/* TLS for clients or for peers. Files and passwords may be NULL. */
struct member_tls {
    const char *certificate;
    const char *key;
    const char *trusted; /* CAs; implies that client certificates are required */
    const char *revoked; /* CRL */
    const char *key_password;
    const char *trusted_password;
    struct string_list allowed_names; /* common names */
    struct string_list allowed_hosts;
    bool client_auth;  /* require client certificates */
    bool ignores_name; /* without `client_auth`, a certificate's common name is not a user */
    bool automatic;    /* without `certificate`, generate a self-signed one */
};

enum member_audit {
    MEMBER_AUDIT_NONE,
    MEMBER_AUDIT_ADMIN,
    MEMBER_AUDIT_ALL,
};

enum member_outcome {
    MEMBER_OK,
    MEMBER_RESTART,     /* open it again: it has a new identity or peer URL, or lost its state */
    MEMBER_BAD_SETTING, /* another attempt with the same settings would fail too */
    MEMBER_FAILED,
};

#define MEMBER_READ_PREFIXES_MAX 16
#define MEMBER_READ_PREFIX_SIZE_MAX 128

/* Strings and lists are borrowed until the member has stopped. The owner checks the range of each
 * number. Fields without a comment are passed to replica_config or front_config, which explain them
 * and their defaults. */
struct member_config {
    uv_loop_t *loop;
    const char *directory;
    const char *etcd_wal_directory; /* of an etcd restore to import; NULL: in `directory` */
    bool runs_as_etcd;              /* so a rollback may start the real etcd on `directory` */
    bool directory_moved;           /* the operator declares a copied directory current */
    bool force_new_cluster;         /* remove all other members first, as `synod recover` does */
    /* Resize as ZooKeeper does: follow zookeeper.lines, and wait after a removal to be added again.
     */
    bool zoo_cfg;
    /* The operator has not asked for listen[LISTEN_CLIENT]. So it serves only status, health and
     * metrics, unless authentication is enabled. */
    bool status_only;
    bool exposes_protected_znodes;  /* in backups, to every client of listen[LISTEN_CLIENT] */
    const char *zoo_directories[2]; /* ZooKeeper's dataDir and dataLogDir; either may be NULL */
    bool takes_zoo_port; /* it listens at ZooKeeper's address, so ZooKeeper cannot be running */
    /* Not NULL: this member does not know its host name. It asks its peers for its peer URL, stores
     * that in this file of the data directory, and returns MEMBER_RESTART. */
    const char *peer_url_file;
    enum log_level log_level;
    enum log_format log_format;
    struct member_bootstrap bootstrap;

    struct string_list listen[LISTEN_KINDS];
    struct string_list client_urls; /* advertised */
    struct string_list dashboard_hosts;

    struct member_tls client_tls;
    struct member_tls peer_tls;
    const char *dial_certificate; /* for outgoing peer connections; NULL: that of `peer_tls` */
    const char *dial_key;
    const char *tls_version_min;
    const char *tls_version_max;
    struct string_list cipher_suites;
    unsigned self_signed_years;

    uint64_t heartbeat_ns;
    uint64_t election_ns;
    bool adaptive;
    uint64_t lease_ns;
    uint64_t lease_max_ns;
    bool lease_reads;
    bool local_reads;
    struct string_list read_prefixes;
    uint64_t checkpoint_ns;
    uint64_t staleness_ns;
    uint16_t uncertainty_ms;
    uint32_t learners_max;
    uint64_t snapshot_slots;
    const char *compression;   /* auto, on or off; NULL: auto */
    int64_t quota_bytes;       /* 0: a quarter of the memory, at most 2 GiB; negative: 64 GiB */
    int64_t history_revisions; /* automatic compaction keeps this many revisions, */
    uint64_t history_ms;       /* or this much time; both 0: it is off */

    uint64_t request_bytes_max;
    uint32_t txn_ops_max;
    uint32_t streams_max;
    uint64_t keepalive_interval_ms;
    uint64_t keepalive_timeout_ms;
    uint64_t progress_interval_ns;
    uint32_t front_threads;
    bool choose_front_threads; /* from the machine's resources, instead of front_threads */
    bool no_gateway;
    bool no_fair_admission;
    enum member_audit audit;
    uint32_t bcrypt_cost;
    uint64_t password_cache_ns;
    const char *root_hash; /* of root's first password; may be NULL */
    const char *stamp;     /* of the settings from `synod init`; may be NULL */
    bool expects_archiver;
    uint64_t token_ttl_s;
    struct member_jwt {
        const char *method; /* NULL: simple tokens */
        const char *private_file;
        const char *public_file;
        uint64_t ttl_s;
    } jwt;
    /* Used only with a LISTEN_ZOOKEEPER. Then member_open takes over `sasl`, even if it fails. */
    struct zookeeper_config zookeeper;
    struct consul_config consul; /* used only with a LISTEN_CONSUL, or addresses for DNS */

    /* All callbacks but on_fatal may be NULL. The first two are called within member_open. */
    void *owner;
    /* The data directory is locked, and the member begins to log. */
    void (*on_locked)(void *owner);
    /* The member is new. The owner may complete `bootstrap`, for example from DNS, and may block.
     */
    bool (*on_bootstrap)(void *owner, struct member_bootstrap *bootstrap, struct text *error);
    /* The member has caught up for the first time, and has waited for its links to live voters. */
    void (*on_ready)(void *owner);
    /* After member_stop, or because the member was removed or has to restart. */
    void (*on_stopping)(void *owner);
    /* The member is freed when this returns. `error` explains MEMBER_FAILED. */
    void (*on_stopped)(void *owner, enum member_outcome outcome, const char *error);
    /* The disk has failed. Must not return: the member may not send anything more. */
    void (*on_fatal)(void *owner, const char *reason);
};

struct local_member;

/* Recovers the member from its directory, or creates it, and starts it. Blocks for recovery, for
 * DNS and for the answers of peers; with `peer_url_file` it runs the loop meanwhile. Raises the
 * process's soft limit of open files.
 *
 * With any outcome but MEMBER_OK there is no member and no further callback, and running the loop
 * releases what was opened. `error` explains a failure. */
enum member_outcome member_open(const struct member_config *config, struct text *error,
                                struct local_member **ret_member) MUST_CHECK;
/* Transfers leadership, closes everything, and calls on_stopped from the loop within a bounded
 * time. Does nothing if the member is already stopping. */
void member_stop(struct local_member *member);

/* The version of etcd's API that members serve. */
extern const char member_etcd_version[];

/* --- Addresses, for code that builds a member_config ------------------------------------------ */

/* Could a new member start with this name, and with so many peer URLs? */
bool member_check_limits(const char *name, size_t peer_urls_count, struct text *error);

/* net_address_parse with an error text. */
bool address_parse(const char *url, struct net_address *ret_address, struct text *error);

enum url_match {
    URLS_DIFFER,
    URLS_UNRESOLVED, /* they may match once a name resolves */
    URLS_MATCH,
};

/* They match if scheme and port are equal, and the hosts are equal or share an IP address. May
 * block for DNS. */
enum url_match peer_address_match(const struct net_address *a, const struct net_address *b);

/* The values of --value-compression, from 0; NULL after the last. */
const char *compression_mode_name(size_t mode);

#endif
