/* Finds the streams that a move of a key prefix would part from their keys (mover.h). Streams stay
 * at the source, and no request spans two clusters. So a job could no longer be acknowledged
 * together with its result, and a state machine (doc/formats/state-machine.md) would not start. */
#include "migrate/shard/mover.h"

#include <jansson.h>
#include <synod_stream.pb-c.h>

static constexpr uint64_t NAMED_MAX = 10;

static const struct rpc_method rpc_describe = {"/synod.v1.Stream/Describe",
                                               &synod__v1__describe_response__descriptor, nullptr};

struct names {
    char data[600];
    uint64_t count;
    uint64_t named;
};

static void names_add(struct names *names, struct bytes name)
{
    size_t size = strlen(names->data);
    struct check_name quoted = check_name(name);
    bool fits = size + strlen(", ") + strlen(quoted.text) < sizeof names->data;
    if (names->count++ >= NAMED_MAX || !fits)
        return;
    (void)snprintf(names->data + size, sizeof names->data - size, "%s%s", size > 0 ? ", " : "",
                   quoted.text);
    names->named++;
}

/* Completes the list. */
static struct check_name names_rest(const struct names *names)
{
    struct check_name rest = {""};
    if (names->count > names->named)
        (void)snprintf(rest.text, sizeof rest.text, " and %" PRIu64 " more",
                       names->count - names->named);
    return rest;
}

/* Does the key NAME/snapshot hold the record of a state machine? */
static bool is_state_machine(struct mover *m, struct bytes name)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct buffer key;
    buffer_init(&key, session_mem(), SIZE_MAX / 2);
    buffer_append(&key, name);
    buffer_text(&key, "/snapshot");
    request.key = pb_bytes(buffer_bytes(&key));
    const Etcdserverpb__RangeResponse *found =
        copier_ask(&m->copier, m->source, &rpc_shard_range, &request.base);
    buffer_release(&key);
    if (found == nullptr || found->n_kvs == 0 || found->kvs[0]->value.len == 0)
        return false;
    ProtobufCBinaryData value = found->kvs[0]->value;
    json_t *record = json_loadb((const char *)value.data, value.len, 0, nullptr);
    bool is_record = json_integer_value(json_object_get(record, "format")) == 1 &&
                     json_is_string(json_object_get(record, "position")) &&
                     json_is_string(json_object_get(record, "sha256"));
    json_decref(record);
    return is_record;
}

/* A prefix such as NAME/s covers keys of a state machine, but not the name of its log. */
static void find_enclosing_machines(struct mover *m, struct names *machines)
{
    static const char *const keys[] = {"snapshot", "seal", "permit", "lock/"};
    for (const char *slash = m->prefix; (slash = strchr(slash, '/')) != nullptr; slash++) {
        struct bytes name = bytes_of(m->prefix, (size_t)(slash - m->prefix));
        struct bytes rest = bytes_text(slash + 1);
        bool covers_key = false;
        for (size_t i = 0; i < COUNT_OF(keys); i++)
            covers_key |= bytes_begin(bytes_text(keys[i]), rest);
        if (covers_key && !bytes_begin(bytes_text("log"), rest) && is_state_machine(m, name))
            names_add(machines, name);
    }
}

static void find_streams(struct mover *m, struct names *streams, struct names *machines)
{
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    Synod__V1__DescribeResponse *page = nullptr;
    const struct bytes log = bytes_text("/log");
    request.prefix = pb_text(m->prefix);
    for (bool more = true;
         more && copier_ask(&m->copier, m->source, &rpc_describe, &request.base) != nullptr;) {
        synod__v1__describe_response__free_unpacked(page, nullptr);
        page = session_take_response(m->source);
        for (size_t i = 0; i < page->n_streams; i++) {
            struct bytes name = bytes_pb(page->streams[i]->name);
            names_add(streams, name);
            request.after = page->streams[i]->name;
            if (name.size < log.size || !bytes_equal(bytes_from(name, name.size - log.size), log))
                continue;
            struct bytes machine = bytes_of(name.data, name.size - log.size);
            if (is_state_machine(m, machine))
                names_add(machines, machine);
        }
        more = page->more && page->n_streams > 0;
    }
    synod__v1__describe_response__free_unpacked(page, nullptr);
}

void mover_check_streams(struct mover *m)
{
    struct names streams = {};
    struct names machines = {};
    const char *remedy = m->import.check.split
                             ? "Choose a prefix that does not cover them"
                             : "To move all data, restore a backup into the new cluster instead";
    if (m->from_etcd)
        return;
    find_streams(m, &streams, &machines);
    find_enclosing_machines(m, &machines);
    if (machines.count > 0)
        check_finding(&m->import, FINDING_PROBLEM, "state_machines",
                      "these state machines would not start in either cluster, because their keys "
                      "would move and their logs would not: %s%s. %s",
                      machines.data, names_rest(&machines).text, remedy);
    bool was_reported = m->approved && risk_accepted(&m->import, RISK_STREAMS);
    if (streams.count > 0 && machines.count == 0 && !was_reported)
        check_risk(&m->import, RISK_STREAMS,
                   "these queues and topics would stay at the source, so no request could use one "
                   "of them together with a moved key: %s%s. %s",
                   streams.data, names_rest(&streams).text, remedy);
}
