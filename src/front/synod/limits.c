/* The service synod.v1.Limits. It changes and lists this member's limits, without the log. */
#include "front/server/rates.h"
#include "front/server/space_limits.h"
#include "front/synod/internal.h"
#include "front/synod/limit_store.h"

/* A response waits this long for the disk, which is less than the commands' default timeout. */
#define SAVE_WAIT_MS 3000

/* The state of a call that has changed the limits. */
struct change {
    struct limit_waiter waiter;
    struct timer timer;
    const char *warning;
    struct client_limit limit; /* for the response; without a name: none */
    uint8_t name[];
};

static Synod__V1__Limit *limit_message(struct front *front, const struct client_limit *limit)
{
    Synod__V1__Limit *message = message_new(&front->arena, &synod__v1__limit__descriptor);
    message->subject = (Synod__V1__Limit__Subject)limit->subject;
    message->name = message_data(limit->name);
    message->writes = limit->writes;
    message->write_bytes = limit->write_bytes;
    message->read_bytes = limit->read_bytes;
    message->space = limit->space;
    message->warn_only = limit->warn_only;
    return message;
}

static void reply(struct call *call)
{
    struct front *front = call->front;
    const struct limit_store *store = front->limit_store;
    const struct change *change = call->state;
    Synod__V1__LimitsResponse response = SYNOD__V1__LIMITS_RESPONSE__INIT;
    response.n_limits = store->count;
    response.limits = arena_alloc(&front->arena, store->count * sizeof *response.limits);
    for (uint32_t i = 0; i < store->count; i++) {
        const struct client_limit *limit = &store->limits[i];
        Synod__V1__Limit *message = response.limits[i] = limit_message(front, limit);
        if (limit->subject == SUBJECT_PREFIX) {
            struct space_limit_state state = space_limits_state(front, limit);
            message->exceeded = state.exceeded;
            message->used = state.used;
            message->counting = state.counting;
        } else {
            message->exceeded = rates_exceeded(front, limit);
        }
    }
    /* If a change no longer waits, its write has ended, even if a later one has begun. */
    bool saving = change != NULL ? !list_empty(&change->waiter.link) : store->saving;
    response.file_error =
        arena_string(&front->arena, bytes_text(saving ? "its disk has not finished writing them"
                                                      : store->file_error));
    if (change != NULL && change->limit.name.size > 0)
        response.limit = limit_message(front, &change->limit);
    if (change != NULL && change->warning != NULL)
        response.warning = arena_string(&front->arena, bytes_text(change->warning));
    reply_now(call, &response.base);
}

static void on_slow_disk(struct timer *timer)
{
    call_wake(container_of(timer, struct change, timer)->waiter.call);
}

static void change_over(struct call *call)
{
    struct change *change = call->state;
    list_remove(&change->waiter.link);
    timer_clear(front_timers(call->front), &change->timer);
}

/* Replaces the member's limits, and responds once they are saved. */
static struct change *commit(struct call *call, const struct client_limit *limits, uint32_t count,
                             struct client_limit shown)
{
    struct front *front = call->front;
    struct change *change = call_state(call, sizeof *change + shown.name.size);
    change->limit = shown;
    change->limit.name = bytes_copy(change->name, shown.name);
    change->waiter = (struct limit_waiter){.call = call};
    list_init(&change->waiter.link);
    list_push(&front->limit_store->waiters, &change->waiter.link);
    timer_init(&change->timer, on_slow_disk);
    timer_set(front_timers(front), &change->timer, SAVE_WAIT_MS);
    limit_store_replace(front->limit_store, limits, count);
    return change;
}

/* These two return false if the call has failed. */
static bool read_limit(struct call *call, const Synod__V1__Limit *message,
                       struct client_limit *ret_limit)
{
    char line[256];
    struct text error = text_of(line, sizeof line);
    *ret_limit = (struct client_limit){0};
    if (message != NULL)
        *ret_limit = (struct client_limit){(enum limit_subject)message->subject,
                                           message_bytes(message->name),
                                           message->writes,
                                           message->write_bytes,
                                           message->read_bytes,
                                           message->space,
                                           message->warn_only};
    text_add(&error, "synod: ");
    return call_require(call, limit_name_check(ret_limit, &call->front->arena, &error), line);
}

static bool check(struct call *call, struct client_limit *limits, uint32_t count)
{
    char line[256];
    struct text error = text_of(line, sizeof line);
    text_add(&error, "synod: ");
    return call_require(call, limits_check(limits, count, &error), line);
}

/* Copies the limits of all other subjects, with space for one more. `ret_current` gets the
 * subject's own limit, or zeros. */
static struct client_limit *others_than(struct front *front, const struct client_limit *subject,
                                        uint32_t *ret_count, struct client_limit *ret_current)
{
    const struct limit_store *store = front->limit_store;
    struct client_limit *limits = arena_alloc(&front->arena, (store->count + 1) * sizeof *limits);
    *ret_count = 0;
    *ret_current = (struct client_limit){0};
    for (uint32_t i = 0; i < store->count; i++) {
        if (limit_compare(&store->limits[i], subject) == 0)
            *ret_current = store->limits[i];
        else
            limits[(*ret_count)++] = store->limits[i];
    }
    return limits;
}

static void audit_limit(struct call *call, const struct client_limit *limit)
{
    static const char *const subjects[] = {"limited_user", "limited_host", "limited_prefix"};
    static const char *const names[] = {"writes", "write_bytes", "read_bytes", "space"};
    const uint64_t amounts[] = {limit->writes, limit->write_bytes, limit->read_bytes, limit->space};
    char line[2048];
    struct text fields = text_of(line, sizeof line);
    describe_text(&fields, subjects[limit->subject], limit->name);
    for (size_t i = 0; i < COUNT_OF(amounts); i++) {
        if (amounts[i] != 0)
            describe_number(&fields, names[i], (int64_t)amounts[i]);
    }
    if (limit->warn_only)
        text_add(&fields, ",\"warn_only\":true");
    audit_fields(call, &fields);
}

static const char *user_warning(const struct users *users, struct bytes name)
{
    if (!users->enabled)
        return "authentication is disabled, so clients have no user; limit their host instead";
    return users_find(users, name) == NULL ? "this user does not exist" : NULL;
}

static void call_set(struct call *call, const void *message)
{
    const Synod__V1__SetLimitRequest *request = message;
    struct client_limit limit;
    struct client_limit current;
    uint32_t count;
    if (!read_limit(call, request->limit, &limit) || !check(call, &limit, 1))
        return;
    struct client_limit *limits = others_than(call->front, &limit, &count, &current);
    if (!request->replace) {
        limit.writes = limit.writes != 0 ? limit.writes : current.writes;
        limit.write_bytes = limit.write_bytes != 0 ? limit.write_bytes : current.write_bytes;
        limit.read_bytes = limit.read_bytes != 0 ? limit.read_bytes : current.read_bytes;
    }
    limits[count++] = limit;
    if (!check(call, limits, count))
        return;
    if (request->validate_only) {
        reply(call);
        return;
    }
    audit_limit(call, &limit);
    struct change *change = commit(call, limits, count, limit);
    if (limit.subject == SUBJECT_USER)
        change->warning = user_warning(front_users(call->front), limit.name);
    uint64_t quota = front_status(call->front)->quota_bytes;
    if (quota != 0 && limit.space > quota)
        change->warning = "this is more than the quota, so the store may be full first";
}

/* It saves even if nothing changes, because an earlier attempt may have failed to. */
static void call_remove(struct call *call, const void *message)
{
    const Synod__V1__RemoveLimitRequest *request = message;
    struct client_limit limit;
    struct client_limit current;
    uint32_t count;
    if (!read_limit(call, request->limit, &limit))
        return;
    if (request->validate_only) {
        reply(call);
        return;
    }
    const struct client_limit *limits = others_than(call->front, &limit, &count, &current);
    audit_limit(call, &(struct client_limit){.subject = limit.subject, .name = limit.name});
    (void)commit(call, limits, count, current);
}

static void call_replace(struct call *call, const void *message)
{
    const Synod__V1__ReplaceLimitsRequest *request = message;
    char line[32];
    struct text fields = text_of(line, sizeof line);
    /* One limit more than the store takes is enough for limits_check to refuse the request. */
    uint32_t count = (uint32_t)min_u64(request->n_limits, LIMIT_STORE_MAX + 1);
    struct client_limit *limits = arena_alloc(&call->front->arena, (count + 1) * sizeof *limits);
    for (uint32_t i = 0; i < count; i++) {
        if (!read_limit(call, request->limits[i], &limits[i]))
            return;
    }
    if (!check(call, limits, count))
        return;
    describe_number(&fields, "limits", count);
    audit_fields(call, &fields);
    (void)commit(call, limits, count, (struct client_limit){0});
}

static void call_list(struct call *call, const void *message)
{
    (void)message;
    reply(call);
}

#define ALWAYS .access = ACCESS_ROOT, .exempt = true, .diagnostic = true
#define CHANGES ALWAYS, .woken = reply, .over = change_over

const struct method limit_methods[] = {
    {"Set", "/synod/v1/limits/set", CHANGES, .request = call_set},
    {"Remove", "/synod/v1/limits/remove", CHANGES, .request = call_remove},
    {"Replace", "/synod/v1/limits/replace", CHANGES, .request = call_replace},
    {"List", "/synod/v1/limits/list", ALWAYS, .request = call_list},
    {0},
};
