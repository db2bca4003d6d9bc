/* Callers' requests that change the agent: registrations, maintenance, reloading and leaving.
 *
 * Invariant: the registry changes only after a member has accepted the request with the caller's
 * token, and the caller gets status 200 only after the registry is on disk. */
#include "agent/internal.h"

enum action {
    CHANGE_REGISTER,
    CHANGE_DEREGISTER,
    CHANGE_RELOAD,
    CHANGE_LEAVE,
};

static const struct change_route {
    const char *path; /* if it ends with a slash, an ID follows */
    enum action action;
    enum entry_kind kind;
} routes[] = {
    {"/v1/agent/service/register", CHANGE_REGISTER, ENTRY_SERVICE},
    {"/v1/agent/check/register", CHANGE_REGISTER, ENTRY_CHECK},
    {"/v1/agent/service/deregister/", CHANGE_DEREGISTER, ENTRY_SERVICE},
    {"/v1/agent/check/deregister/", CHANGE_DEREGISTER, ENTRY_CHECK},
    {"/v1/agent/service/maintenance/", CHANGE_REGISTER, ENTRY_MAINTENANCE},
    {"/v1/agent/maintenance", CHANGE_REGISTER, ENTRY_MAINTENANCE},
    {"/v1/agent/reload", .action = CHANGE_RELOAD},
    {"/v1/agent/leave", .action = CHANGE_LEAVE},
};

struct change {
    struct agent *agent;
    struct list item;
    struct call *call;             /* NULL: the caller has gone */
    struct agent_request *request; /* NULL once it has started */
    enum action action;
    enum entry_kind kind;
    char id[CONSUL_CHECK_ID_MAX + 1];
    struct list batch;
    bool replaces_checks;
};

static void change_free(struct change *change)
{
    if (change->call != NULL)
        ((struct relay *)change->call->state)->change = NULL;
    list_remove(&change->item);
    agent_request_free(change->request);
    entries_free(change->agent, &change->batch);
    mem_free(change->agent->mem, change, sizeof *change);
}

void change_detach(struct change *change)
{
    change->call = NULL;
    if (change->request != NULL)
        change_free(change);
}

static void finish(struct change *change, const struct answer *answer)
{
    struct call *call = change->call;
    sync_resume(change->agent);
    change_free(change);
    if (call != NULL)
        caller_respond(call, answer);
}

/* `problem` is NULL on success. */
static void conclude(void *change, const char *problem)
{
    finish(change,
           &(struct answer){.status = problem != NULL ? 500 : 200, .body = optional_text(problem)});
}

/* --- After the member's response -------------------------------------------------------------- */

static void apply_registration(struct change *change)
{
    struct agent *agent = change->agent;
    list_each (at, &agent->entries) {
        struct entry *check = entry_of(at);
        if (change->replaces_checks && (check->registered || !check->from_file) &&
            entry_has_check(entry_of(change->batch.next), check) &&
            entries_find(&change->batch, check->kind, check->id) == NULL)
            registry_forget(agent, check);
    }
    registry_merge(agent, &change->batch, true);
}

/* Status 409: the catalog lacks the ID, so the member could not check the permission for it. */
static bool apply_deregistration(struct change *change, const struct answer *answer,
                                 struct text *error)
{
    struct agent *agent = change->agent;
    struct entry *entry = entries_find(&agent->entries, change->kind, bytes_text(change->id));
    struct bytes token = answer->message->token;
    if (entry != NULL && answer->status == 409 && !bytes_equal(entry_token(agent, entry), token) &&
        !bytes_equal(optional_text(agent->config.token), token))
        return text_fail(error, "The agent has not registered this ID in the catalog yet. Try "
                                "again, or use the agent's token.");
    registry_forget(agent, entry);
    return true;
}

static void on_answer(void *owner, const struct answer *answer)
{
    struct change *change = owner;
    struct agent *agent = change->agent;
    char storage[1024];
    struct text error = text_of(storage, sizeof storage);
    bool applied = true;
    if (answer->status != 200 && (answer->status != 409 || change->action != CHANGE_DEREGISTER)) {
        finish(change, answer);
        return;
    }
    switch (change->action) {
    case CHANGE_REGISTER:
        apply_registration(change);
        break;
    case CHANGE_DEREGISTER:
        applied = apply_deregistration(change, answer, &error);
        break;
    case CHANGE_RELOAD:
        applied = registry_reload(agent, &error);
        break;
    case CHANGE_LEAVE:
        agent->liveness.fence_ms = 0;
        agent_stop(agent);
        break;
    }
    if (applied && agent->unsaved)
        agent_data_save(agent, conclude, change);
    else
        conclude(change, applied ? NULL : storage);
}

/* --- Before the request ----------------------------------------------------------------------- */

/* Returns the body of the entry, or NULL if the request ends the maintenance. */
static json_t *decode_maintenance(struct change *change, struct decoder *d, struct bytes query)
{
    struct bytes service_id = arena_copy(d->arena, bytes_text(change->id));
    struct bytes id =
        decode_joined(d, service_id.size > 0 ? CONSUL_SERVICE_MAINTENANCE : CONSUL_NODE_MAINTENANCE,
                      service_id, "");
    struct bytes rest = query;
    struct bytes value;
    bool enable;
    (void)bytes_to_string(id, change->id, sizeof change->id);
    if (!http_query_value(d->arena, &rest, "enable", &value) ||
        !consul_parse_bool(value, &enable) || !enable) {
        change->action = CHANGE_DEREGISTER; /* the member refuses an invalid value */
        return NULL;
    }
    json_t *body = json_object();
    body_set(body, "ID", id);
    body_set(body, "ServiceID", service_id);
    if (http_query_value(d->arena, &query, "reason", &value))
        body_set(body, "Reason", value);
    return body;
}

/* The default token is not saved, so that the operator can replace it. */
static bool decode_change(struct change *change, struct decoder *d, const struct message *message)
{
    struct agent *agent = change->agent;
    json_t *body = change->kind == ENTRY_MAINTENANCE ? decode_maintenance(change, d, message->query)
                                                     : json_incref(decode_root(d, JSON_OBJECT));
    if (change->action != CHANGE_REGISTER)
        return true;
    json_t *record = json_pack("{so?}", entry_kind_names[change->kind], body);
    if (!bytes_equal(message->token, optional_text(agent->config.default_token)))
        body_set(record, "Token", message->token);
    bool valid = entries_decode(agent, d, record, &change->batch);
    json_decref(record);
    change->replaces_checks = consul_replaces_checks(d->arena, message->query);
    list_each (at, &change->batch) {
        if (entry_is_script(entry_of(at)))
            return decode_refuse(
                d, ERROR_500,
                "Scripts are disabled on this agent from remote calls. Put the check in a file in "
                "--config-dir, and use --enable-local-script-checks.");
    }
    const char *refusal = valid ? registry_refusal(agent, &change->batch) : NULL;
    return refusal == NULL ? valid : decode_refuse(d, ERROR_413, refusal);
}

/* A change is decoded only now, because a parsed body is much larger than its text. */
void changes_start_next(struct agent *agent)
{
    struct change *change = container_of(agent->changes.next, struct change, item);
    struct agent_request *request = change->request;
    const struct message *message = agent_request_message(request);
    struct arena arena;
    struct decoder d = {.arena = &arena, .body = message->body};
    arena_init(&arena, agent->mem);
    list_remove(&change->item);
    if (change->action != CHANGE_REGISTER || decode_change(change, &d, message)) {
        change->request = NULL;
        agent_request_start(request);
    } else {
        finish(change,
               &(struct answer){.status = consul_status_of(d.code), .body = bytes_text(d.error)});
    }
    decoder_release(&d);
    arena_release(&arena);
}

bool change_accept(struct agent *agent, struct call *call, struct bytes path,
                   const struct message *message)
{
    for (size_t i = 0; i < COUNT_OF(routes) && bytes_is(message->method, "PUT"); i++) {
        struct bytes own = bytes_text(routes[i].path);
        if (!(own.data[own.size - 1] == '/' ? bytes_begin(path, own) : bytes_equal(path, own)))
            continue;
        struct change *change = mem_zero(agent->mem, sizeof *change);
        change->agent = agent;
        change->call = call;
        change->action = routes[i].action;
        change->kind = routes[i].kind;
        change->request = agent_request_new(agent, message, on_answer, change);
        if (!bytes_to_string(bytes_from(path, own.size), change->id, sizeof change->id))
            change->id[0] = '\0';
        list_init(&change->batch);
        list_push(&agent->changes, &change->item);
        ((struct relay *)call->state)->change = change;
        sync_wake(agent);
        return true;
    }
    return false;
}
