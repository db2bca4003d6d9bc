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
