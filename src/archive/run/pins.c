/* Makes every member keep the log that is not yet archived, so that the archiver can continue at
 * any of them. Each has a stream that asks for a slot which never comes, and so carries no entries.
 */
#include "archive/run/feed.h"

#define TICK_MS 250
#define ADVANCE_MS 1000 /* between requests, if the slot has changed */
#define RENEW_MS 30000  /* otherwise */
#define RETRY_MS 2000
#define NEVER_SLOT ((uint64_t)INT64_MAX)

static void on_response(void *owner, const void *message)
{
    struct log_pin *pin = owner;
    const Synod__V1__FollowResponse *response = message;
    pin->waits = false;
    pin->foreign = response->header == NULL || response->header->cluster_id != pin->feed->cluster;
}

static void pin_open(struct log_pin *pin, struct feed *feed, const struct grpc_endpoint *endpoint)
{
    *pin = (struct log_pin){.feed = feed, .endpoint = *endpoint};
    pin->connection = (struct grpc_connection){
        .endpoints = &pin->endpoint, .endpoints_count = 1, .token = &feed->token};
    rpc_init(&pin->rpc);
    pin->rpc.on_response = on_response;
    pin->rpc.owner = pin;
    grpc_connection_open(&pin->connection, feed->config->grpc);
}

static void pin_close(struct log_pin *pin)
{
    rpc_release(&pin->rpc);
    grpc_connection_close(&pin->connection);
    pin->feed = NULL;
}

static void pin_renew(struct log_pin *pin, uint64_t now)
{
    Synod__V1__FollowRequest request = SYNOD__V1__FOLLOW_REQUEST__INIT;
    bool active = grpc_call_active(&pin->rpc.call);
    uint64_t pause_ms = !active                             ? RETRY_MS
                        : pin->slot != pin->feed->keep_slot ? ADVANCE_MS
                                                            : RENEW_MS;
    if (pin->foreign) {
        grpc_call_cancel(&pin->rpc.call);
        pause_ms = (uint64_t)20 * RENEW_MS;
    }
    if ((active && pin->waits) || pin->connection.state == GRPC_WAITING ||
        (pin->sent_ms != 0 && now < pin->sent_ms + pause_ms))
        return;
    request.slot = NEVER_SLOT;
    request.keep_slot = pin->slot = pin->feed->keep_slot;
    pin->sent_ms = now;
    pin->waits = true;
    pin->foreign = false;
    rpc_stream_send(&pin->rpc, &pin->connection, &feed_follow_method, &request.base);
}

/* The endpoint's pin, or else an unused one. */
static struct log_pin *pin_for(struct feed *feed, const struct grpc_endpoint *endpoint)
{
    struct log_pin *unused = NULL;
    for (struct log_pin *pin = feed->pins; pin < feed->pins + FEED_MEMBERS_MAX; pin++) {
        if (pin->feed == NULL)
            unused = pin;
        else if (net_address_equal(&pin->endpoint.url, &endpoint->url))
            return pin;
    }
    return unused;
}

/* The member that is followed needs no second stream. */
static void on_tick(struct grpc_timer *timer)
{
    struct feed *feed = container_of(timer, struct feed, pins_timer);
    uint64_t now = feed->config->grpc->now_ms;
    bool wanted[FEED_MEMBERS_MAX] = {false};
    for (size_t i = 0; i < feed->connection.endpoints_count; i++) {
        struct log_pin *pin = pin_for(feed, &feed->members[i]);
        if (pin == NULL || (i == feed->connection.endpoint && feed_connected(feed)))
            continue;
        if (pin->feed == NULL)
            pin_open(pin, feed, &feed->members[i]);
        pin_renew(pin, now);
        wanted[pin - feed->pins] = true;
    }
    for (size_t i = 0; i < FEED_MEMBERS_MAX; i++) {
        if (feed->pins[i].feed != NULL && !wanted[i])
            pin_close(&feed->pins[i]);
    }
    grpc_timer_set(timer, feed->config->grpc, now + TICK_MS);
}

void feed_keep(struct feed *feed, uint64_t slot)
{
    bool begins = feed->keep_slot == 0;
    feed->keep_slot = slot;
    if (begins) {
        grpc_timer_init(&feed->pins_timer, on_tick);
        on_tick(&feed->pins_timer);
    }
}

void feed_close_pins(struct feed *feed)
{
    if (feed->keep_slot != 0)
        grpc_timer_set(&feed->pins_timer, feed->config->grpc, GRPC_NEVER);
    for (size_t i = 0; i < FEED_MEMBERS_MAX; i++) {
        if (feed->pins[i].feed != NULL)
            pin_close(&feed->pins[i]);
    }
}
