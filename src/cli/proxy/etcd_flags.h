/* The flags of `etcd grpc-proxy` and `etcd gateway` that synod proxy spells differently, ignores or
 * refuses. They count only on the command line: a variable such as SYNOD_NAMESPACE may be meant for
 * something else. */
#ifndef SYNOD_CLI_PROXY_ETCD_FLAGS_H
#define SYNOD_CLI_PROXY_ETCD_FLAGS_H

#include "terminal/terminal.h"
#include "world/real.h"

extern const struct option proxy_etcd_flags[];

/* Sets the proxy's own flags from them. False: `error` says which cannot be used. */
bool proxy_etcd_flags_translate(struct options *options, struct text *error);
/* Logs those that were given and have no effect. */
void proxy_etcd_flags_warn(const struct options *options, struct log *log);

#endif
