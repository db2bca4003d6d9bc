/* The table of Redis commands, and its lookup. The search is linear, so the most frequent commands
 * come first. */
#include "front/redis/internal.h"

#define OK "+OK\r\n"
#define SUBSCRIBING (REDIS_SUBSCRIBED | REDIS_PUSHED | REDIS_NO_MULTI)
#define ALWAYS (REDIS_NO_AUTH | REDIS_SUBSCRIBED | REDIS_UNQUEUED)
#define EXPIRING .plan = redis_expire, .emit = redis_emit_expired

static redis_run_fn help;

/* Redisson retries for ever if this begins with "ERR unknown command" or "NOSCRIPT". */
static const char no_scripts[] = "ERR scripts and functions are not supported: Synod serves only "
                                 "streams and pub/sub. Use MULTI for atomic changes";
static const char no_pause[] = "ERR CLIENT PAUSE is not supported by Synod: other members would "
                               "still accept writes, and failover needs no pause";
static const char no_tracking[] = "-ERR CLIENT CACHING can be called only when the client is in "
                                  "tracking mode with OPTIN or OPTOUT mode enabled\r\n";
static const char no_cluster[] = "-ERR This instance has cluster support disabled\r\n";

static const struct redis_command commands[] = {
    {"xadd", -5, .plan = redis_xadd, .emit = redis_emit_added},
    {"xack", -4, REDIS_FREES, .plan = redis_xack, .emit = redis_emit_count},
    {"xreadgroup", -7, REDIS_LARGE, .plan = redis_xreadgroup, .emit = redis_emit_taken},
    {"xread", -4, REDIS_READ, .run = redis_xread},
    {"publish", 3, REDIS_BEFORE_PUSHES, .plan = redis_publish, .emit = redis_emit_count},
    {"spublish", 3, REDIS_BEFORE_PUSHES, .plan = redis_publish, .emit = redis_emit_count},
    {"xackdel", -6, REDIS_FREES, .plan = redis_xackdel, .emit = redis_emit_fates},
    {"xnack", -7, REDIS_FREES, .plan = redis_xnack, .emit = redis_emit_nacked},
    {"xdel", -3, REDIS_FREES, .plan = redis_xdel, .emit = redis_emit_count},
    {"xdelex", -5, REDIS_FREES, .plan = redis_xdelex, .emit = redis_emit_fates},
    {"xtrim", -4, REDIS_LARGE | REDIS_FREES, .plan = redis_xtrim, .emit = redis_emit_count},
    {"xclaim", -6, REDIS_LARGE, .plan = redis_xclaim, .emit = redis_emit_claimed},
    {"xautoclaim", -6, REDIS_LARGE, .plan = redis_xautoclaim, .emit = redis_emit_autoclaimed},
    {"xsetid", -3, .plan = redis_xsetid, .emit = redis_emit_changed},
    {"xcfgset", -4, .plan = redis_xcfgset, .emit = redis_emit_changed},
    {"xlen", 2, REDIS_READ, .run = redis_xlen},
    {"xrange", -4, REDIS_READ, .run = redis_xrange},
    {"xrevrange", -4, REDIS_READ, .run = redis_xrange},
    {"xpending", -3, REDIS_READ, .run = redis_xpending},
    {"xgroup", -2, .flags = REDIS_FAMILY},
    {"xgroup|create", -5, .plan = redis_xgroup_create, .emit = redis_emit_group},
    {"xgroup|setid", -5, .plan = redis_xgroup_setid, .emit = redis_emit_group},
    {"xgroup|destroy", 4, REDIS_FREES, .plan = redis_xgroup_destroy, .emit = redis_emit_group},
    {"xgroup|createconsumer", 5, .plan = redis_xgroup_consumer, .emit = redis_emit_group},
    {"xgroup|delconsumer", 5, REDIS_LARGE | REDIS_FREES, .plan = redis_xgroup_consumer,
     .emit = redis_emit_group},
    {"xgroup|help", 2, .run = help},
    {"xinfo", -2, .flags = REDIS_FAMILY},
    {"xinfo|stream", -3, REDIS_READ, .run = redis_xinfo_stream},
    {"xinfo|groups", 3, REDIS_READ, .run = redis_xinfo_groups},
    {"xinfo|consumers", 4, REDIS_READ, .run = redis_xinfo_consumers},
    {"xinfo|help", 2, .run = help},

    {"multi", 1, REDIS_UNQUEUED, .run = redis_multi},
    {"exec", 1, REDIS_UNQUEUED | REDIS_BEFORE_PUSHES, .run = redis_exec},
    {"discard", 1, REDIS_UNQUEUED, .run = redis_discard},

    {"del", -2, REDIS_FREES, .plan = redis_del, .emit = redis_emit_count},
    {"unlink", -2, REDIS_FREES, .plan = redis_del, .emit = redis_emit_count},
    {"flushall", -1, REDIS_LARGE | REDIS_FREES, .plan = redis_flush, .emit = redis_emit_changed},
    {"flushdb", -1, REDIS_LARGE | REDIS_FREES, .plan = redis_flush, .emit = redis_emit_changed},
    {"expire", -3, REDIS_FREES, EXPIRING},
    {"pexpire", -3, REDIS_FREES, EXPIRING},
    {"expireat", -3, REDIS_FREES, EXPIRING},
    {"pexpireat", -3, REDIS_FREES, EXPIRING},
    {"persist", 2, EXPIRING},
    {"ttl", 2, REDIS_READ, .run = redis_ttl},
    {"pttl", 2, REDIS_READ, .run = redis_ttl},
    {"expiretime", 2, REDIS_READ, .run = redis_ttl},
    {"pexpiretime", 2, REDIS_READ, .run = redis_ttl},
    {"exists", -2, REDIS_READ, .run = redis_exists},
    {"dbsize", 1, REDIS_READ, .run = redis_dbsize},
    {"type", 2, REDIS_READ, .run = redis_type},
    {"keys", 2, REDIS_READ, .run = redis_keys},
    {"scan", -2, REDIS_READ, .run = redis_scan},

    {"subscribe", -2, SUBSCRIBING, .run = redis_subscribe},
    {"psubscribe", -2, SUBSCRIBING | REDIS_PATTERN, .run = redis_subscribe},
    {"ssubscribe", -2, SUBSCRIBING | REDIS_SHARD, .run = redis_subscribe},
    {"unsubscribe", -1, REDIS_SUBSCRIBED | REDIS_PUSHED, .run = redis_unsubscribe},
    {"punsubscribe", -1, REDIS_SUBSCRIBED | REDIS_PUSHED | REDIS_PATTERN, .run = redis_unsubscribe},
    {"sunsubscribe", -1, REDIS_SUBSCRIBED | REDIS_PUSHED | REDIS_SHARD, .run = redis_unsubscribe},
    {"pubsub", -2, .flags = REDIS_FAMILY},
    {"pubsub|channels", -2, .run = redis_pubsub_channels},
    {"pubsub|numsub", -2, .run = redis_pubsub_numsub},
    {"pubsub|numpat", 2, .run = redis_pubsub_numpat},
    {"pubsub|shardchannels", -2, REDIS_SHARD, .run = redis_pubsub_channels},
    {"pubsub|shardnumsub", -2, REDIS_SHARD, .run = redis_pubsub_numsub},
    {"pubsub|help", 2, .run = help},

    {"sentinel", -2, .flags = REDIS_FAMILY},
    {"sentinel|get-master-addr-by-name", 3, .run = redis_sentinel_address},
    {"sentinel|masters", 2, .run = redis_sentinel_masters},
    {"sentinel|master", 3, .run = redis_sentinel_master},
    {"sentinel|sentinels", 3, .run = redis_sentinel_sentinels},
    {"sentinel|replicas", 3, .run = redis_sentinel_replicas},
    {"sentinel|slaves", 3, .run = redis_sentinel_replicas},
    {"sentinel|myid", 2, .run = redis_sentinel_myid},
    {"sentinel|ckquorum", 3, REDIS_NO_MULTI, .run = redis_sentinel_ckquorum},
    {"sentinel|help", 2, .run = help},

    {"ping", -1, REDIS_SUBSCRIBED, .run = redis_ping},
    {"hello", -1, REDIS_NO_AUTH | REDIS_NO_MULTI, .run = redis_hello},
    {"auth", -2, REDIS_NO_AUTH | REDIS_NO_MULTI, .run = redis_auth},
    {"quit", -1, ALWAYS, .run = redis_quit},
    {"reset", 1, ALWAYS, .run = redis_reset},
    {"echo", 2, .run = redis_echo},
    {"select", 2, .run = redis_select},
    {"time", 1, .run = redis_time},
    {"info", -1, .run = redis_info},
    {"wait", 3, .run = redis_wait},
    {"role", 1, .reply = "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"}, /* every member takes writes */
    {"cluster", -2, .reply = no_cluster},
    {"readonly", 1, .reply = no_cluster},
    {"readwrite", 1, .reply = no_cluster},
    {"asking", 1, .reply = no_cluster},
    {"command", -1, .run = redis_command},
    {"client", -2, .flags = REDIS_FAMILY},
    {"client|id", 2, .run = redis_client_id},
    {"client|setname", 3, .run = redis_client_setname},
    {"client|getname", 2, .run = redis_client_getname},
    {"client|setinfo", 4, .run = redis_client_setinfo},
    {"client|info", 2, .run = redis_client_info},
    {"client|list", -2, .run = redis_client_list},
    {"client|kill", -3, .run = redis_client_kill},
    {"client|unblock", -3, .run = redis_client_unblock},
    {"client|no-evict", 3, .run = redis_client_switch},
    {"client|no-touch", 3, .run = redis_client_switch},
    {"client|tracking", -3, .run = redis_client_tracking},
    {"client|trackinginfo", 2, .run = redis_client_trackinginfo},
    {"client|caching", 3, .reply = no_tracking},
    {"client|getredir", 2, .reply = ":-1\r\n"},
    {"client|pause", -3, .error = no_pause},
    {"client|unpause", 2, .reply = OK},
    {"client|reply", 3, REDIS_NO_MULTI, .run = redis_client_reply},
    {"client|help", 2, .run = help},
    {"config", -2, .flags = REDIS_FAMILY},
    {"config|get", -3, .run = redis_config_get},
    {"config|set", -4, .run = redis_config_set},
    {"config|resetstat", 2, .reply = OK},
    {"config|help", 2, .run = help},
    {"eval", -3, .error = no_scripts},
    {"eval_ro", -3, .error = no_scripts},
    {"evalsha", -3, .error = no_scripts},
    {"evalsha_ro", -3, .error = no_scripts},
    {"fcall", -3, .error = no_scripts},
    {"fcall_ro", -3, .error = no_scripts},
    {"script", -2, .flags = REDIS_FAMILY},
    {"script|flush", -2, .reply = OK},
    {"script|load", 3, .error = no_scripts},
    {"script|exists", -3, .error = no_scripts},
    {"script|kill", 2, .error = no_scripts},
    {"script|debug", 3, .error = no_scripts},
    {"script|help", 2, .run = help},
    {"function", -2, .flags = REDIS_FAMILY},
    {"function|flush", -2, .reply = OK}, /* there are none */
    {"function|list", -2, .reply = "*0\r\n"},
    {"function|load", -3, .error = no_scripts},
    {"function|delete", 3, .error = no_scripts},
    {"function|dump", 2, .error = no_scripts},
    {"function|restore", -3, .error = no_scripts},
    {"function|kill", 2, .error = no_scripts},
    {"function|stats", 2, .error = no_scripts},
    {"function|help", 2, .run = help},
    /* A web page can make a browser POST to this port, and the body would run as inline
     * commands. */
    {"post", -1, ALWAYS, .run = redis_hang_up},
    {"host:", -1, ALWAYS, .run = redis_hang_up},
};

/* NULL for a row that is no subcommand. */
static const char *subcommand_of(const struct redis_command *command)
{
    const char *bar = strchr(command->name, '|');
    return bar == NULL ? NULL : bar + 1;
}

/* HELP is the last row of its command's subcommands. */
static void help(struct redis_request *request, struct resp *out)
{
    const struct redis_command *at = request->command;
    while (subcommand_of(at) != NULL)
        at--;
    resp_header(out, RESP_ARRAY, request->command - at + 1);
    resp_status(out, "Subcommands, with the arguments that they have in Redis:");
    while (at < request->command)
        resp_status(out, subcommand_of(++at));
}

void redis_look_up(struct redis_request *request)
{
    const struct redis_command *at = commands;
    while (!word_is(request->words[0], at->name) || subcommand_of(at) != NULL) {
        if (++at == commands + COUNT_OF(commands)) {
            redis_fail(request, "ERR unknown command '%0', with args beginning with: %*");
            return;
        }
    }
    if (at->flags == REDIS_FAMILY && request->count > 1) {
        while (!word_is(request->words[1], subcommand_of(++at))) {
            if (at->run == help) {
                redis_fail(request, "ERR unknown subcommand '%1'. Try %U HELP.");
                return;
            }
        }
    }
    request->command = at;
    if (at->arity > 0 ? (int)request->count != at->arity : (int)request->count < -at->arity)
        redis_fail(request, redis_arity);
    else if (at->error != NULL)
        redis_fail(request, at->error);
}
