/* The gRPC health service (grpc.health.v1). The only service name, "", is healthy while this member
 * serves clients. A watch gets the status at once, and then each change. */
#include "front/etcd/handler.h"

#define WATCH_CHECK_MS 500

typedef Grpc__Health__V1__HealthCheckResponse__ServingStatus serving;

#define SERVING GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING
#define NOT_SERVING GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING
#define SERVICE_UNKNOWN GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN

struct health_watch {
    struct call *call;
    struct timer timer;
    serving sent;
};

static serving health_now(struct front *front)
{
    return front_status(front)->serving && !front_corrupt(front) ? SERVING : NOT_SERVING;
}

static void call_health_check(struct call *call, const void *message)
{
    const Grpc__Health__V1__HealthCheckRequest *request = message;
    if (request->service[0] != '\0') {
        call_fail_text(call, GRPC_NOT_FOUND, "unknown service");
        return;
    }
    Grpc__Health__V1__HealthCheckResponse reply = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    reply.status = health_now(call->front);
    call_reply(call, &reply.base);
}

static void call_health_list(struct call *call, struct bytes message)
{
    (void)message;
    Grpc__Health__V1__HealthCheckResponse health = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    Grpc__Health__V1__HealthListResponse__Entry entry =
        GRPC__HEALTH__V1__HEALTH_LIST_RESPONSE__ENTRY__INIT;
    Grpc__Health__V1__HealthListResponse__Entry *entries[] = {&entry};
    Grpc__Health__V1__HealthListResponse reply = GRPC__HEALTH__V1__HEALTH_LIST_RESPONSE__INIT;
    health.status = health_now(call->front);
    entry.value = &health;
    reply.statuses = entries;
    reply.n_statuses = COUNT_OF(entries);
    call_reply(call, &reply.base);
}

static void health_send(struct health_watch *watch, serving status)
{
    Grpc__Health__V1__HealthCheckResponse reply = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    reply.status = status;
    watch->sent = status;
    call_send(watch->call, &reply.base, BYTES_EMPTY);
}

static void on_check(struct timer *timer)
{
    struct health_watch *watch = container_of(timer, struct health_watch, timer);
    struct front *front = watch->call->front;
    serving status = health_now(front);
    if (status != watch->sent && call_output_waiting(watch->call) == 0)
        health_send(watch, status);
    timer_set(front_timers(front), &watch->timer, WATCH_CHECK_MS);
}

static void call_health_watch(struct call *call, const void *message)
{
    const Grpc__Health__V1__HealthCheckRequest *request = message;
    struct health_watch *watch = call_state(call, sizeof *watch);
    watch->call = call;
    timer_init(&watch->timer, on_check);
    if (request->service[0] != '\0')
        health_send(watch, SERVICE_UNKNOWN);
    else
        on_check(&watch->timer);
}

static void call_health_watch_over(struct call *call)
{
    struct health_watch *watch = call->state;
    timer_clear(front_timers(call->front), &watch->timer);
}

const struct method health_methods[] = {
    {"Check", NULL, ACCESS_ANYBODY, .anytime = true, .request = call_health_check},
    {"Watch", NULL, ACCESS_ANYBODY, .anytime = true, .stream = true, .request = call_health_watch,
     .over = call_health_watch_over},
    {"List", NULL, ACCESS_ANYBODY, .anytime = true, .message = call_health_list},
    {0},
};
