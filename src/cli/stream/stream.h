/* What the verbs of `synod queue` and `synod topic` share. The stream's name is argument 1. */
#ifndef SYNOD_CLI_STREAM_STREAM_H
#define SYNOD_CLI_STREAM_STREAM_H

#include "cli/cli.h"

#include "synod_stream.pb-c.h"

#define STREAM_PATH "/synod.v1.Stream/"

extern const struct rpc_method rpc_describe, rpc_publish, rpc_configure, rpc_delete, rpc_jobs;

/* Is the command `synod queue`? */
bool stream_is_queue(const struct options *options);
/* The kind of stream from which the command may remove entries. */
Synod__V1__Kind stream_kind(const struct options *options);
/* As flags take it: 250ms, 30s, 2m5s, 3h20m. */
struct formatted stream_format_ms(int64_t ms);
/* A duration flag, rounded up. */
int64_t stream_flag_ms(const struct options *options, const char *flag);
/* session_call for what may safely be sent again: it is, until the timeout. A missing stream or
 * group is EXIT_CODE_NOTHING. */
enum exit_code stream_call(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request);
/* The same for what must not be sent twice. */
enum exit_code stream_call_once(struct session *session, const struct rpc_method *method,
                                const ProtobufCMessage *request);
/* --group; or the stream's only group, or else "workers". Valid until the next use. */
enum exit_code stream_choose_group(struct session *session, const struct options *options,
                                   const char **ret_group);
/* The same, but "" if the stream has no group yet. */
enum exit_code stream_existing_group(struct session *session, const struct options *options,
                                     const char **ret_group);
/* Makes the stream, and the group unless that is NULL, and changes what the flags name. */
enum exit_code stream_configure(struct session *session, const struct options *options,
                                const char *group);
/* The fields as one object. */
void json_fields(struct json *json, const char *key, const struct synod_entry *entry);

enum exit_code stream_publish(struct session *session, const struct options *options);
enum exit_code stream_jobs(struct session *session, const struct options *options);
enum exit_code stream_retry(struct session *session, const struct options *options);
enum exit_code stream_release(struct session *session, const struct options *options);
enum exit_code stream_remove(struct session *session, const struct options *options);
enum exit_code stream_cancel(struct session *session, const struct options *options);
enum exit_code stream_purge(struct session *session, const struct options *options);
enum exit_code stream_trim(struct session *session, const struct options *options);
enum exit_code stream_work(struct session *session, const struct options *options);
enum exit_code stream_show(struct session *session, const struct options *options);
enum exit_code stream_follow(struct session *session, const struct options *options);

#endif
