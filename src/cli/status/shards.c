/* The field `shards` of a status: its table, the names that only a user may see, and prefixes with
 * two owners. */
#include "cli/status/survey.h"

#include "base/unicode.h"
#include "cli/shard/shard.h"

#include <synod_shard.pb-c.h>

static json_t *escaped(struct bytes bytes)
{
    struct buffer text;
    buffer_init(&text, cli_mem(), SIZE_MAX / 2);
    buffer_escaped(&text, bytes);
    json_t *string = json_stringn(text.size > 0 ? (const char *)text.data : "", text.size);
    buffer_release(&text);
    return string;
}

/* A target has one prefix, so the other cluster's ID identifies a record. */
static void name_record(json_t *record, const Synod__V1__ShardRecord *listed)
{
    char id[24];
    snprintf(id, sizeof id, "%" PRIx64, listed->cluster);
    if (strcmp(field_text(record, "cluster_id"), id) != 0)
        return;
    json_t *endpoints = json_array();
    for (const char *at = listed->endpoints; *at != '\0';) {
        size_t size = strcspn(at, ",");
        json_array_append_new(endpoints, escaped(bytes_of(at, size)));
        at += size + (at[size] == ',');
    }
    json_object_set_new(record, "prefix", escaped(bytes_pb(listed->prefix)));
    json_object_set_new(record, "endpoints", endpoints);
}

void shards_name(struct survey *survey, struct session *session)
{
    static const struct rpc_method list = {"/synod.v1.Shard/List",
                                           &synod__v1__shard_response__descriptor, NULL};
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    json_t *shards = json_object_get(survey->best, "shards");
    json_t *moves = json_object_get(shards, "moves");
    if (!json_is_true(json_object_get(shards, "hidden")) || !status_serves(survey->best) ||
        session_try(session, &list, &request.base) != EXIT_CODE_OK)
        return;
    const Synod__V1__ShardResponse *response = session_response(session);
    if (response->own != NULL)
        name_record(json_object_get(shards, "own"), response->own);
    for (size_t i = 0; i < response->n_moves; i++) {
        for (size_t j = 0; j < json_array_size(moves); j++)
            name_record(json_array_get(moves, j), response->moves[i]);
    }
    json_object_set_new(shards, "hidden", json_false());
}

void shards_compare(struct survey *survey, struct session *session)
{
    json_t *health = json_object_get(survey->best, "verdict");
    if (json_object_size(survey->foreign) == 0)
        return;
    json_t *warnings = shard_two_owners(session);
    if (json_array_size(warnings) > 0) {
        json_array_extend(warnings, json_object_get(health, "findings"));
        json_object_set(health, "findings", warnings);
    }
    if (json_array_size(warnings) > 0 && strcmp(field_text(health, "health"), "unavailable") != 0) {
        json_object_set_new(health, "health", json_string("degraded"));
        json_object_set_new(health, "text", json_string("Degraded: a prefix has two owners"));
    }
    json_decref(warnings);
}

static void add_row(struct table *table, const json_t *record, const char *direction,
                    bool addresses)
{
    const json_t *endpoints = json_object_get(record, "endpoints");
    const char *prefix = json_string_value(json_object_get(record, "prefix"));
    const char *first = json_string_value(json_array_get(endpoints, 0));
    table_cell(table, "%s",
               prefix == NULL      ? "(hidden)"
               : prefix[0] == '\0' ? "(all keys)"
                                   : prefix);
    table_cell(table, "%s", field_text(record, "state"));
    table_cell(table, "%s %s", direction, field_text(record, "cluster_id"));
    if (addresses)
        table_cell(table, "%s%s", first != NULL ? first : "-",
                   json_array_size(endpoints) > 1 ? ",..." : "");
}

void shards_print(const json_t *shards, size_t columns, FILE *out)
{
    const json_t *own = json_object_get(shards, "own");
    const json_t *moves = json_object_get(shards, "moves");
    struct table table;
    if (shards == NULL)
        return;
    bool hidden = json_is_true(json_object_get(shards, "hidden"));
    bool addresses = !hidden && json_array_size(moves) > 0;
    table_init(&table, (const char *const[]){"PREFIX", "STATE", "CLUSTER",
                                             addresses ? "ENDPOINTS" : NULL, NULL});
    if (json_is_object(own))
        add_row(&table, own, "from", addresses);
    for (size_t i = 0; i < json_array_size(moves); i++)
        add_row(&table, json_array_get(moves, i), "to", addresses);
    if (table_width(&table) > columns)
        table_hide(&table, "CLUSTER");
    table_print(&table, out);
    table_release(&table);
    fputs(hidden ? "Authentication is enabled: add --user to see prefixes and endpoints.\n\n"
                 : "\n",
          out);
}
