/* What the members tell each other as sentinels: their ports of --listen-redis-urls, and that a
 * client was sent to the leader. The messages are broadcasts, which store nothing. A cluster with
 * neither such ports nor Sentinel clients sends none.
 *
 * A message is "MEMBER FLAGS PORT TLS_PORT MASTER". It has no host, so it cannot direct clients to
 * a machine outside the cluster. With GOSSIP_RELAY, "MEMBER PORT TLS_PORT" follows for each member
 * that the sender has heard of, because a member that is down cannot answer for itself. */
#include "front/redis/internal.h"

#include <inttypes.h>
#include <stdlib.h>

enum gossip_flag {
    GOSSIP_PORTS = 1 << 0,
    GOSSIP_STARTED = 1 << 1, /* the sender needs the other members' ports */
    GOSSIP_NAMED = 1 << 2,   /* the sender has named the master to a client */
    GOSSIP_RELAY = 1 << 3,   /* sent without other flags */
};

#define GOSSIP_SIZE (64 + 32 * MEMBERS_MAX)

/* With authentication, members use the channel as root, which always exists then. No password
 * change invalidates this revision. redis_publish keeps clients from sending on the channel. */
static const struct principal as_root = {{(const uint8_t *)ROOT, sizeof ROOT - 1}, UINT64_MAX};

static bool has_ports(const struct gossip *gossip)
{
    return gossip->own.of[false] != 0 || gossip->own.of[true] != 0;
}

/* Has gossip_continue called soon, outside the replica's callback. */
static void hurry(struct gossip *gossip)
{
    struct redis_front *front = container_of(gossip, struct redis_front, sentinel.gossip);
    if (gossip->due != 0 && gossip->active)
        timer_set(front_timers(front->carrier), &front->sentinel.timer, 1);
}

/* The latest sender comes first, so removed members drop out. */
static void remember(struct gossip *gossip, struct redis_ports ports)
{
    size_t at = 0;
    while (at < MEMBERS_MAX - 1 && gossip->heard[at].member != ports.member)
        at++;
    memmove(gossip->heard + 1, gossip->heard, at * sizeof ports);
    gossip->heard[0] = ports;
}

/* A relayed port may be outdated, so it replaces nothing. */
static void remember_relayed(struct gossip *gossip, char *at)
{
    for (struct redis_ports ports = {.relayed = true};
         (ports.member = strtoull(at, &at, 16)) != 0;) {
        size_t i = 0;
        ports.of[false] = (uint16_t)strtoul(at, &at, 10);
        ports.of[true] = (uint16_t)strtoul(at, &at, 10);
        while (i < MEMBERS_MAX && gossip->heard[i].member != 0 &&
               gossip->heard[i].member != ports.member)
            i++;
        if (i < MEMBERS_MAX && gossip->heard[i].member == 0)
            gossip->heard[i] = ports;
    }
}

static void on_message(struct subscription *subscription, struct bytes channel,
                       struct bytes payload)
{
    struct sentinel *sentinel = container_of(subscription, struct sentinel, gossip.subscription);
    char buffer[GOSSIP_SIZE];
    char *at = buffer;
    (void)channel;
    if (!bytes_to_string(payload, buffer, sizeof buffer))
        return;
    struct redis_ports ports = {.member = strtoull(at, &at, 16)};
    unsigned long flags = strtoul(at, &at, 10);
    for (size_t i = 0; i < COUNT_OF(ports.of); i++)
        ports.of[i] = (uint16_t)strtoul(at, &at, 10);
    remember(&sentinel->gossip, ports);
    if ((flags & GOSSIP_STARTED) != 0 && ports.member != sentinel->gossip.own.member &&
        has_ports(&sentinel->gossip))
        sentinel->gossip.due |= GOSSIP_PORTS | GOSSIP_RELAY;
    /* The leadership may have moved on since. */
    if (strtoull(at, &at, 16) == sentinel->gossip.own.member && (flags & GOSSIP_NAMED) != 0)
        sentinel->named = true;
    remember_relayed(&sentinel->gossip, at);
    hurry(&sentinel->gossip);
}

/* The snapshot may have replaced messages with ports. */
static void on_gap(struct subscription *subscription)
{
    struct gossip *gossip = container_of(subscription, struct gossip, subscription);
    gossip->due |= has_ports(gossip) ? GOSSIP_STARTED : 0;
}

static void on_subscribed(struct request *request, enum status status, const struct result *result)
{
    struct gossip *gossip = container_of(request, struct gossip, subscription.request);
    gossip->subscribed = gossip->active = status == STATUS_OK && result->refusal == REFUSAL_NONE;
    hurry(gossip);
}

static void on_sent(struct request *request, enum status status, const struct result *result)
{
    struct gossip *gossip = container_of(request, struct gossip, request);
    gossip->sending = false;
    /* Authentication may have been enabled while the message was in flight. */
    if (status != STATUS_OK || result->refusal == REFUSAL_USER_EMPTY)
        gossip->due |= gossip->sent;
}

static void send_due(struct gossip *gossip, struct front *carrier)
{
    char buffer[GOSSIP_SIZE];
    struct text text = text_of(buffer, sizeof buffer);
    gossip->sent =
        gossip->due == GOSSIP_RELAY ? GOSSIP_RELAY : gossip->due & ~(unsigned)GOSSIP_RELAY;
    gossip->due &= ~gossip->sent;
    text_print(&text, "%" PRIx64 " %u %u %u %" PRIx64, gossip->own.member, gossip->sent,
               gossip->own.of[false], gossip->own.of[true], gossip->named);
    for (size_t i = 0;
         gossip->sent == GOSSIP_RELAY && i < MEMBERS_MAX && gossip->heard[i].member != 0; i++)
        text_print(&text, " %" PRIx64 " %u %u", gossip->heard[i].member, gossip->heard[i].of[false],
                   gossip->heard[i].of[true]);
    const struct command command = {.kind = COMMAND_STREAM_BROADCAST,
                                    .payload = STREAM_PAYLOAD(.name = bytes_text(SENTINEL_GOSSIP),
                                                              .payload = bytes_text(buffer))};
    gossip->sending = true;
    request_init(&gossip->request, on_sent);
    gossip->request.who = front_users(carrier)->enabled ? &as_root : NULL;
    replica_submit(carrier->replica, &gossip->request, &command);
}

void gossip_continue(struct redis_front *front)
{
    struct gossip *gossip = &front->sentinel.gossip;
    struct replica *replica = front->carrier->replica;
    if (!front->sentinel.running || front_status(front->carrier)->leader == 0)
        return;
    if (!gossip->subscribed) {
        gossip->subscribed = true;
        gossip->due |= has_ports(gossip) ? GOSSIP_STARTED : 0;
        request_init(&gossip->subscription.request, on_subscribed);
        gossip->subscription.request.who = &as_root;
        stream_subscribe(replica, &gossip->subscription);
    }
    /* Answers could otherwise arrive before the subscription is active. */
    if (gossip->due != 0 && !gossip->sending && gossip->active)
        send_due(gossip, front->carrier);
}

void gossip_named(struct redis_front *front)
{
    struct gossip *gossip = &front->sentinel.gossip;
    const struct replica_status *status = front_status(front->carrier);
    if (status->leading) {
        front->sentinel.named = true;
    } else if (gossip->named_term != status->term || gossip->named != status->leader) {
        gossip->named_term = status->term;
        gossip->named = status->leader;
        gossip->due |= GOSSIP_NAMED | GOSSIP_STARTED; /* it may have missed the leader's ports */
        gossip_continue(front);
    }
}

uint16_t gossip_port(const struct redis_front *front, uint64_t member, bool up, bool tls)
{
    const struct gossip *gossip = &front->sentinel.gossip;
    if (member == front_status(front->carrier)->member) /* also before gossip_start */
        return gossip->own.of[tls];
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (gossip->heard[i].member == member)
            return gossip->heard[i].relayed && up ? 0 : gossip->heard[i].of[tls];
    }
    return 0;
}

void gossip_start(struct redis_front *front)
{
    struct gossip *gossip = &front->sentinel.gossip;
    gossip->own.member = front_status(front->carrier)->member;
    gossip->subscription.channel = bytes_text(SENTINEL_GOSSIP);
    gossip->subscription.on_message = on_message;
    gossip->subscription.on_gap = on_gap;
}

void gossip_stop(struct redis_front *front)
{
    struct gossip *gossip = &front->sentinel.gossip;
    if (gossip->subscribed)
        stream_unsubscribe(front->carrier->replica, &gossip->subscription);
    if (gossip->sending)
        replica_cancel(&gossip->request);
}
