/* Redis's pub/sub. Messages come from service/stream/local/waiting.h. This file tracks the
 * subscriptions of each client, for PUBSUB and for the counts in confirmations.
 *
 * Shard channels are counted separately, but the log has one kind of broadcast: a shard channel and
 * a plain channel of the same name carry the same messages. */
#include "front/redis/glob.h"
#include "front/redis/internal.h"

#include <search.h>

#define SUBSCRIPTIONS_MAX 16384u /* of a client */

/* A channel or a pattern. It exists as long as it has subscribers. */
struct channel {
    struct list link;
    struct list subscribers;
    uint32_t count;
    uint32_t confirmed;   /* among them */
    struct tally_row row; /* unused for a pattern */
    enum channel_kind kind;
    struct bytes name; /* stored after this structure */
};

struct subscriber {
    struct subscription subscription;
    struct redis_client *client;
    struct channel *channel;
    struct list of_client;
    struct list of_channel;
    struct list of_noticed;
    unsigned notices; /* from sentinel_notices */
    bool confirmed;
    bool local; /* it receives only notices of this member as a sentinel */
};

/* --- Channels ---------------------------------------------------------------------------------*/

static int channel_compare(const void *left, const void *right)
{
    const struct channel *a = left;
    const struct channel *b = right;
    return a->kind != b->kind ? (int)a->kind - (int)b->kind : bytes_compare(a->name, b->name);
}

static struct channel *channel_find(struct redis_front *front, enum channel_kind kind,
                                    struct bytes name)
{
    struct channel wanted = {.kind = kind, .name = name};
    struct channel **found = tfind(&wanted, &front->channels_by_name, channel_compare);
    return found == NULL ? NULL : *found;
}

static struct channel *channel_open(struct redis_front *front, enum channel_kind kind,
                                    struct bytes name)
{
    struct channel *channel = channel_find(front, kind, name);
    if (channel != NULL)
        return channel;
    channel = mem_zero(front->mem, sizeof *channel + name.size);
    channel->kind = kind;
    channel->name = bytes_of(memcpy(channel + 1, name.data, name.size), name.size);
    channel->row.id = tally_id(name, kind == CHANNEL_SHARD);
    front->patterns += kind == CHANNEL_PATTERN;
    list_init(&channel->subscribers);
    list_push(&front->channels, &channel->link);
    if (tsearch(channel, &front->channels_by_name, channel_compare) == NULL)
        panic("out of memory");
    return channel;
}

static void channel_close(struct redis_front *front, struct channel *channel)
{
    (void)tdelete(channel, &front->channels_by_name, channel_compare);
    front->patterns -= channel->kind == CHANNEL_PATTERN;
    list_remove(&channel->link);
    mem_free(front->mem, channel, sizeof *channel + channel->name.size);
}

/* --- Subscribers ------------------------------------------------------------------------------*/

static enum channel_kind kind_of(const struct redis_request *request)
{
    if ((request->command->flags & REDIS_SHARD) != 0)
        return CHANNEL_SHARD;
    return (request->command->flags & REDIS_PATTERN) != 0 ? CHANNEL_PATTERN : CHANNEL_PLAIN;
}

/* The count in a confirmation. */
static uint32_t subscription_count(const struct redis_request *request)
{
    const struct redis_client *client = request->client;
    uint32_t shards = client->subscribed_to[CHANNEL_SHARD];
    return kind_of(request) == CHANNEL_SHARD ? shards : client->subscribed - shards;
}

static struct subscriber *subscriber_find(const struct redis_request *request, struct bytes name)
{
    struct channel *channel = channel_find(request->client->front, kind_of(request), name);
    return map_get(&request->client->subscription_of, (uintptr_t)channel);
}

/* Its memory, including what the replica keeps for it. */
static size_t subscriber_weight(struct bytes name)
{
    return 2 * (sizeof(struct subscriber) + name.size);
}

static void set_confirmed(struct subscriber *subscriber, bool confirmed)
{
    struct redis_client *client = subscriber->client;
    struct channel *channel = subscriber->channel;
    bool was = subscriber->confirmed;
    if (was == confirmed)
        return;
    subscriber->confirmed = confirmed;
    client->subscribed = client->subscribed + confirmed - was;
    client->subscribed_to[channel->kind] = client->subscribed_to[channel->kind] + confirmed - was;
    channel->confirmed = channel->confirmed + confirmed - was;
    if (channel->kind != CHANNEL_PATTERN)
        tally_set(&client->front->tally, &channel->row, channel->confirmed);
}

static void subscriber_free(struct subscriber *subscriber)
{
    struct redis_client *client = subscriber->client;
    struct redis_front *front = client->front;
    struct channel *channel = subscriber->channel;
    if (!subscriber->local)
        stream_unsubscribe(front->carrier->replica, &subscriber->subscription);
    set_confirmed(subscriber, false);
    if (channel->kind == CHANNEL_PATTERN)
        call_return_shared(client->call, 1);
    (void)map_take(&client->subscription_of, (uintptr_t)channel);
    (void)call_hold_input(client->call, 0, subscriber_weight(channel->name));
    list_remove(&subscriber->of_client);
    list_remove(&subscriber->of_channel);
    list_remove(&subscriber->of_noticed);
    if (list_empty(&client->subscriptions))
        list_remove(&client->call->listening);
    mem_free(front->mem, subscriber, sizeof *subscriber);
    if (--channel->count == 0)
        channel_close(front, channel);
}

void pubsub_leave(struct redis_client *client)
{
    list_each (at, &client->subscriptions)
        subscriber_free(container_of(at, struct subscriber, of_client));
}

static void deliver(const struct subscriber *subscriber, struct bytes channel, struct bytes payload)
{
    static const char *const names[] = {
        [CHANNEL_PLAIN] = "message", [CHANNEL_PATTERN] = "pmessage", [CHANNEL_SHARD] = "smessage"};
    bool pattern = subscriber->channel->kind == CHANNEL_PATTERN;
    if (!subscriber->confirmed || subscriber->client->call->finished)
        return;
    struct resp *out = redis_out(subscriber->client);
    resp_header(out, RESP_PUSH, pattern ? 4 : 3);
    resp_text(out, names[subscriber->channel->kind]);
    if (pattern)
        resp_bulk(out, subscriber->channel->name);
    size_t own = pattern && payload.size > OUTPUT_TINY ? out->bytes.size : 0;
    resp_bulk(out, channel);
    resp_bulk(out, payload);
    redis_push(subscriber->client, payload, own);
}

static void on_message(struct subscription *subscription, struct bytes channel,
                       struct bytes payload)
{
    struct subscriber *subscriber = container_of(subscription, struct subscriber, subscription);
    if (subscriber->channel->kind != CHANNEL_PATTERN ||
        !(sentinel_owns(channel) || bytes_is(channel, SENTINEL_GOSSIP)))
        deliver(subscriber, channel, payload);
}

/* As with Redis, a subscriber learns from its closed connection that it has missed messages. */
static void on_gap(struct subscription *subscription)
{
    struct call *call = container_of(subscription, struct subscriber, subscription)->client->call;
    if (call->finished)
        return;
    call_log_limit(call, LIMIT_MISSED_MESSAGES);
    call_fail_text(call, GRPC_UNAVAILABLE, "the subscriber may have missed messages");
}

void pubsub_notify(struct redis_client *client, const char *channel, const char *payload)
{
    struct bytes name = bytes_text(channel);
    unsigned bit = sentinel_notices(name, false);
    list_each (at, &client->noticed) {
        const struct subscriber *subscriber = container_of(at, struct subscriber, of_noticed);
        if ((subscriber->notices & bit) != 0 && (subscriber->local || !client->uses_data))
            deliver(subscriber, name, bytes_text(payload));
    }
}

/* A NULL `name` means that there was no subscription to end. */
static void confirm(const struct redis_request *request, const struct bytes *name, uint32_t count,
                    struct resp *out)
{
    resp_header(out, RESP_PUSH, 3);
    resp_text(out, request->command->name);
    if (name == NULL)
        resp_null(out, RESP_BULK);
    else
        resp_bulk(out, *name);
    resp_count(out, count);
}

/* `total` counts what the request waits for. All of its channels are confirmed, or none. */
static void subscribe_step(struct redis_request *request)
{
    struct redis_client *client = request->client;
    if (--request->total > 0)
        return;
    struct resp *out = redis_out(client);
    for (uint32_t i = 1; i < request->count; i++) {
        struct subscriber *subscriber = subscriber_find(request, request->words[i]);
        if (request->error == NULL) {
            set_confirmed(subscriber, true);
            confirm(request, &request->words[i], subscription_count(request), out);
        } else if (subscriber != NULL && !subscriber->confirmed) {
            subscriber_free(subscriber);
        }
    }
    redis_finish(request);
}

static void on_subscribed(struct request *done, enum status status, const struct result *result)
{
    struct redis_request *request =
        redis_oldest(container_of(done, struct subscriber, subscription.request)->client);
    if (redis_succeeded(request, status, false))
        (void)redis_allowed(request, result->refusal);
    subscribe_step(request);
}

static void subscriber_add(struct redis_request *request, struct bytes name)
{
    struct redis_client *client = request->client;
    struct redis_front *front = client->front;
    struct channel *channel = channel_open(front, kind_of(request), name);
    struct subscriber *subscriber = mem_zero(front->mem, sizeof *subscriber);
    struct subscription *subscription = &subscriber->subscription;
    subscriber->client = client;
    subscriber->channel = channel;
    list_push(&client->subscriptions, &subscriber->of_client);
    list_push(&channel->subscribers, &subscriber->of_channel);
    map_put(&client->subscription_of, (uintptr_t)channel, subscriber);
    call_listen(client->call, true);
    channel->count++;
    if (!call_hold_input(client->call, subscriber_weight(name), 0))
        redis_fail(request, redis_busy);
    subscriber->local = channel->kind == CHANNEL_PLAIN &&
                        (sentinel_owns(name) ||
                         (client->uses_sentinel && !client->uses_data && sentinel_resembles(name)));
    if (subscriber->local || channel->kind == CHANNEL_PATTERN)
        subscriber->notices = sentinel_notices(name, !subscriber->local);
    list_init(&subscriber->of_noticed);
    if (subscriber->notices != 0) {
        list_push(&client->noticed, &subscriber->of_noticed);
        sentinel_note_leader(front);
        /* Applications also use patterns that begin with a wildcard. */
        client->uses_sentinel |= name.data[0] != '*' && name.data[0] != '?';
    }
    if (subscriber->local)
        return;
    request_init(&subscription->request, on_subscribed);
    subscription->request.who = &client->call->who;
    subscription->channel = channel->name;
    subscription->matches = channel->kind == CHANNEL_PATTERN ? glob_matches : NULL;
    subscription->on_message = on_message;
    subscription->on_gap = on_gap;
    request->total++;
    stream_subscribe(front->carrier->replica, subscription);
}

/* --- Commands ---------------------------------------------------------------------------------*/

void redis_publish(struct redis_request *request, struct command *command)
{
    command->kind = COMMAND_STREAM_BROADCAST;
    STREAM_COMMAND(command)->name = word_next(request);
    STREAM_COMMAND(command)->payload = word_next(request);
    if (bytes_is(STREAM_COMMAND(command)->name, SENTINEL_GOSSIP))
        redis_fail(request, "ERR the channel '%1' is reserved for the members: use another name");
}

void redis_subscribe(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    (void)out;
    if (words_left(request) > STREAM_ITEMS_MAX) {
        (void)redis_allowed(request, REFUSAL_TOO_MANY_OPS);
        return;
    }
    for (uint32_t i = 1; i < request->count; i++)
        client->uses_sentinel |= sentinel_owns(request->words[i]);
    (void)redis_begin(request, NULL);
    request->total = 1;
    while (words_left(request) > 0) {
        struct bytes name = word_next(request);
        if (subscriber_find(request, name) != NULL)
            continue;
        if (name.size > STREAM_NAME_MAX)
            (void)redis_allowed(request, REFUSAL_TOO_LARGE);
        else if (client->subscription_of.count >= SUBSCRIPTIONS_MAX ||
                 (kind_of(request) == CHANNEL_PATTERN &&
                  !call_take_shared(client->call, RESOURCE_PATTERNS, 1)))
            redis_fail(request, "ERR too many subscriptions: a connection may have 16384, and a "
                                "member 1024 to patterns");
        else
            subscriber_add(request, name);
    }
    subscribe_step(request);
}

void redis_unsubscribe(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    for (uint32_t i = 1; i < request->count; i++) {
        struct subscriber *subscriber = subscriber_find(request, request->words[i]);
        if (subscriber != NULL)
            subscriber_free(subscriber);
        confirm(request, &request->words[i], subscription_count(request), out);
    }
    if (request->count > 1 || !redis_spend(request, client->subscribed))
        return;
    list_each (at, &client->subscriptions) {
        struct subscriber *subscriber = container_of(at, struct subscriber, of_client);
        if (subscriber->channel->kind != kind_of(request))
            continue;
        confirm(request, &subscriber->channel->name, subscription_count(request) - 1, out);
        subscriber_free(subscriber);
    }
    if (out->bytes.size == 0)
        confirm(request, NULL, subscription_count(request), out);
}

void redis_pubsub_channels(struct redis_request *request, struct resp *out)
{
    struct bytes pattern = request->count > 2 ? word_next(request) : bytes_text("*");
    int64_t count = 0;
    if (words_left(request) > 0)
        redis_fail(request, redis_subcommand_syntax);
    list_each (at, &request->client->front->channels) {
        const struct channel *channel = container_of(at, struct channel, link);
        if (request->error != NULL)
            return;
        count += channel->kind == kind_of(request) &&
                 redis_list_name(request, pattern, channel->name, out);
    }
    resp_header_at(out, 0, RESP_ARRAY, count);
}

void redis_pubsub_numsub(struct redis_request *request, struct resp *out)
{
    resp_header(out, RESP_ARRAY, 2 * (int64_t)words_left(request));
    while (words_left(request) > 0 && redis_spend(request, REDIS_WORK_SEARCH)) {
        struct bytes name = word_next(request);
        struct redis_front *front = request->client->front;
        const struct channel *channel = channel_find(front, kind_of(request), name);
        uint64_t id = tally_id(name, kind_of(request) == CHANNEL_SHARD);
        (void)redis_allowed(request, redis_readable(request, name));
        resp_bulk(out, name);
        resp_count(out,
                   (channel == NULL ? 0 : channel->confirmed) + tally_elsewhere(&front->tally, id));
    }
}

void redis_pubsub_numpat(struct redis_request *request, struct resp *out)
{
    resp_count(out, request->client->front->patterns);
}
