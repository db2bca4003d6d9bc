/* Changes znodes for the dashboard. A request opens a session, writes, and closes it, as a
 * ZooKeeper client would. So watches, quotas and ACLs work as usual. If the call is cancelled
 * in between, the session expires.
 *
 * No operation in the log can compare a czxid. A request with one is therefore *guarded*: the
 * member compares it locally, and the write takes effect only if the tree has not changed since. A
 * new session's ID contains the next zxid, so one batch opens a session and writes under the ID
 * that it gets in that case. Otherwise the write is refused, and the member tries again. */
#include "front/synod/browser.h"
#include "service/znode/local/znodes.h"

#include <openssl/rand.h>

#define SESSION_TIMEOUT_MS 10000U
#define DELETIONS_MAX 256U
/* A guarded request gives up after this time, or after it has put this much data into the log. */
#define GUARD_NS (3 * SECOND)
#define GUARD_BYTES ((uint64_t)16 * 1024 * 1024)

#define VERB(name) SYNOD__V1__WRITE_ZNODE_REQUEST__VERB__##name

/* The commands of a guarded batch: open a session, resume it under the predicted ID, write, and
 * close. Opening gives a session connection epoch 1, and each resumption increments that.
 *
 * The write and the close run even if the resumption is refused, but they require epoch 2, reached
 * through this member. The resumption succeeds only with the session's password. Another client's
 * session could have that epoch only by an earlier resumption at this member, which may_collide
 * rules out.
 */
enum guard_step {
    STEP_OPEN,
    STEP_RESUME,
    STEP_WRITE,
    STEP_CLOSE,
    STEPS
};

struct znode_edit {
    struct call *call;
    struct request steps[STEPS]; /* STEP_OPEN uses the call's request instead */
    uint64_t give_up_ns;
    uint64_t bytes_logged;
    uint64_t resumes_ahead; /* at the previous attempt, so all of those have been decided */
    bool unchanged;         /* the session got the predicted ID */
    Synod__V1__WriteZnodeRequest__Verb verb;
    int32_t version;
    uint64_t czxid;
    bool recursive;
    struct bytes path;
    struct bytes data;
    struct znode_session session;
    enum znode_error error;
    bool more;
    uint8_t bytes[];
};

struct failure failure_of_znode(enum znode_error error)
{
    switch (error) {
    case ZNODE_NO_NODE:
        return (struct failure){GRPC_NOT_FOUND, "synod: the znode or its parent does not exist"};
    case ZNODE_NO_AUTH:
        return (struct failure){GRPC_PERMISSION_DENIED,
                                "synod: the znode's ACL denies this: log in as root with "
                                "authentication enabled, or use a ZooKeeper client"};
    case ZNODE_BAD_VERSION:
        return (struct failure){GRPC_ABORTED,
                                "synod: the znode has another version: read it again and retry"};
    case ZNODE_NODE_EXISTS:
        return (struct failure){GRPC_ALREADY_EXISTS, "synod: the znode already exists"};
    case ZNODE_NOT_EMPTY:
        return (struct failure){GRPC_FAILED_PRECONDITION,
                                "synod: the znode has children: read it again and retry"};
    case ZNODE_NO_CHILDREN_FOR_EPHEMERALS:
        return (struct failure){GRPC_FAILED_PRECONDITION,
                                "synod: an ephemeral znode cannot have children"};
    case ZNODE_INVALID_ACL:
        return (struct failure){GRPC_FAILED_PRECONDITION,
                                "synod: the parent's ACL cannot be copied: use a ZooKeeper client"};
    case ZNODE_QUOTA_EXCEEDED:
        return (struct failure){GRPC_RESOURCE_EXHAUSTED,
                                "synod: a ZooKeeper quota would be exceeded: raise it, or delete "
                                "other znodes"};
    default:
        return (struct failure){
            GRPC_INVALID_ARGUMENT,
            "synod: ZooKeeper does not allow this path, or the znode is reserved"};
    }
}

static struct znode_op creation(struct front *front, struct znode_op op)
{
    const struct machine *machine = front_machine(front);
    struct znode_acl *acl = arena_alloc(&front->arena, ZNODE_ACL_MAX * sizeof *acl);
    struct znode parent;
    if (!znode_get(machine, znode_parent(op.path), &parent))
        return (struct znode_op){.verb = ZNODE_FAIL, .path = op.path, .error = ZNODE_NO_NODE};
    struct reader list = znode_acl_list(machine, parent.acl);
    while (op.acl_count < ZNODE_ACL_MAX && znode_acl_next(&list, &acl[op.acl_count]))
        op.acl_count++;
    op.verb = ZNODE_CREATE;
    op.acl = acl;
    return op;
}

/* The deepest nodes first. The version is checked with every part, before anything is deleted. */
static uint32_t deletions(struct front *front, struct znode_edit *edit, struct znode_op *ret_ops)
{
    struct bytes paths[DELETIONS_MAX];
    uint32_t count =
        znode_leaves(front_machine(front), edit->path, &front->arena, paths, DELETIONS_MAX);
    ret_ops[0] =
        (struct znode_op){.verb = ZNODE_CHECK, .path = edit->path, .version = edit->version};
    for (uint32_t i = 0; i < count; i++)
        ret_ops[i + 1] =
            (struct znode_op){.verb = ZNODE_DELETE, .path = paths[i], .version = ZNODE_ANY_VERSION};
    edit->more = count > 0 && !bytes_equal(paths[count - 1], edit->path);
    return count + 1;
}

/* The command borrows from the state and from the front's arena. */
static struct command write_command(struct call *call)
{
    struct front *front = call->front;
    struct znode_edit *edit = call->state;
    struct znode_op *ops = arena_alloc(&front->arena, (DELETIONS_MAX + 1) * sizeof *ops);
    uint32_t count = 1;
    ops[0] = (struct znode_op){
        .verb = ZNODE_SET_DATA, .path = edit->path, .data = edit->data, .version = edit->version};
    struct znode node;
    if (edit->czxid != 0 && znode_get(front_machine(front), edit->path, &node) &&
        node.stat.czxid != edit->czxid)
        ops[0] =
            (struct znode_op){.verb = ZNODE_FAIL, .path = edit->path, .error = ZNODE_BAD_VERSION};
    else if (edit->verb == VERB(CREATE))
        ops[0] = creation(front, ops[0]);
    else if (edit->verb == VERB(DELETE) && edit->recursive)
        count = deletions(front, edit, ops);
    else if (edit->verb == VERB(DELETE))
        ops[0] =
            (struct znode_op){.verb = ZNODE_DELETE, .path = edit->path, .version = edit->version};
    return (struct command){
        .kind = COMMAND_ZNODE_WRITE,
        .payload = ZNODE_PAYLOAD(.session = edit->session, .ids = browser_znode_ids(call),
                                 .hard_quotas = front->config.editing.hard_quotas, .ops = ops,
                                 .ops_count = count)};
}

static void reply_outcome(struct call *call)
{
    const struct znode_edit *edit = call->state;
    Synod__V1__WriteZnodeResponse reply = SYNOD__V1__WRITE_ZNODE_RESPONSE__INIT;
    reply.more = edit->more;
    if (edit->error != ZNODE_OK)
        call_fail(call, failure_of_znode(edit->error));
    else
        call_reply(call, &reply.base);
}

static void note_outcome(struct znode_edit *edit, const struct result *result)
{
    edit->error = ZNODE_RESULT(result)->error;
    if (edit->error == ZNODE_NO_NODE && ZNODE_RESULT(result)->failed > 0) {
        edit->error = ZNODE_OK; /* a client has deleted a descendant meanwhile */
        edit->more = true;
    }
}

static void close_session(struct call *call, const struct znode_session *session,
                          request_done_fn done)
{
    const struct command close = {.kind = COMMAND_ZNODE_CLOSE,
                                  .payload = ZNODE_PAYLOAD(.session = *session)};
    call_ask(call, done);
    call->request.sender = (struct sender){0}; /* it must be applied even if the call ends now */
    replica_submit(call->front->replica, &call->request, &close);
}

/* --- Without a czxid -------------------------------------------------------------------------- */

/* The write has been decided, whatever became of its session. */
static void on_closed(struct request *request, enum status status, const struct result *result)
{
    (void)status;
    (void)result;
    reply_outcome(container_of(request, struct call, request));
}

static void on_written(struct call *call, const struct result *result)
{
    struct znode_edit *edit = call->state;
    note_outcome(edit, result);
    close_session(call, &edit->session, on_closed);
}

static void on_opened(struct call *call, const struct result *result)
{
    struct znode_edit *edit = call->state;
    edit->session.id = ZNODE_RESULT(result)->session;
    edit->session.epoch = ZNODE_RESULT(result)->epoch;
    const struct command command = write_command(call);
    call_submit(call, &command, on_written);
}

/* --- With a czxid ----------------------------------------------------------------------------- */

static void on_ignored(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    (void)status;
    (void)result;
}

static void on_guarded_written(struct request *request, enum status status,
                               const struct result *result)
{
    struct znode_edit *edit = container_of(request - STEP_WRITE, struct znode_edit, steps);
    if (!edit->unchanged)
        return;
    if (status != STATUS_OK) {
        call_fail(edit->call, call_failure(edit->call, status, REFUSAL_NONE));
    } else if (call_passes(edit->call, result->refusal)) {
        note_outcome(edit, result);
        reply_outcome(edit->call);
    }
}

static void on_abandoned(struct request *request, enum status status, const struct result *result)
{
    (void)status;
    (void)result;
    call_wake(container_of(request, struct call, request));
}

static void on_guarded_opened(struct call *call, const struct result *result)
{
    struct znode_edit *edit = call->state;
    const struct znode_session opened = {.id = ZNODE_RESULT(result)->session,
                                         .epoch = ZNODE_RESULT(result)->epoch};
    edit->unchanged = opened.id == edit->session.id;
    if (!edit->unchanged)
        close_session(call, &opened, on_abandoned);
}

/* Could another client's session have the predicted ID and a connection to this member? It may have
 * been imported, or be unknown here because this member lags. */
static bool may_collide(const struct call *call)
{
    const struct znode_edit *edit = call->state;
    struct znode_session known;
    return znode_resumes_ahead(call->front->replica) != edit->resumes_ahead ||
           znode_session(front_machine(call->front), edit->session.id, &known);
}

static void submit_guarded(struct call *call)
{
    struct znode_edit *edit = call->state;
    struct request *requests[STEPS];
    struct znode_session fresh = edit->session;
    fresh.id = fresh.epoch = 0;
    edit->session.id = znode_session_predict(front_machine(call->front));
    edit->session.epoch = 2;
    const struct command commands[STEPS] = {
        [STEP_OPEN] = {.kind = COMMAND_ZNODE_CONNECT, .payload = ZNODE_PAYLOAD(.session = fresh)},
        [STEP_RESUME] = {.kind = COMMAND_ZNODE_CONNECT,
                         .payload = ZNODE_PAYLOAD(.session = edit->session)},
        [STEP_WRITE] = write_command(call),
        [STEP_CLOSE] = {.kind = COMMAND_ZNODE_CLOSE,
                        .payload = ZNODE_PAYLOAD(.session = edit->session)}};
    const struct znode_command *write = ZNODE_COMMAND(&commands[STEP_WRITE]);
    if (write->ops[0].verb == ZNODE_FAIL) {
        call_fail(call, failure_of_znode(write->ops[0].error));
        return;
    }
    /* If it may collide, only open a session. That attempt fails, but the next one sees the effects
     * of everything that this member submitted before. */
    bool open_only = may_collide(call);
    edit->resumes_ahead = znode_resumes_ahead(call->front->replica);
    if (open_only)
        edit->session.id = 0;
    for (uint32_t i = 0; !open_only && i < write->ops_count; i++)
        edit->bytes_logged += write->ops[i].path.size + write->ops[i].data.size;
    call->written = true;
    requests[STEP_OPEN] = call_when_applied(call, on_guarded_opened);
    /* Edits rely on the order of all that this member submits, so they bypass the queues. */
    requests[STEP_OPEN]->sender = (struct sender){0};
    for (size_t step = STEP_RESUME; step < STEPS; step++) {
        requests[step] = &edit->steps[step];
        request_init(requests[step], step == STEP_WRITE ? on_guarded_written : on_ignored);
        requests[step]->who = access_who(call);
    }
    replica_submit_together(call->front->replica, requests, commands, open_only ? 1 : STEPS);
}

static void cancel_steps(struct call *call)
{
    struct znode_edit *edit = call->state;
    for (size_t step = 0; edit != NULL && step < STEPS; step++) {
        if (edit->steps[step].done != NULL)
            replica_cancel(&edit->steps[step]);
    }
}

/* Runs at the end of a loop iteration, when the local state is as recent as it gets. */
static void retry_guarded(struct call *call)
{
    const struct znode_edit *edit = call->state;
    cancel_steps(call);
    if (replica_now(call->front->replica) >= edit->give_up_ns || edit->bytes_logged >= GUARD_BYTES)
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                       "synod: nothing was written, because the tree changes too fast to rule out "
                       "that the znode was recreated: retry, or use a ZooKeeper client");
    else if (call_require_store(call))
        submit_guarded(call);
}

/* --- The method ------------------------------------------------------------------------------- */

static bool request_valid(struct call *call, const Synod__V1__WriteZnodeRequest *request)
{
    struct bytes path = message_bytes(request->path);
    uint64_t size_max = call->front->config.editing.znode_bytes_max;
    /* Leaves space for the headers of the response that returns the data to a client. */
    uint64_t size = request->data.len + sizeof(struct znode_stat) + 32;
    if (znode_zxid(front_machine(call->front)) == 0)
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: this cluster does not serve ZooKeeper's protocol: see "
                       "--listen-zookeeper-urls");
    else if (!znode_path_valid(path) || (request->verb == VERB(DELETE) && znode_permanent(path)))
        call_fail(call, failure_of_znode(ZNODE_BAD_ARGUMENTS));
    return !call->finished &&
           call_require(call, (unsigned)request->verb <= VERB(DELETE),
                        "synod: the verb must be SET, CREATE or DELETE") &&
           call_require(call,
                        request->data.len <= ZNODE_DATA_MAX && (size_max == 0 || size <= size_max),
                        "synod: the data is larger than --zookeeper-max-packet-bytes");
}

static void call_write_znode(struct call *call, const void *message)
{
    const Synod__V1__WriteZnodeRequest *request = message;
    if (!request_valid(call, request))
        return;
    struct znode_edit *edit =
        call_state(call, sizeof *edit + request->path.len + request->data.len);
    edit->call = call;
    edit->give_up_ns = replica_now(call->front->replica) + GUARD_NS;
    edit->verb = request->verb;
    edit->version = request->version;
    edit->recursive = request->recursive;
    edit->czxid = request->czxid;
    edit->path = bytes_copy(edit->bytes, message_bytes(request->path));
    edit->data = bytes_copy(edit->bytes + edit->path.size, message_bytes(request->data));
    edit->session.timeout_ms = SESSION_TIMEOUT_MS;
    if (RAND_bytes(edit->session.password, ZNODE_PASSWORD_SIZE) != 1)
        panic("cannot get random bytes for the session password");
    const struct command write = write_command(call);
    const struct command join = {.kind = COMMAND_ZNODE_CONNECT,
                                 .payload = ZNODE_PAYLOAD(.session = edit->session)};
    call->meter.exempt = request->verb == SYNOD__V1__WRITE_ZNODE_REQUEST__VERB__DELETE;
    /* A request that is going to be refused opens no session. */
    if (!call_may_submit(call, &write) || !call_passes(call, access_command(call, &write)))
        return;
    if (edit->czxid != 0)
        submit_guarded(call);
    else
        replica_submit(call->front->replica, call_when_applied(call, on_opened), &join);
}

const struct method znode_editor_methods[] = {
    {"WriteZnode", "/synod/v1/browser/write-znode", ACCESS_USER, .fresh = true,
     .request = call_write_znode, .woken = retry_guarded, .over = cancel_steps},
    {0},
};
