/* The parts of `synod serve`: flags (serve_flags.c), also from a file (serve_config.c) or from DNS
 * (serve_discovery.c), the identity that they describe (serve_bootstrap.c) or that others know
 * (serve_join.c), what the member may take of its machine (serve_limits.c), automatic compaction
 * (serve_compactor.c), how clients' tokens are signed (serve_token.c), what systemd is told
 * (serve_notify.c), and the process itself (cmd_serve.c).
 */
#ifndef SYNOD_CLI_SERVE_H
#define SYNOD_CLI_SERVE_H

#include "net/net.h"
#include "replica/replica.h"
#include "terminal/terminal.h"

#include <uv.h>

extern const struct option serve_flags[];
extern const struct option serve_flags_zookeeper[];
extern const struct option serve_flags_unused[];
bool serve_flag_departs(const struct options *options, const struct option *flag);

/* With --config-file, replaces all flags by what the file says. Flags that were given, and keys
 * that mean nothing here, are named in `ignored`. False, and what is wrong. */
bool serve_config_read(struct options *options, struct text *ignored, struct text *error);

/* For a new member: with --discovery-srv, sets --initial-cluster and its own part of it. Waits for
 * the name service. False, and what is wrong. */
bool serve_discover(struct options *options, struct text *error);

/* As net_address_parse; false, and what is wrong with it. */
bool address_parse(const char *url, struct net_address *ret_address, struct text *error);

/* The identity of a new member, from --initial-cluster and its companions. Member and cluster ids
 * are made as etcd makes them, so that tools which compute them agree. False, and what is wrong. */
bool bootstrap_identity(const struct options *options, uint64_t disk, struct identity *ret_identity,
                        struct text *error);

/* Asks the other members of a new one, whose identity was made from flags, whether they know more
 * of it. With --initial-cluster-state existing one of them has to; otherwise nothing changes if
 * none does. May block for some seconds. False, and what is wrong. */
bool join_cluster(const struct options *options, struct identity *wanted, struct mem *mem,
                  struct net_tls *tls, struct text *error);

/* A certificate that this member has made for itself. */
struct own_files {
    char certificate[4096];
    char key[4096];
};

struct real_world;

/* TLS towards clients and members. The first four are the caller's. */
struct serve_tls {
    const struct options *options;
    const char *root; /* the data directory; while it is opened */
    struct real_world *real;
    struct net_tls *clients;     /* each is NULL where TLS is not spoken */
    struct net_tls *members_in;  /* who come to us, */
    struct net_tls *members_out; /* and whom we go to */
    struct own_files own[2];     /* for clients, for members */
    int64_t told[2];             /* of the same: what the log said last about their ends */
    uv_timer_t timer;
};

/* Reads flags and certificates, and lets the links know. False, and what is wrong. From then on the
 * log warns of certificates that end. */
bool serve_tls_open(struct serve_tls *tls, uv_loop_t *loop, struct text *error);
/* When nobody connects any more; its memory goes when the loop has turned. */
void serve_tls_close(struct serve_tls *tls);

struct serve_limits {
    uint64_t memory_bytes;  /* that there are for this process */
    uint64_t quota_bytes;   /* of the store */
    uint64_t request_bytes; /* of one write */
    uint64_t input_bytes;   /* of requests that are still arriving */
    uint64_t descriptors;   /* the process may have so many, */
    uint32_t connections;   /* of which so many are for clients */
};

/* Raises the limit of descriptors as far as it may go. */
struct serve_limits serve_limits_find(const struct options *options);
/* What people should know about them; NULL: nothing. */
const char *serve_limits_warning(const struct serve_limits *limits);
/* As fields of a line of the log. */
void serve_limits_describe(const struct serve_limits *limits, struct text *fields);

/* With --zoo-cfg, sets the flags that are not given, and names in `unused` the settings that mean
 * nothing here. May wait for the name service. False, and what is wrong. */
bool serve_zoo_cfg_read(struct options *options, struct mem *mem, struct text *unused,
                        struct text *error);

struct front_protocol;

/* The ZooKeeper front as the flags say; NULL if it listens nowhere. False, and what is wrong. */
bool serve_zookeeper_open(const struct options *options, struct mem *mem,
                          struct front_protocol **ret_protocol, struct text *error);

/* A URL of Synod's own API that other machines may reach without a certificate, or NULL. */
const char *serve_exposed_url(const struct options *options);

struct jwt;

/* What --auth-token says; NULL for simple tokens. False, and what is wrong. */
bool serve_token_open(const struct options *options, struct jwt **ret_jwt, struct text *error);

/* Tells the service manager that started this process, if one listens, how it is: lines such as
 * "READY=1", as sd_notify(3) has them. Never blocks. */
void serve_notify(const char *state);
/* Initializes the timer, which the caller closes. If the manager wants signs of life, it gets them
 * for as long as the loop turns. */
void serve_watchdog(uv_loop_t *loop, uv_timer_t *timer);

struct compactor;

/* Compacts by itself while this member leads, as --auto-compaction-* say. NULL, and no text, when
 * that is switched off; NULL and a text for values that make no sense. */
struct compactor *compactor_open(uv_loop_t *loop, struct replica *replica, struct mem *mem,
                                 const struct options *options, struct text *error);
/* Frees it when the loop has let go of its timer. NULL is allowed. */
void compactor_close(struct compactor *compactor);

#endif
