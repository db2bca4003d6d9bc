/* synod import: keys come from an etcd (etcd.c); a tree is read from a running ZooKeeper (live.c)
 * or from its files (files.c), and written to the cluster (tree.c). Consul's keys are copied by
 * consul/copy.c. */
#ifndef SYNOD_CLI_IMPORT_IMPORT_H
#define SYNOD_CLI_IMPORT_IMPORT_H

#include "cli/copy/progress.h"
#include "service/znode/jute.h"
#include "service/znode/rows.h"

/* tree.c */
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
