/* synod import: keys come from an etcd (etcd.c); a tree is read from a running ZooKeeper (live.c)
 * or from its files (files.c), and written to the cluster (tree.c). Consul's keys are copied by
 * consul/copy.c. */
#ifndef SYNOD_CLI_IMPORT_IMPORT_H
#define SYNOD_CLI_IMPORT_IMPORT_H

#include "cli/cli.h"
#include "service/znode/jute.h"
#include "service/znode/rows.h"

#include <synod_tree.pb-c.h>

#define IMPORT_BATCH_MAX 500u

struct import {
    struct session *session;
    const struct options *options;
    enum exit_code code; /* of the first failure; nothing is written after it */
    bool etcd;           /* the source is etcd: `zxid` is a revision, sessions are leases */
    bool consul;         /* the source is Consul: `zxid` is its index */
    struct bytes path;
    struct bytes top; /* the same, or the first of its ancestors that the cluster lacks */
    uint64_t zxid;    /* the source's, as far as it is known */
    uint64_t read;    /* keys, in the last pass over all */
    uint64_t written;
    uint64_t deleted;
    uint64_t locked; /* of the keys that were read */
    uint64_t sessions_written;
    bool switched;        /* a live move is complete, */
    uint64_t pause_ms;    /* and writes had to wait this long */
    const char *state;    /* that was reported last, */
    uint64_t reported_ns; /* and when */

    struct arena arena; /* holds the request that is being built: */
    Synod__V1__TreeNode *nodes[IMPORT_BATCH_MAX];
    Synod__V1__TreeSession *sessions[IMPORT_BATCH_MAX];
    size_t nodes_count;
    size_t sessions_count;
};

/* tree.c */
/* Records and prints the first failure. */
void import_fail(struct import *import, enum exit_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Prints the counts so far. `state` is one word; `more` is omitted from JSON. */
void import_report(struct import *import, const char *state, const char *more);
/* Repeats the report if the last one is a second old. */
void import_progress(struct import *import);
/* When the source has proved readable: fails if the cluster has nodes at the path, or with
 * --replace deletes them; and finds `top`. */
void import_prepare(struct import *import);
/* Is it at or below the path, or on the way there from `top`? */
bool import_wants(const struct import *import, struct bytes path);
/* Add a COPY or a PRUNE, or a session, to the batch. They are copied, and written in this order. */
void import_node(struct import *import, const struct znode_op *op);
void import_session(struct import *import, const struct znode_session *session);
void import_flush(struct import *import);

void import_etcd(struct import *import);
/* Without a URL, it uses CONSUL_HTTP_ADDR. */
void import_consul(struct import *import, const char *url);
void import_live(struct import *import, const char *address);
void import_files(struct import *import, const char *directory);

#endif
