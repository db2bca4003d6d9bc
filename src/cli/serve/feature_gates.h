/* etcd's --feature-gates. Only those for lease checkpoints have an effect. */
#ifndef SYNOD_CLI_SERVE_FEATURE_GATES_H
#define SYNOD_CLI_SERVE_FEATURE_GATES_H

#include "cli/serve/serve.h"

/* Whether a gate or etcd 3.5's flag turns lease checkpoints on. */
bool serve_lease_checkpoints(const struct serve *s);
/* Warns of every gate that is malformed or has no effect. */
void serve_feature_gates_warn(struct serve *s);

#endif
