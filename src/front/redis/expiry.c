/* EXPIRE, TTL, their variants, and PERSIST. An expiry is stored in the log clock's time. Unix times
 * are converted with this member's wall clock. */
#include "front/redis/internal.h"

static bool in_milliseconds(const struct redis_request *request)
{
    return request->command->name[0] == 'p';
}

static int64_t wall_ms(void)
{
    return (int64_t)(redis_wall_us() / 1000);
}

static uint32_t word_conditions(struct redis_request *request)
{
    uint32_t conditions = 0;
    while (words_left(request) > 0) {
        if (word_option(request, "nx", 0))
            conditions |= EXPIRE_IF_UNSET;
        else if (word_option(request, "xx", 0))
            conditions |= EXPIRE_IF_SET;
        else if (word_option(request, "gt", 0))
            conditions |= EXPIRE_IF_LATER;
        else if (word_option(request, "lt", 0))
            conditions |= EXPIRE_IF_EARLIER;
        else
            redis_fail_for(request, "ERR Unsupported option %w", word_next(request));
    }
    if ((conditions & EXPIRE_IF_UNSET) != 0 && conditions != EXPIRE_IF_UNSET)
        redis_fail(request, "ERR NX and XX, GT or LT options at the same time are not compatible");
    if ((conditions & EXPIRE_IF_LATER) != 0 && (conditions & EXPIRE_IF_EARLIER) != 0)
        redis_fail(request, "ERR GT and LT options at the same time are not compatible");
    return conditions;
}

/* The milliseconds from now; 0 if the time has passed. */
static uint64_t word_deadline(struct redis_request *request)
{
    int64_t now = wall_ms();
    int64_t base = strstr(request->command->name, "expireat") != NULL ? 0 : now;
    int64_t at = word_integer(request, NULL);
    if (__builtin_mul_overflow(at, in_milliseconds(request) ? 1 : 1000, &at) ||
        __builtin_add_overflow(at, base, &at))
        redis_fail(request, "ERR invalid expire time in '%n' command");
    return at > now ? (uint64_t)(at - now) : 0;
}

void redis_expire(struct redis_request *request, struct command *command)
{
    struct stream_expire *expire = &STREAM_COMMAND(command)->expire;
    command->kind = COMMAND_STREAM_EXPIRE;
    STREAM_COMMAND(command)->name = word_next(request);
    if (request->count == 2) { /* PERSIST */
        *expire = (struct stream_expire){EXPIRE_IF_SET, STREAM_NEVER};
        return;
    }
    request->at = 3; /* Redis reports a wrong option before a wrong time */
    expire->conditions = word_conditions(request);
    request->at = 2;
    expire->ms = word_deadline(request);
}

void redis_emit_expired(struct redis_request *request, const struct result *result,
                        struct resp *out)
{
    if (result->refusal == REFUSAL_NO_STREAM || result->refusal == REFUSAL_GUARD)
        resp_count(out, 0);
    else if (redis_allowed(request, result->refusal))
        resp_count(out, 1);
}

void redis_ttl(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    bool exists = redis_find(request, word_next(request), &stream);
    if (!exists || stream.expires_ms == 0) {
        resp_header(out, RESP_INTEGER, exists ? -1 : -2);
        return;
    }
    uint64_t now = replica_log_time(request->client->front->carrier->replica);
    uint64_t ms = stream.expires_ms - min_u64(now, stream.expires_ms);
    if (strstr(request->command->name, "expiretime") != NULL)
        ms += (uint64_t)wall_ms();
    resp_count(out, in_milliseconds(request) ? ms : (ms + 500) / 1000);
}

/* --- Before the first use --- */

bool expiry_is_new(const struct redis_request *request)
{
    const struct machine *machine = front_machine(request->client->front->carrier);
    return request->command->plan == redis_expire &&
           machine_era(machine)->cluster_version < CLUSTER_VERSION_STREAM_EXPIRY;
}

/* Whether the stream exists after the command, if `exists` says whether it did before. */
static bool exists_after(const struct command *command, struct bytes name, bool exists)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    if (command->kind == COMMAND_STREAM_ADD)
        return exists || (!s->add.no_create && bytes_equal(s->name, name));
    if (command->kind == COMMAND_STREAM_GROUP)
        return exists || (s->group_change.make_stream && bytes_equal(s->name, name));
    if (command->kind != COMMAND_STREAM_CHANGE)
        return exists;
    if (s->change.verb != STREAM_DELETE)
        return exists && s->change.verb != STREAM_DELETE_ALL;
    for (uint32_t i = 0; i < s->change.also_count && exists; i++)
        exists = !bytes_equal(s->change.also[i], name);
    return exists && !bytes_equal(s->name, name);
}

bool expiry_is_futile(const struct redis_request *request, const struct command *commands,
                      uint32_t at)
{
    if (!expiry_is_new(request))
        return false;
    const struct stream_command *s = STREAM_COMMAND(&commands[at]);
    struct stream_info stream;
    bool exists = streams_find(redis_streams(request), s->name, &stream);
    for (uint32_t i = 0; i < at; i++) {
        if (commands[i].kind == COMMAND_STREAM_EXPIRE)
            return false; /* that one raises the version */
        exists = exists_after(&commands[i], s->name, exists);
    }
    return !exists || (s->expire.conditions & (EXPIRE_IF_SET | EXPIRE_IF_LATER)) != 0;
}

/* A transaction runs this at its position in the log, where another client may have come first. */
void redis_expire_nothing(struct redis_request *request, struct resp *out)
{
    struct call *call = request->client->call;
    struct command command = {0};
    redis_expire(request, &command);
    if (redis_allowed(request, access_command(call, &command)) &&
        streams_expire_refusal(redis_streams(request), STREAM_COMMAND(&command),
                               machine_clock(front_machine(call->front))->now) == REFUSAL_NONE)
        redis_fail(
            request,
            "TRYAGAIN the stream changed during the transaction; its expiry was not changed");
    resp_count(out, 0);
}
