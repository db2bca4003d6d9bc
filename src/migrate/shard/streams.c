/* Finds the streams that a move of a key prefix would part from their keys (mover.h). Streams stay
 * at the source, and no request spans two clusters. So a job could no longer be acknowledged
 * together with its result, and a state machine (doc/formats/state-machine.md) would not start.
 * Likewise, a prefix must not part a barrier's arrivals from its phase. */
#include "migrate/shard/mover.h"

#include "service/lock/keys.h"
#include "session/machine_record.h"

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

/* The value of NAME + `suffix` at the source, until its next call. Empty if the key is missing. */
static struct bytes value_of(struct mover *m, struct bytes name, const char *suffix)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct buffer key;
    buffer_init(&key, session_mem(), SIZE_MAX / 2);
    buffer_append(&key, name);
    buffer_text(&key, suffix);
    request.key = pb_bytes(buffer_bytes(&key));
    const Etcdserverpb__RangeResponse *found =
        copier_ask(&m->copier, m->source, &rpc_shard_range, &request.base);
    buffer_release(&key);
    return found != nullptr && found->n_kvs > 0 ? bytes_pb(found->kvs[0]->value) : BYTES_EMPTY;
}

static bool is_state_machine(struct mover *m, struct bytes name)
{
    return machine_is_record(value_of(m, name, "/snapshot"));
}

/* A prefix such as NAME/ covers a barrier's arrivals, NAME/PHASE/PARTY, but not its key, NAME. */
static void check_enclosing_barriers(struct mover *m)
{
    for (const char *slash = m->prefix; (slash = strchr(slash, '/')) != nullptr; slash++) {
        struct bytes name = bytes_of(m->prefix, (size_t)(slash - m->prefix));
        const char *after_phase = slash + 1 + strspn(slash + 1, "0123456789");
        bool covers_arrivals =
            *after_phase == '\0' || (after_phase > slash + 1 && *after_phase == '/');
        if (covers_arrivals && name.size > 0 && barrier_phase_of(value_of(m, name, "")) != 0)
            check_finding(
                &m->import, FINDING_PROBLEM, "barriers",
                "the barrier %s would not work in either cluster, because its arrivals "
                "would move and its phase would not. Choose a prefix that covers its name "
                "too, or delete a finished barrier with `synod barrier open`",
                check_name(name).text);
    }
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
    check_enclosing_barriers(m);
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
