/* Answers of the cluster as JSON. */
#include "cli/cli.h"

void json_header(struct json *json, const Etcdserverpb__ResponseHeader *header)
{
    if (header == NULL)
        return;
    json_object_begin(json, "header");
    json_id(json, "cluster_id", header->cluster_id);
    json_id(json, "member_id", header->member_id);
    json_i64(json, "revision", header->revision);
    json_u64(json, "term", header->raft_term);
    json_object_end(json);
}

void json_key_value(struct json *json, const char *key, const Mvccpb__KeyValue *pair,
                    bool with_value)
{
    if (pair == NULL)
        return;
    json_object_begin(json, key);
    json_bytes(json, "key", bytes_pb(pair->key));
    if (with_value)
        json_bytes(json, "value", bytes_pb(pair->value));
    json_i64(json, "create_revision", pair->create_revision);
    json_i64(json, "mod_revision", pair->mod_revision);
    json_i64(json, "version", pair->version);
    if (pair->lease != 0)
        json_id(json, "lease", (uint64_t)pair->lease);
    json_object_end(json);
}
