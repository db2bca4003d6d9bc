/* What commands share that copy from one cluster to another: make-mirror and import. */
#ifndef SYNOD_CLI_COPYING_H
#define SYNOD_CLI_COPYING_H

#include "cli/range.h"

/* As session_open, for the cluster that the first argument names, by the flags SIDE-cacert, -cert,
 * -key, -user and -password. What proves who we are at --endpoints is never shown to it. `name` is
 * for messages, and borrowed. */
enum exit_code copying_open(struct session *session, const struct options *options,
                            const char *side, const char *name);
/* Asks both for their cluster's id. A failure is printed, and leaves false. */
enum exit_code copying_same_cluster(struct session *a, struct session *b, bool *ret_same);
/* Its answers may take 1 GiB, not 64 MiB. A copy cannot ask for less: to a watch that is behind,
 * etcd sends a thousand revisions at once, whatever their size. */
void copying_any_size(struct session *session);
/* A copy in the arena, as a field of a message. */
ProtobufCBinaryData copying_keep(struct arena *arena, struct bytes bytes);

/* The keys of a range at one revision, in order, read a page at a time. */
struct pages {
    struct session *session;
    enum exit_code *code;
    Etcdserverpb__RangeRequest request; /* its revision is known after the first pages_next */
    Etcdserverpb__RangeResponse *page;
    size_t taken;
};

/* Revision 0: the current one. Borrows the range. Reads only while `*code` is EXIT_CODE_OK, and
 * sets it after the message of a failure. */
struct pages pages_of(struct session *session, const struct range *range, int64_t revision,
                      enum exit_code *code);
/* Borrowed until the next call; NULL at the end, or after a failure. */
const Mvccpb__KeyValue *pages_next(struct pages *pages);
void pages_release(struct pages *pages);

#endif
