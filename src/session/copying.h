/* For commands that copy keys: a session to the other cluster, retries, and paged reads. */
#ifndef SYNOD_SESSION_COPYING_H
#define SYNOD_SESSION_COPYING_H

#include "session/range.h"

/* As session_open, for the cluster that the first argument names, by the flags SIDE-cacert, -cert,
 * -key, -user and -password. The credentials for --endpoints are never sent to it. `name` is for
 * messages, and borrowed. */
enum exit_code copying_open(struct session *session, const struct options *options,
                            const char *side, const char *name);
/* Raises the session's response limit from 64 MiB to 1 GiB. A copy cannot ask for less: etcd sends
 * a lagging watch 1,000 revisions at once, whatever their size. */
void copying_any_size(struct session *session);
/* A copy in the arena, as a field of a message. */
ProtobufCBinaryData copying_keep(struct arena *arena, struct bytes bytes);

/* If a rate limit has refused the session's last call, pauses and returns true. */
bool waited_for_rate_limit(const struct session *session);
/* session_try, repeated while a rate limit refuses it. */
enum exit_code try_patiently(struct session *session, const struct rpc_method *method,
                             const ProtobufCMessage *request);

/* Tell the user that the command waits for its source, and that it has stopped waiting. */
void source_report_away(const struct session *source, const char *reason);
void source_report_back(const struct session *source);
/* A restored etcd never answers a call with a token from after its backup. */
void source_forget_login(struct session *source);
/* session_try for a read, repeated while a source that was reached before is away. */
enum exit_code source_try(struct session *source, const struct rpc_method *method,
                          const ProtobufCMessage *request);

/* The keys of a range at one revision, in order, read a page at a time. */
struct pages {
    struct session *session;
    enum exit_code *code;
    const struct rpc_method *method;    /* KV.Range, unless the caller sets another */
    bool quiet;                         /* the caller prints a failure */
    bool patient;                       /* it waits for rate limits */
    bool of_source;                     /* it waits as source_try does */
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
