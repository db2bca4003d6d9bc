/* Anti-entropy: makes the node in the catalog match the registry, and reports checks' results.
 *
 * A step is one request, or the reports of several checks.
 *
 * Invariant: one step runs at a time, and only a step adds or frees entries. A caller's change is a
 * step too, so a repair never undoes it. A write that takes effect after its step has timed out
 * moves the node's index, which starts another comparison. */
#include "agent/internal.h"

#include "front/consul/encode.h"

#include <stdlib.h>

#define COMPARE_MS 30000U
#define RETRY_MS 5000U
#define WARNING_MS 10000U
#define TICK_MS 500U
#define REPORTS_MAX 32U /* in one step; each takes a connection */

void sync_wake(struct agent *agent)
{
    if (!agent->sync.busy && !heap_contains(&agent->sync.timer.item))
        timer_set(agent->probes.timers, &agent->sync.timer, 0);
}

void sync_resume(struct agent *agent)
{
    agent->sync.busy = false;
    agent->sync.entry = NULL;
    sync_wake(agent);
}

static void put(struct agent *agent, struct message message, answer_fn *done)
{
    const struct entry *entry = agent->sync.entry;
    message.method = bytes_text("PUT");
    message.token = entry != NULL ? entry_token(agent, entry) : agent_token(agent);
    message.for_node = true;
    agent_request_start(agent_request_new(agent, &message, done, agent));
}

/* After a failure, the entry waits for the next comparison. It may be NULL. */
static bool accepted(struct agent *agent, struct entry *entry, const struct answer *answer)
{
    struct sync *sync = &agent->sync;
    if (entry != NULL && (entry->removed || !entry->registered) && !entry->postponed)
        entry->refused = answer->status != 200;
    if (answer->status == 200)
        return true;
    if (entry != NULL)
        entry->postponed = true;
    sync->compare_ms = min_u64(sync->compare_ms, agent_now() + RETRY_MS);
    if (answer->reply != NULL && agent_now() >= sync->warning_ms) {
        char storage[1024];
        struct text reason = text_of(storage, sizeof storage);
        struct bytes subject = entry != NULL ? entry->id : answer->message->query;
        text_bytes(&reason, subject.size > 0 ? subject : bytes_text("reading the node"));
        text_print(&reason, ": status %u: ", answer->status);
        text_bytes(&reason, answer->body);
        agent_log(agent, LOG_WARN, "cannot update the catalog; trying again later", "reason", "%s",
                  storage);
        sync->warning_ms = agent_now() + WARNING_MS;
    }
    return false;
}

/* Ends the step. */
static bool succeeded(struct agent *agent, const struct answer *answer)
{
    struct entry *entry = agent->sync.entry;
    sync_resume(agent);
    return accepted(agent, entry, answer);
}

/* --- Comparing -------------------------------------------------------------------------------- */

/* DeregisterCriticalServiceAfter. Applications cannot report while the agent is fenced, so that
 * time does not count. */
static void reap_if_due(struct agent *agent, const struct entry *check)
{
    uint64_t limit = check->definition.deregister_ms;
    if (limit == 0 || check->removed ||
        agent_now() < max_u64(check->index_ms, agent->liveness.serving_ms) + limit)
        return;
    struct entry *service = entries_find(&agent->entries, ENTRY_SERVICE, check->service_id);
    if (service == NULL)
        return;
    agent_log(agent, LOG_INFO, "deregistering a service that has been critical for too long",
              "service", "%s", (const char *)service->id.data);
    registry_remove(agent, service);
}

/* The catalog has the status of a TTL check, and of any check after the agent's restart. But after
 * a restore, what the agent has last seen is newer. */
static void compare_status(struct agent *agent, struct entry *check, const json_t *stored,
                           bool restored)
{
    enum consul_health status =
        (enum consul_health)min_u64(number_field(stored, "Status"), CONSUL_CRITICAL);
    if (check->measured || check->outdated || (restored && check->observed)) {
        check->status = entry_status(check);
        check->unreported |= status != check->status || (restored && check->measured);
    } else if (!check->observed || status != check->status) {
        check->status = status;
        entry_restart_ttl(check);
    }
    ttl_report_compare(check, status);
    check->observed = true;
    if (check->index != number_field(stored, "Index"))
        check->index_ms = agent_now();
    check->index = number_field(stored, "Index");
    if (status == CONSUL_CRITICAL && check->status == CONSUL_CRITICAL)
        reap_if_due(agent, check);
}

static json_t *strays_of(const struct agent *agent, enum entry_kind kind)
{
    return json_object_get(agent->sync.strays, kind == ENTRY_SERVICE ? "Services" : "Checks");
}

static void fail_reloads_for_token(struct agent *agent)
{
    const char *reason = agent->sync.token_refusal;
    char problem[512];
    snprintf(problem, sizeof problem,
             "The agent has read the files, but the members refuse its token: %s",
             reason[0] != '\0' ? reason : "see the agent's log");
    changes_end_reloads(agent, problem);
}

static void on_contents(void *owner, const struct answer *answer)
{
    struct agent *agent = owner;
    struct sync *sync = &agent->sync;
    if (answer->status == 403) {
        struct text reason = text_of(sync->token_refusal, sizeof sync->token_refusal);
        text_bytes(&reason, answer->body);
        fail_reloads_for_token(agent);
    }
    if (!succeeded(agent, answer))
        return;
    sync->compared = true;
    json_decref(sync->strays);
    sync->strays = json_loadb((const char *)answer->body.data, answer->body.size, 0, NULL);
    bool restored = sync->restore_index != number_field(sync->strays, "RestoreIndex") ||
                    sync->index > number_field(sync->strays, "Index");
    sync->index = number_field(sync->strays, "Index");
    sync->restore_index = number_field(sync->strays, "RestoreIndex");
    list_each (at, &agent->entries) {
        struct entry *entry = entry_of(at);
        const char *id = (const char *)entry->id.data;
        const json_t *stored = json_object_get(strays_of(agent, entry->kind), id);
        bool was_registered = entry->registered;
        entry->postponed = entry->refused = false;
        entry->reportable = stored != NULL;
        entry->registered =
            stored != NULL && !entry->redefined &&
            (entry->kind == ENTRY_MAINTENANCE || entry->digest == number_field(stored, "Digest"));
        agent->registrations += entry->registered && !was_registered;
        if (stored != NULL && entry->kind == ENTRY_CHECK) {
            compare_status(agent, entry, stored, restored);
            check_start(agent, entry);
        }
        json_object_del(strays_of(agent, entry->kind), id);
    }
}

static void compare(struct agent *agent)
{
    const struct message message = {.method = bytes_text("GET"),
                                    .path = bytes_text("/v1/synod/contents"),
                                    .token = agent_token(agent),
                                    .for_node = true,
                                    .repeatable = true};
    agent->sync.compare_ms = agent_now() + COMPARE_MS;
    agent_request_start(agent_request_new(agent, &message, on_contents, agent));
}

/* --- Writing ---------------------------------------------------------------------------------- */

static void on_registered(void *owner, const struct answer *answer)
{
    struct agent *agent = owner;
    struct entry *entry = agent->sync.entry;
    if (!succeeded(agent, answer))
        return;
    agent->registrations++;
    entry->registered = entry->reportable = true;
    agent->unsaved |= entry->redefined;
    entry->redefined = false;
    entry->unreported = entry->measured;
    check_start(agent, entry);
}

/* A check that the catalog has lost returns with its last status. Maintenance is a critical TTL
 * check until its own request follows. */
static json_t *check_body(const struct entry *check)
{
    if (check->kind == ENTRY_MAINTENANCE)
        return json_pack("{ss ss sO*}", "CheckID", (const char *)check->id.data, "TTL", "1h",
                         "Notes", json_object_get(check->body, "Reason"));
    json_t *body = json_copy(check->body);
    body_set(body, "Status", bytes_text(consul_health_names[check->status]));
    return body;
}

/* Without its checks, a service would be healthy for a moment. */
static json_t *service_body(struct agent *agent, const struct entry *service)
{
    json_t *body = json_copy(service->body);
    json_t *checks = json_array();
    list_each (at, &agent->entries) {
        const struct entry *check = entry_of(at);
        if (entry_has_check(service, check) && !check->registered && !check->removed &&
            json_array_size(checks) < CONSUL_CHECKS_MAX - 1)
            json_array_append_new(checks, check_body(check));
    }
    json_object_set_new(body, "Checks", checks);
    return body;
}

/* Takes the reference to `body`. */
static void put_registration(struct agent *agent, const char *path, json_t *body)
{
    char *text = json_dumps(body, JSON_COMPACT);
    put(agent, (struct message){.path = bytes_text(path), .body = optional_text(text)},
        on_registered);
    free(text);
    json_decref(body);
}

static void on_tags(void *owner, const struct answer *answer)
{
    struct agent *agent = owner;
    if (answer->status != 200 && answer->status != 404) {
        (void)succeeded(agent, answer);
        return;
    }
    json_t *stored = json_loadb((const char *)answer->body.data, answer->body.size, 0, NULL);
    json_t *tags = json_object_get(stored, "Tags");
    json_t *body = service_body(agent, agent->sync.entry);
    if (tags != NULL) {
        body_delete(body, "Tags");
        json_object_set(body, "Tags", tags);
    }
    json_decref(stored);
    put_registration(agent, "/v1/agent/service/register", body);
}

/* With EnableTagOverride, a repair keeps the tags that the catalog has. */
static void register_service(struct agent *agent, struct arena *arena, const struct entry *service)
{
    const struct message message = {.method = bytes_text("GET"),
                                    .path = url_with(arena, "/v1/agent/service/", service->id),
                                    .token = entry_token(agent, service),
                                    .for_node = true,
                                    .repeatable = true};
    if (service->tag_override && service->reportable && !service->redefined)
        agent_request_start(agent_request_new(agent, &message, on_tags, agent));
    else
        put_registration(agent, "/v1/agent/service/register", service_body(agent, service));
}

static void register_entry(struct agent *agent, struct arena *arena, const struct entry *entry)
{
    if (entry->kind == ENTRY_MAINTENANCE) {
        put(agent,
            (struct message){.path = url_with(arena,
                                              entry->service_id.size > 0
                                                  ? "/v1/agent/service/maintenance/"
                                                  : "/v1/agent/maintenance",
                                              entry->service_id),
                             .query = url_with(arena, "enable=true&reason=",
                                               json_bytes(json_object_get(entry->body, "Reason")))},
            on_registered);
    } else if (entry->kind == ENTRY_SERVICE) {
        register_service(agent, arena, entry);
    } else {
        put_registration(agent, "/v1/agent/check/register", check_body(entry));
    }
}

/* Each report waits for a quorum, so those of many checks must not wait for each other. */
struct reports {
    uint32_t pending;
    struct report {
        struct reports *step;
        struct entry *check;
    } of[REPORTS_MAX];
};

static bool needs_report(const struct entry *entry)
{
    return entry->unreported && entry->reportable;
}

static bool needs_repair(const struct entry *entry)
{
    return (entry->removed || !entry->registered) && !entry->postponed;
}

static void on_reported(void *owner, const struct answer *answer)
{
    const struct report *report = owner;
    struct agent *agent = answer->agent;
    struct entry *check = report->check;
    bool own_token = bytes_equal(answer->message->token, entry_token(agent, check));
    bool was_denied = check->denied;
    if (answer->status == 403 || (own_token && answer->status == 200))
        check->denied = own_token && answer->status == 403;
    bool as_agent_next = check->denied && !was_denied && check->status != CONSUL_PASSING;
    check->reportable = as_agent_next || accepted(agent, check, answer);
    check->unreported |= as_agent_next || (!check->reportable && check->measured);
    if (--report->step->pending > 0)
        return;
    mem_free(agent->mem, report->step, sizeof *report->step);
    sync_resume(agent);
}

/* A failure that the check's token may not report is sent with the agent's, or a dead service would
 * stay in DNS. */
static void send_report(struct agent *agent, struct arena *arena, struct report *report)
{
    struct entry *check = report->check;
    char storage[8 * CONSUL_OUTPUT_MAX];
    struct buffer body = buffer_over(storage, sizeof storage);
    struct json json = json_into(&body);
    json_object_begin(&json, NULL);
    json_str(&json, "Status", bytes_text(consul_health_names[check->status]));
    json_str(&json, "Output", buffer_bytes(&check->output));
    json_object_end(&json);
    check->unreported = false;
    list_move(&agent->entries, &check->link); /* a flapping check must not starve the others */
    bool as_agent = check->denied && check->status != CONSUL_PASSING;
    const struct message message = {.method = bytes_text("PUT"),
                                    .path = bytes_text("/v1/synod/report"),
                                    .query = url_with(arena, "check=", check->id),
                                    .token =
                                        as_agent ? agent_token(agent) : entry_token(agent, check),
                                    .body = buffer_bytes(&body),
                                    .for_node = true};
    agent_request_start(agent_request_new(agent, &message, on_reported, report));
}

/* Reports this check, and those after it that need nothing else. */
static void report_from(struct agent *agent, struct arena *arena, struct entry *first)
{
    struct reports *step = mem_zero(agent->mem, sizeof *step);
    uint32_t count = 0;
    for (struct list *at = &first->link; at != &agent->entries && count < REPORTS_MAX;
         at = at->next) {
        if (needs_report(entry_of(at)) && !needs_repair(entry_of(at)))
            step->of[count++] = (struct report){step, entry_of(at)};
    }
    step->pending = count;
    for (uint32_t i = 0; i < count; i++) /* the last answer frees the step */
        send_report(agent, arena, &step->of[i]);
}

/* If the entry's token has been revoked, the record becomes a stray for the agent's own token. */
static void on_deregistered(void *owner, const struct answer *answer)
{
    struct agent *agent = owner;
    struct entry *entry = agent->sync.entry;
    if (succeeded(agent, answer) || answer->status == 403)
        registry_forget(agent, entry);
}

static void deregister(struct agent *agent, struct arena *arena, enum entry_kind kind,
                       struct bytes id)
{
    put(agent,
        (struct message){.path = bytes_text("/v1/synod/deregister"),
                         .query =
                             url_with(arena, kind == ENTRY_SERVICE ? "service=" : "check=", id)},
        on_deregistered);
}

/* --- Choosing the next step ------------------------------------------------------------------- */

/* The checks of a service leave with it, and cannot be registered before it. */
static bool waits_for_service(struct agent *agent, const struct entry *check)
{
    const struct entry *service = entries_find(&agent->entries, ENTRY_SERVICE, check->service_id);
    if (service == NULL)
        return check->service_id.size > 0 && !check->removed;
    return service->removed || (!service->registered && !check->reportable);
}

/* The node's own checks come first, because they decide whether its services are healthy. */
enum stage {
    STAGE_NODE_CHECKS,
    STAGE_SERVICES,
    STAGE_SERVICE_CHECKS,
};

/* A check is reported even if the catalog refuses its new definition. */
static bool repair_entry(struct agent *agent, struct arena *arena, enum stage stage)
{
    list_each (at, &agent->entries) {
        struct entry *entry = entry_of(at);
        if (stage != (entry->kind == ENTRY_SERVICE ? STAGE_SERVICES
                      : entry->service_id.size > 0 ? STAGE_SERVICE_CHECKS
                                                   : STAGE_NODE_CHECKS))
            continue;
        bool differs = entry->removed || !entry->registered;
        entry->postponed = entry->postponed || (differs && waits_for_service(agent, entry));
        if (!needs_repair(entry) && !needs_report(entry))
            continue;
        agent->sync.entry = entry;
        if (!needs_repair(entry))
            report_from(agent, arena, entry);
        else if (entry->removed)
            deregister(agent, arena, entry->kind, entry->id);
        else
            register_entry(agent, arena, entry);
        return true;
    }
    return false;
}

/* Without its old checks, such a service would be healthy whatever the new ones find. */
static bool awaits_checks(struct agent *agent, struct bytes service_id)
{
    list_each (at, &agent->entries) {
        const struct entry *check = entry_of(at);
        if (service_id.size > 0 && bytes_equal(check->service_id, service_id) &&
            !check->reportable && !check->registered && !check->removed)
            return true;
    }
    return false;
}

static bool remove_stray(struct agent *agent, struct arena *arena, enum entry_kind kind)
{
    json_t *strays = strays_of(agent, kind);
    while (json_object_size(strays) > 0) {
        const char *id =
            arena_string(arena, bytes_text(json_object_iter_key(json_object_iter(strays))));
        bool stays = awaits_checks(
            agent, json_bytes(json_object_get(json_object_get(strays, id), "ServiceID")));
        json_object_del(strays, id);
        if (!stays && entries_find(&agent->entries, kind, bytes_text(id)) == NULL) {
            agent_log(agent, LOG_INFO,
                      "removing a record that is not among this agent's registrations",
                      kind == ENTRY_SERVICE ? "service" : "check", "%s", id);
            deregister(agent, arena, kind, bytes_text(id));
            return true;
        }
    }
    return false;
}

/* A comparison waits for the repairs of the last one, or refused entries could starve the rest. */
static bool start_repair(struct agent *agent)
{
    struct arena arena;
    if (agent->liveness.current == NULL || agent->stop_ms != 0 ||
        agent->sync.outage.confirmed != NULL)
        return false;
    arena_init(&arena, agent->mem);
    bool started = repair_entry(agent, &arena, STAGE_NODE_CHECKS) ||
                   repair_entry(agent, &arena, STAGE_SERVICES) ||
                   remove_stray(agent, &arena, ENTRY_SERVICE) ||
                   repair_entry(agent, &arena, STAGE_SERVICE_CHECKS) ||
                   remove_stray(agent, &arena, ENTRY_CHECK);
    arena_release(&arena);
    if (started || agent_now() < agent->sync.compare_ms)
        return started;
    compare(agent);
    return true;
}

static void on_saved(void *owner, const char *problem)
{
    struct agent *agent = owner;
    if (problem != NULL)
        agent->sync.save_ms = agent_now() + COMPARE_MS;
    sync_resume(agent);
}

/* A reload has taken effect when the catalog has the files' definitions. During an outage, it is
 * enough that the registry has them, if that answers the callers. */
static void end_reloads(struct agent *agent)
{
    char storage[CONSUL_CHECK_ID_MAX + 256];
    struct text problem = text_of(storage, sizeof storage);
    if (outage_acts_alone(agent)) {
        changes_end_reloads(agent, NULL);
        return;
    }
    if (liveness_fenced(agent) || agent->stop_ms != 0) {
        changes_end_reloads(agent, "No cluster leader has confirmed the reload. The agent has read "
                                   "the files, and will update the catalog when it can.");
        return;
    }
    if (agent->liveness.refused_ms != 0) {
        fail_reloads_for_token(agent);
        return;
    }
    if (!agent->sync.compared)
        return;
    list_each (at, &agent->entries) {
        const struct entry *entry = entry_of(at);
        if (!entry->from_file || (entry->registered && !entry->removed))
            continue;
        if (!entry->postponed)
            return;
        if (entry->refused && problem.size == 0)
            text_print(
                &problem,
                "The agent has read the files, but could not update \"%s\" in the catalog. Its log "
                "has the reason. It keeps trying.",
                (const char *)entry->id.data);
    }
    changes_end_reloads(agent, problem.size > 0 ? storage : NULL);
}

/* Callers and repairs take turns. */
static void step(struct timer *timer)
{
    struct agent *agent = container_of(timer, struct agent, sync.timer);
    struct sync *sync = &agent->sync;
    bool callers_wait = !list_empty(&agent->changes);
    if (agent->reload_due) {
        char storage[1024];
        struct text error = text_of(storage, sizeof storage);
        agent->reload_due = false;
        (void)registry_reload(agent, &error);
    }
    if (!list_empty(&sync->reloads))
        end_reloads(agent);
    sync->busy = true;
    if (outage_step(agent))
        return;
    sync->callers_next = !sync->callers_next;
    if (!(callers_wait && sync->callers_next) && start_repair(agent))
        return;
    if (callers_wait)
        changes_start_next(agent);
    else if (agent->unsaved && agent_now() >= sync->save_ms)
        agent_data_save(agent, on_saved, agent);
    else
        sync->busy = false;
}

/* A check usually starts when the catalog has it. During an outage it cannot wait for that. */
static void tick(struct timer *timer)
{
    struct agent *agent = container_of(timer, struct agent, sync.tick);
    timer_set(agent->probes.timers, timer, TICK_MS);
    sync_wake(agent);
    ttl_reports_tick(agent);
    if (!outage_acts_alone(agent))
        return;
    list_each (at, &agent->entries) {
        struct entry *entry = entry_of(at);
        if (entry->runner == NULL && entry_is_run(entry) &&
            (entry->service_id.size == 0 ||
             entries_find(&agent->entries, ENTRY_SERVICE, entry->service_id) != NULL))
            check_start(agent, entry);
    }
}

void sync_open(struct agent *agent)
{
    list_each (at, &agent->entries)
        entry_restart_ttl(entry_of(at));
    list_init(&agent->sync.outage.grants);
    list_init(&agent->sync.reloads);
    timer_init(&agent->sync.tick, tick);
    timer_set(agent->probes.timers, &agent->sync.tick, TICK_MS);
    timer_init(&agent->sync.timer, step);
}
