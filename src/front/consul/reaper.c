/* The rows do not say when a node failed. So this member samples the index of the checks at regular
 * steps: a check that has not changed since the oldest sample has kept its status for that long. */
#include "front/consul/reaper.h"

#include "front/consul/agent_node.h"

#define STEPS 64u /* in the configured time */

struct consul_reaper {
    struct consul_front *api;
    struct timer timer;
    struct request request; /* pending only while the timer is not set */
    uint64_t step_ms;
    uint64_t sampled_ms;
    uint64_t samples[STEPS + 1]; /* a ring; 0: none */
    unsigned oldest;
    char node[CONSUL_NAME_MAX + 1]; /* that is being removed */
};

static void rest(struct consul_reaper *reaper, uint64_t ms)
{
    timer_set(front_timers(reaper->api->front), &reaper->timer, ms);
}

/* Sets `node`. Only an agent can register the check that agent_liveness looks for. */
static bool find_overdue(struct consul_reaper *reaper)
{
    const struct machine *machine = front_machine(reaper->api->front);
    struct directory_cursor cursor =
        directory_checks(reaper->api->directory, machine, CONSUL_CRITICAL);
    for (struct consul_check check; directory_checks_next(&cursor, &check);) {
        if (bytes_is(check.id, CONSUL_AGENT_CHECK) &&
            check.modify_index <= reaper->samples[reaper->oldest] &&
            agent_liveness(machine, check.node) == AGENT_FAILED)
            return bytes_to_string(check.node, reaper->node, sizeof reaper->node);
    }
    return false;
}

static void on_removed(struct request *request, enum status status, const struct result *result)
{
    struct consul_reaper *reaper = container_of(request, struct consul_reaper, request);
    bool removed = status == STATUS_OK && result->refusal == REFUSAL_NONE;
    if (removed) {
        char storage[2 * CONSUL_NAME_MAX];
        struct text fields = text_of(storage, sizeof storage);
        text_add(&fields, ",\"node\":");
        text_json(&fields, bytes_text(reaper->node));
        front_log(reaper->api->front, LOG_INFO,
                  "removed a failed agent's node, as --consul-remove-failed-agents-after asks",
                  storage);
    }
    rest(reaper, removed ? 1 : reaper->step_ms);
}

/* A member that lags or is cut off may not have seen the agent's return. */
static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct consul_reaper *reaper = container_of(request, struct consul_reaper, request);
    struct front *front = reaper->api->front;
    (void)result;
    if (status != STATUS_OK || front_readable(front) != STATUS_OK || !find_overdue(reaper)) {
        rest(reaper, reaper->step_ms);
        return;
    }
    const struct users *users = front_users(front);
    const struct principal root = {bytes_text(ROOT), users->revision};
    const struct command command = {.kind = COMMAND_CONSUL_DEREGISTER,
                                    .who = users->enabled ? &root : NULL,
                                    .payload =
                                        CONSUL_PAYLOAD(.node_name = bytes_text(reaper->node))};
    request_init(request, on_removed);
    replica_submit(front->replica, request, &command);
}

static void on_step(struct timer *timer)
{
    struct consul_reaper *reaper = container_of(timer, struct consul_reaper, timer);
    struct front *front = reaper->api->front;
    uint64_t now_ms = uv_now(front->loop);
    bool readable = front_readable(front) == STATUS_OK;
    if (readable && now_ms >= reaper->sampled_ms + reaper->step_ms) {
        reaper->samples[reaper->oldest] = consul_indexes(front_machine(front))->checks;
        reaper->oldest = (reaper->oldest + 1) % COUNT_OF(reaper->samples);
        reaper->sampled_ms = now_ms;
    }
    if (readable && find_overdue(reaper)) {
        request_init(&reaper->request, on_fresh);
        replica_read(front->replica, &reaper->request);
    } else {
        rest(reaper, reaper->step_ms);
    }
}

struct consul_reaper *consul_reaper_start(struct consul_front *api)
{
    if (api->config.failed_agents_ns == 0)
        return NULL;
    struct consul_reaper *reaper = mem_zero(api->mem, sizeof *reaper);
    reaper->api = api;
    reaper->step_ms = api->config.failed_agents_ns / MILLISECOND / STEPS + 1;
    timer_init(&reaper->timer, on_step);
    request_init(&reaper->request, NULL);
    rest(reaper, 1);
    return reaper;
}

void consul_reaper_reset(struct consul_reaper *reaper)
{
    if (reaper != NULL)
        memset(reaper->samples, 0, sizeof reaper->samples);
}

void consul_reaper_stop(struct consul_reaper *reaper)
{
    if (reaper == NULL)
        return;
    replica_cancel(&reaper->request);
    timer_clear(front_timers(reaper->api->front), &reaper->timer);
    mem_free(reaper->api->mem, reaper, sizeof *reaper);
}
