/* The `shards` section of /status.json, and the shard metrics: the state of each key prefix that is
 * moving, or has moved, between clusters.
 *
 * /status.json needs no authentication, and a prefix is part of a key. So while authentication is
 * enabled, records omit the prefix and endpoints. An authenticated user gets them from
 * Shard/List. */
#include "monitor/shards.h"

#include "base/unicode.h"
#include "monitor/monitor.h"
#include "service/shard/command.h"

#include <jansson.h>

static const char *const states[] = {
    [SHARD_RECEIVING] = "receiving", [SHARD_ACTIVE] = "active",   [SHARD_FROZEN] = "frozen",
    [SHARD_MOVED] = "moved",         [SHARD_DROPPED] = "dropped",
};

bool monitor_shard_state(const struct machine *machine, uint32_t index, const char **ret_name,
                         uint32_t *ret_count)
{
    struct shard shard;
    if (index >= COUNT_OF(states) - SHARD_RECEIVING)
        return false;
    unsigned phase = SHARD_RECEIVING + index;
    *ret_name = states[phase];
    *ret_count = shard_own(machine, &shard) && shard.phase == phase;
    for (uint32_t i = 0; shard_move_at(machine, i, &shard); i++)
        *ret_count += shard.phase == phase;
    return true;
}

static json_t *escaped(struct bytes bytes)
{
    char buffer[4 * SHARD_ENDPOINTS_MAX + 1];
    struct text text = text_of(buffer, sizeof buffer);
    text_escaped(&text, bytes);
    return json_stringn(buffer, text.size);
}

static json_t *endpoints_of(struct bytes rest)
{
    json_t *list = json_array();
    while (rest.size > 0)
        json_array_append_new(list, escaped(bytes_cut(&rest, ',')));
    return list;
}

static json_t *record_of(const struct shard *shard, bool hidden)
{
    json_t *record = json_pack("{ss so sI}", "state", states[shard->phase], "cluster_id",
                               json_sprintf("%" PRIx64, shard->cluster), "revision",
                               (json_int_t)shard->revision);
    if (hidden)
        return record;
    json_object_set_new(record, "prefix", escaped(shard->prefix));
    json_object_set_new(record, "endpoints", endpoints_of(shard->endpoints));
    return record;
}

/* These are steps of a planned operation, so they do not change the cluster's health status. */
static void add_warning(json_t *warnings, const char *kind, json_t *text, const char *advice)
{
    json_array_append_new(warnings,
                          json_pack("{ss so ss}", "kind", kind, "text", text, "advice", advice));
}

static void add_receiving(json_t *warnings, const struct shard *own)
{
    add_warning(warnings, "receiving",
                json_sprintf("this cluster is receiving keys from %s %" PRIx64
                             ", and refuses clients until the move ends",
                             own->from_etcd ? "the etcd cluster" : "cluster", own->cluster),
                own->from_etcd
                    ? "If `synod import --live` was interrupted, run it again, or add `--abort`."
                    : "If `synod shard split` was interrupted, run it again.");
}

static void add_unconfirmed(json_t *warnings, const struct shard *move)
{
    add_warning(warnings, "unconfirmed move",
                json_sprintf("this cluster was restored or recovered, and no longer refers clients "
                             "to cluster %" PRIx64 " for a moved prefix",
                             move->cluster),
                "Unless this is a test copy, run `synod shard repair PREFIX --to TARGET`.");
}

json_t *shards_document(struct machine *machine)
{
    struct shard shard;
    uint32_t undropped = 0;
    if (!fence_active(machine))
        return NULL;
    bool hidden = machine_users(machine)->enabled;
    json_t *own = json_null();
    json_t *moves = json_array();
    json_t *warnings = json_array();
    if (shard_own(machine, &shard)) {
        own = record_of(&shard, hidden);
        json_object_set_new(own, "from_etcd", json_boolean(shard.from_etcd));
        if (shard.phase == SHARD_RECEIVING)
            add_receiving(warnings, &shard);
    }
    for (uint32_t i = 0; shard_move_at(machine, i, &shard); i++) {
        json_array_append_new(moves, record_of(&shard, hidden));
        undropped += shard.phase == SHARD_MOVED;
        if (shard.phase != SHARD_FROZEN && shard.endpoints.size == 0)
            add_unconfirmed(warnings, &shard);
    }
    if (undropped > 0)
        add_warning(warnings, "not dropped",
                    json_sprintf("the old keys of %" PRIu32 " moved %s still use space here",
                                 undropped, undropped == 1 ? "prefix" : "prefixes"),
                    "Once the target serves, delete them with `synod shard drop PREFIX`.");
    return json_pack("{so so sb so}", "own", own, "moves", moves, "hidden", hidden, "findings",
                     warnings);
}
