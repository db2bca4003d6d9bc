/* A command's session with a cluster: a libsynod client, configured by the flags that all such
 * commands share, and the mapping of its failures to messages and exit codes. */
#ifndef SYNOD_SESSION_SESSION_H
#define SYNOD_SESSION_SESSION_H

#include "roster/roster.h"
#include "session/host.h"
#include "terminal/terminal.h"

#include "etcd_rpc.pb-c.h"

/* --endpoints, --timeout, --json, --user, --password, and the TLS flags */
extern const struct option session_flags[];
#define SESSION_EXIT_HELP                                                                          \
    "Exit codes: 0 success, 1 rejected by the server, 2 usage error, 4 cannot connect\n"           \
    "(nothing was written), 5 timed out (the request may still take effect).\n"

extern const struct rpc_method rpc_range, rpc_put, rpc_delete_range, rpc_txn, rpc_compact,
    rpc_lease_grant, rpc_lease_revoke, rpc_lease_time_to_live, rpc_lease_leases, rpc_member_add,
    rpc_member_remove, rpc_member_update, rpc_member_promote, rpc_hash_kv, rpc_move_leader,
    rpc_auth_status, rpc_agreement;
extern const char rpc_watch_path[], rpc_lease_keep_alive_path[], rpc_snapshot_path[];

#define PASSWORD_MAX 256

struct login {
    char name[256];              /* empty: no login */
    char password[PASSWORD_MAX]; /* only together with a name */
};

/* From --user and --password; prompts if neither has the password. Prints any failure. */
enum exit_code login_read(const struct options *options, struct login *ret_login);
/* Splits "NAME:PASSWORD"; without a colon the password stays as it is. False: it is too long. */
bool login_split(const char *text, struct login *login);
/* Reads a password from a line of standard input; on a terminal, with a prompt and without echo.
 * False: there is none, or it is too long. */
bool password_read(const char *question, char ret_password[PASSWORD_MAX]);

/* Whether the flag's value comes from its ETCDCTL_* variable. */
bool etcdctl_sets(const struct options *options, const char *name);
/* Warns that the flag's ETCDCTL_* variable is ignored. It never prints the value. */
void etcdctl_ignore(const struct options *options, const char *name, const char *reason);
/* Sets config->endpoints, which borrows from `list`, and drops unusable ETCDCTL_* values. */
void etcdctl_connection(const struct options *options, struct buffer *list,
                        struct synod_config *config);

struct session {
    const char *command; /* for messages */
    struct session_host client;
    struct synod *synod;             /* the host's */
    struct grpc_endpoint *endpoints; /* as listed, or `resolved` */
    size_t endpoints_count;
    struct grpc_endpoint *resolved; /* owned; NULL until session_resolve */
    uint64_t timeout_ms;
    bool json;
    struct login login;
    /* The cluster that answered last. The next call begins there, because a revision has meaning
     * only in its cluster. It differs from the configured one only if the command follows moved
     * prefixes. */
    struct synod_cluster *cluster;
    struct rpc rpc;
};

/* Makes the client, which does not follow moved prefixes. Returns EXIT_CODE_OK, or another after a
 * message, with nothing to release. */
enum exit_code session_open(struct session *session, const struct options *options);
/* Completes a zeroed session for which the caller has opened the client. */
void session_attach(struct session *session);
void session_release(struct session *session);
/* Gets an auth token for the command's own connections, if a user is set. On failure the status is
 * in session->rpc.status. */
enum exit_code session_login(struct session *session);
/* The same for a command that needs no quorum otherwise. Prints the error. */
enum exit_code session_login_or_explain(struct session *session);
/* Prints that error for a call that may have failed at its login, unless `code` is EXIT_CODE_OK. */
void session_explain_login(const struct session *session, enum exit_code code);
/* Runs the loop until the task has its next reply. */
const struct synod_reply *session_wait(struct session *session, struct synod_task *task);
/* Puts a reply's status into session->rpc.status, and returns its exit code. */
enum exit_code session_note(struct session *session, const struct synod_reply *reply);
/* The same, and prints a failure. */
enum exit_code session_report(struct session *session, const struct synod_reply *reply);
/* Passes on the task's replies, and SYNOD_PENDING whenever none is left, until `on_reply` returns
 * false or SIGINT or SIGTERM arrives; then returns EXIT_CODE_OK. Prints any failure. Ends the task.
 */
enum exit_code session_follow(struct session *session, struct synod_task *task,
                              bool (*on_reply)(void *owner, const struct synod_reply *reply),
                              void *owner);
/* synod_call for a method, with these additional flags. */
struct synod_task *session_start(struct session *session, const struct rpc_method *method,
                                 const ProtobufCMessage *request, unsigned flags);
/* Waits for the task's reply and ends the task; the result is as for session_try. */
enum exit_code session_finish(struct session *session, const struct rpc_method *method,
                              struct synod_task *task);
/* Makes one call and waits; the answer is session_response until the next call. On failure the
 * message is printed and the exit code returned. */
enum exit_code session_call(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request);
/* The same without the message; the status is in session->rpc.status. */
enum exit_code session_try(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request);
/* Prints that message, unless `code` is EXIT_CODE_OK. */
void session_explain(const struct session *session, const struct rpc_method *method,
                     enum exit_code code);
/* The method's response message, NULL after a failure. */
const void *session_response(const struct session *session);
/* The same, but the caller takes ownership, so it survives further calls. */
void *session_take_response(struct session *session);
enum exit_code session_exit_code(const struct grpc_status *status);
void session_print_error(const struct session *session, const struct grpc_status *status);

static inline struct bytes bytes_synod(struct synod_bytes bytes)
{
    return bytes_of(bytes.data, bytes.size);
}

/* As a field of a message, which borrows it. */
static inline ProtobufCBinaryData pb_bytes(struct bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size, (uint8_t *)(uintptr_t)bytes.data};
}

static inline ProtobufCBinaryData pb_text(const char *text)
{
    return pb_bytes(bytes_text(text));
}

/* The parts that many answers share. NULL messages are left out. */
void json_header(struct json *json, const Etcdserverpb__ResponseHeader *header);
struct json json_answer(const Etcdserverpb__ResponseHeader *header); /* json_begin, and this */
void json_key_value(struct json *json, const char *key, const Mvccpb__KeyValue *pair,
                    bool with_value);
void json_key_values(struct json *json, const char *key, Mvccpb__KeyValue *const *pairs,
                     size_t count, bool with_values);

/* --- Several members at once -------------------------------------------------------------------*/

/* A call to one of several listed endpoints. A silent one costs the timeout, never the other
 * answers. */
struct target {
    const struct grpc_endpoint *endpoint; /* borrowed */
    struct grpc_connection connection;
    struct rpc rpc;
};

/* For a command that addresses each member: resolves the listed names now, and puts one endpoint
 * for each of their addresses into session->endpoints. Earlier pointers into that become invalid.
 */
void session_resolve(struct session *session);
/* Opens a roster of the session's endpoints. */
void session_roster_open(struct session *session, struct roster *ret_roster);
/* The same after a login, and with the member list. The result is that of the list, as for
 * session_try. Close the roster in any case. */
enum exit_code session_roster(struct session *session, struct roster *ret_roster);
/* Calls a method that takes an empty request at all endpoints, and waits until each has answered or
 * failed. Returns one target for each. */
struct target *targets_ask(struct session *session, const struct rpc_method *method,
                           const struct grpc_endpoint *endpoints, size_t count);
/* The same with any request and timeout, and without logging in. */
struct target *targets_call(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request, uint64_t timeout_ms,
                            const struct grpc_endpoint *endpoints, size_t count);
/* Is it an address that accepted no connection, while another address of its name answered? That
 * must not change an exit code. */
bool target_is_spare(const struct target *targets, size_t count, size_t index);
void targets_free(struct session *session, struct target *targets, size_t count);

#endif
