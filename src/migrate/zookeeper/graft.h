/* synod import: keys come from an etcd (etcd.c); a tree is read from a running ZooKeeper (live.c)
 * or from its files (files.c), checked (survey.c), and written to the cluster (tree.c). Consul's
 * keys are copied by consul/copy.c. */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_GRAFT_H
#define SYNOD_MIGRATE_ZOOKEEPER_GRAFT_H

#include "migrate/copy/check.h"
#include "service/znode/jute.h"
#include "service/znode/rows.h"

/* tree.c */
/* Finds `top`, and returns whether the cluster has nodes at the path. It writes nothing. */
bool import_locate(struct import *import);
/* After the checks (survey.h): with --replace, deletes the cluster's nodes at the path. */
void import_prepare(struct import *import);
/* The least size of a request that has this node. */
size_t import_node_bytes(const struct znode_op *op);
/* Is it at or below the path, or on the way there from `top`? */
bool import_wants(const struct import *import, struct bytes path);
/* Add a COPY or a PRUNE, or a session, to the batch. They are copied, and written in this order. */
void import_node(struct import *import, const struct znode_op *op);
void import_session(struct import *import, const struct znode_session *session);
void import_flush(struct import *import);

void import_etcd(struct import *import);
/* Without a URL, it uses CONSUL_HTTP_ADDR. */
void import_consul(struct import *import, const char *url);
/* `servers` is HOST:PORT,... */
void import_live(struct import *import, struct bytes servers);
void import_files(struct import *import, const char *directory);

#endif
