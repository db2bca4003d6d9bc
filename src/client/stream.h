/* What the tasks of queues and topics share (doc/services/streams.md). */
#ifndef SYNOD_CLIENT_STREAM_H
#define SYNOD_CLIENT_STREAM_H

#include "client/task.h"

#include <synod_stream.pb-c.h>

#define STREAM_GROUP "workers" /* the default */

/* --- stream.c -------------------------------------------------------------------------------- */
/* task_method.refused for a method that etcd lacks. */
bool stream_refused(struct synod_task *task, const struct grpc_status *status);
/* Sets the reply's `entries` and `count`. NULL: out of memory. */
struct synod_entry *entries_from_wire(struct reply *reply, Synod__V1__Entry *const *from,
                                      size_t count);

/* --- publish.c ------------------------------------------------------------------------------- */
/* NULL, or what is wrong with it. */
const char *batch_problem(const struct synod_batch *batch);
/* Borrows from the batch, and allocates from the pool. It has repeat IDs only if the batch has. */
Synod__V1__PublishRequest batch_to_wire(struct pool *pool, const struct synod_batch *batch);

#endif
