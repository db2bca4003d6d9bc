/* Callers' requests that change the agent: registrations, maintenance, reloading and leaving.
 *
 * Invariant: the registry changes only after a member has accepted the request with the caller's
 * token, or during an outage as outage.c allows. The caller gets status 200 only after the registry
 * is on disk. */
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
    if (!list_empty(&change->item)) /* it is not the step in progress */
        change_free(change);
}

static void respond(struct change *change, const struct answer *answer)
{
    struct call *call = change->call;
    change_free(change);
    if (call != NULL)
        caller_respond(call, answer);
}

static void finish(struct change *change, const struct answer *answer)
{
    sync_resume(change->agent);
    respond(change, answer);
}

/* `problem` is NULL on success. */
static struct answer answer_of(const char *problem)
{
    return (struct answer){.status = problem != NULL ? 500 : 200, .body = optional_text(problem)};
}

static void conclude(void *owner, const char *problem)
{
    struct change *change = owner;
    const struct answer answer = answer_of(problem);
    if (problem != NULL || change->action != CHANGE_RELOAD || change->call == NULL) {
        finish(change, &answer);
        return;
    }
    list_push(&change->agent->sync.reloads, &change->item);
    sync_resume(change->agent);
}

void changes_end_reloads(struct agent *agent, const char *problem)
{
    const struct answer answer = answer_of(problem);
    while (!list_empty(&agent->sync.reloads))
        respond(container_of(agent->sync.reloads.next, struct change, item), &answer);
}

/* `problem` is NULL if the change has been applied. */
static void save_and_conclude(struct change *change, const char *problem)
{
    if (problem == NULL && change->agent->unsaved)
        agent_data_save(change->agent, conclude, change);
    else
        conclude(change, problem);
}

/* --- After the member's response -------------------------------------------------------------- */

static void apply_registration(struct change *change, bool registered)
{
    struct agent *agent = change->agent;
    list_each (at, &agent->entries) {
        struct entry *check = entry_of(at);
        if (change->replaces_checks && (check->registered || !check->from_file) &&
            entry_has_check(entry_of(change->batch.next), check) &&
            entries_find(&change->batch, check->kind, check->id) == NULL)
            registry_forget(agent, check);
    }
    registry_merge(agent, &change->batch, registered);
}

/* Status 409: the catalog lacks the ID, so the member could not check the permission for it. */
static bool apply_deregistration(struct change *change, const struct answer *answer,
                                 struct text *error)
{
    struct agent *agent = change->agent;
    struct entry *entry = entries_find(&agent->entries, change->kind, bytes_text(change->id));
    struct bytes token = answer->message->token;
    if (entry != NULL && answer->status == 409 && !bytes_equal(entry_token(agent, entry), token) &&
        !bytes_equal(agent_token(agent), token))
        return text_fail(error, "The agent has not registered this ID in the catalog yet. Try "
                                "again, or use the agent's token.");
    registry_forget(agent, entry);
    return true;
}

/* The member's checks that depend on the node's contents, or on parts that only it decodes. */
static struct answer refusal_without_member(struct change *change, struct arena *arena,
                                            struct bytes query)
{
    struct agent *agent = change->agent;
    struct bytes id = bytes_text(change->id);
    struct bytes value;
    bool enable;
    if (change->kind == ENTRY_MAINTENANCE &&
        !(http_query_value(arena, &query, "enable", &value) && consul_parse_bool(value, &enable)))
        return (struct answer){400, .body = bytes_text("Missing or invalid value for enable")};
    if (change->action == CHANGE_DEREGISTER &&
        (id.size == 0 || (change->kind == ENTRY_CHECK && consul_is_liveness(id))))
        return (struct answer){400, .body = bytes_text("The ID is missing or reserved")};
    if (change->action != CHANGE_REGISTER || change->kind == ENTRY_SERVICE)
        return (struct answer){0};
    const struct entry *check = entry_of(change->batch.next);
    const struct entry *service = entries_find(&agent->entries, ENTRY_SERVICE, check->service_id);
    if (check->service_id.size > 0 && (service == NULL || service->removed))
        return (struct answer){change->kind == ENTRY_MAINTENANCE ? 404 : 500,
                               .body = bytes_text("No service is registered with this ID")};
    size_t count = 1; /* serfHealth */
    list_each (at, &agent->entries) {
        const struct entry *other = entry_of(at);
        count += other->kind != ENTRY_SERVICE && other->service_id.size == 0 &&
                 !bytes_equal(other->id, check->id);
    }
    if (service == NULL && count >= CONSUL_NODE_CHECKS_MAX)
        return (struct answer){400, .body = bytes_text("A node may have 64 checks of its own.")};
    return (struct answer){0};
}

/* The next comparison delivers the change. */
static void apply_without_member(struct change *change, struct bytes query)
{
    struct agent *agent = change->agent;
    char storage[1024];
    struct text error = text_of(storage, sizeof storage);
    struct arena arena;
    if (change->action == CHANGE_RELOAD) {
        save_and_conclude(change, registry_reload(agent, &error) ? NULL : storage);
        return;
    }
    arena_init(&arena, agent->mem);
    const struct answer refusal = refusal_without_member(change, &arena, query);
    if (refusal.status != 0) {
        finish(change, &refusal);
    } else if (change->action == CHANGE_DEREGISTER) {
        outage_begin_change(agent);
        registry_forget(agent, entries_find(&agent->entries, change->kind, bytes_text(change->id)));
        save_and_conclude(change, NULL);
    } else {
        struct bytes id = arena_copy(&arena, entry_of(change->batch.next)->id);
        outage_begin_change(agent);
        apply_registration(change, false);
        entries_find(&agent->entries, change->kind, id)->redefined = change->kind == ENTRY_SERVICE;
        agent->unsaved = true;
        save_and_conclude(change, NULL);
    }
    arena_release(&arena);
}

static void on_answer(void *owner, const struct answer *answer)
{
    struct change *change = owner;
    struct agent *agent = change->agent;
    char storage[1024];
    struct text error = text_of(storage, sizeof storage);
    bool applied = true;
    if (answer_shows_outage(answer) && outage_may_act(agent) && change->action != CHANGE_LEAVE) {
        apply_without_member(change, answer->message->query);
        return;
    }
    if (answer->status != 200 && (answer->status != 409 || change->action != CHANGE_DEREGISTER)) {
        finish(change, answer);
        return;
    }
    switch (change->action) {
    case CHANGE_REGISTER:
        apply_registration(change, true);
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
    save_and_conclude(change, applied ? NULL : storage);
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
        if (outage_acts_alone(agent) && change->action != CHANGE_LEAVE) {
            apply_without_member(change, message->query);
            agent_request_free(request);
        } else {
            agent_request_start(request);
        }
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
        struct bytes id;
        if (!route_matches(routes[i].path, path, &id))
            continue;
        struct change *change = mem_zero(agent->mem, sizeof *change);
        change->agent = agent;
        change->call = call;
        change->action = routes[i].action;
        change->kind = routes[i].kind;
        change->request = agent_request_new(agent, message, on_answer, change);
        if (!bytes_to_string(id, change->id, sizeof change->id))
            change->id[0] = '\0';
        list_init(&change->batch);
        list_push(&agent->changes, &change->item);
        ((struct relay *)call->state)->change = change;
        sync_wake(agent);
        return true;
    }
    return false;
}
