/*
 * The Consul oracles (oracle.h): compare members' states, results and blocking queries with the
 * model, and check session lifetimes and lock-delays in true time.
 */
#include "sim/consul/oracle.h"

/* A waiter is marked in the loop iteration that applies the change, and finished in the next. */
#define ITERATIONS_OVERDUE_MAX 2u

/* The first member that reaches a version is read; the digest shows that the others are the same.
 */
void consul_oracle_state(struct oracle *o, const struct machine *machine, bool installed)
{
    const struct consul_model *m = o->truth->consul;
    if (m == NULL)
        return;
    uint64_t slot = machine_slot(machine);
    struct consul_version *version = consul_model_at(m, slot);
    if (version->compared && !installed && consul_indexes(machine)->latest == version->latest)
        return;
    version->compared = true;
    struct plain_state state;
    struct plain_contents contents;
    bool whole = plain_load(machine, &state);
    plain_hash(&state, &contents);
    demand(o, contents.failed_probes == version->contents.failed_probes, "consul",
           "the critical probed checks are %" PRIx64 ", not %" PRIx64 ", at slot %" PRIu64,
           contents.failed_probes, version->contents.failed_probes, slot);
    demand(o, whole, "consul", "a record is missing from an index at slot %" PRIu64, slot);
    for (uint32_t view = 0; view < VIEWS; view++)
        demand(o, contents.views[view] == version->contents.views[view], "consul",
               "view %u has the wrong content at slot %" PRIu64, view, slot);
    for (uint32_t view = 0; view < VIEWS; view++) {
        uint64_t index = plain_index(machine, view);
        demand(o, index == version->indexes[view], "consul",
               "view %u has index %" PRIu64 ", not %" PRIu64 ", at slot %" PRIu64, view, index,
               version->indexes[view], slot);
    }
    demand(o, consul_indexes(machine)->latest == version->latest, "consul",
           "the latest index is %" PRIu64 ", not %" PRIu64 ", at slot %" PRIu64,
           consul_indexes(machine)->latest, version->latest, slot);
}

/* --- Results ---------------------------------------------------------------------------------- */

/* Simulated clients write no empty values, so an empty one was left out. */
static uint64_t result_hash(const struct result *result)
{
    const struct consul_result *r = CONSUL_RESULT(result);
    uint64_t hash = result->refusal;
    for (uint32_t i = 0; i < r->failures_count; i++)
        hash = consul_fold_failure(hash, r->failures[i].op_index, r->failures[i].cause);
    for (uint32_t i = 0; i < r->entries_count; i++) {
        const struct consul_entry *e = &r->entries[i];
        uint64_t value = e->value.size > 0 ? plain_value(e->value, e->flags) : 0;
        hash =
            consul_fold_entry(hash, PLAIN_FIND(plain_keys, e->key),
                              (struct plain_key){e->create_index, e->modify_index, value,
                                                 plain_session_number(e->session), e->lock_index});
    }
    return hash;
}

void consul_oracle_result(struct consul_model *m, uint64_t command, uint64_t sent_slot,
                          const struct result *result)
{
    if (result->refusal != REFUSAL_NONE &&
        (result->refusal < REFUSAL_CONSUL_INVALID || result->refusal > REFUSAL_CONSUL_MEMBER_NODE))
        return; /* for the quota; the state shows that it had no effect */
    uint64_t hash = result_hash(result);
    for (uint32_t i = m->outcomes_count; i > 0 && m->outcomes[i - 1].slot > sent_slot; i--) {
        if (m->outcomes[i - 1].command == command && m->outcomes[i - 1].result == hash)
            return;
    }
    sim_violation(m->sim, "consul", "the result of a command of kind %x is not the model's",
                  (unsigned)result->kind);
}

/* --- Blocking queries ------------------------------------------------------------------------- */

static const struct consul_version *member_version(const struct consul_model *m,
                                                   const struct replica *replica)
{
    return consul_model_at(m, machine_slot(replica_machine(replica)));
}

struct consul_query consul_query_begin(struct consul_model *m, struct replica *replica,
                                       uint32_t view, uint64_t wait_ns)
{
    const struct machine *machine = replica_machine(replica);
    struct consul_query query = {
        .wait = {.index = plain_index(machine, view), .until_ns = replica_now(replica) + wait_ns},
        .view = view,
        .content = member_version(m, replica)->contents.views[view],
        .base_slot = machine_base_slot(machine)};
    query.wait.prefix = plain_subject(view, &query.wait.topic, &query.wait.name);
    return query;
}

void consul_query_check(struct consul_model *m, struct replica *replica, struct consul_query *query)
{
    if (replica_installing(replica))
        return; /* it waits until the snapshot is loaded */
    query->iterations_overdue +=
        member_version(m, replica)->contents.views[query->view] != query->content ||
        replica_now(replica) >= query->wait.until_ns;
    demand(m, query->iterations_overdue <= ITERATIONS_OVERDUE_MAX, "blocking",
           "a query of view %u keeps waiting after a change or its timeout", query->view);
}

void consul_query_end(struct consul_model *m, struct replica *replica,
                      const struct consul_query *query)
{
    demand(m,
           member_version(m, replica)->concerned[query->view] > query->wait.index ||
               replica_now(replica) >= query->wait.until_ns ||
               machine_base_slot(replica_machine(replica)) != query->base_slot,
           "blocking", "a query of view %u is woken without a reason", query->view);
}

/* --- True time -------------------------------------------------------------------------------- */

/* The least true time in which the log clock can advance that far. */
static uint64_t least_ns(const struct consul_model *m, uint64_t ms)
{
    return (ms - min_u64(ms, 1)) * (MILLISECOND - sim_options(m->sim)->drift);
}

void consul_promise(struct consul_model *m, uint32_t session, uint64_t sent_ns)
{
    struct model_session *s = &m->sessions[session];
    s->promised_ns = max_u64(s->promised_ns, sent_ns + least_ns(m, s->lifetime_ms));
    consul_check_promise(m, session);
}

void consul_check_promise(struct consul_model *m, uint32_t session)
{
    const struct model_session *s = &m->sessions[session];
    if (s->expired_ns == 0 || sim_options(m->sim)->jump != 0)
        return;
    uint64_t early = sim_ended_early(m->sim, RENEWAL_OF_SESSION, s->promised_ns,
                                     least_ns(m, s->lifetime_ms), s->expired_ns);
    if (early > 0)
        sim_violation(m->sim, "exclusion", "session %u expires %" PRIu64 " ns too early", session,
                      early);
}

/* A client cannot know when a failed check has ended its session, so that case is left to the
 * model's timer. */
void consul_check_delay(struct consul_model *m, uint32_t key)
{
    const struct model_session *s = &m->sessions[m->locks[key].lost_by];
    uint64_t ended_ns = s->destroyed ? s->destroy_ns : s->expired_ns != 0 ? s->promised_ns : 0;
    uint64_t free_ns = ended_ns + least_ns(m, s->delay_ms);
    if (m->truth->now < free_ns && sim_options(m->sim)->jump == 0)
        sim_violation(m->sim, "exclusion", "%s is acquired %" PRIu64 " ns too early",
                      plain_keys[key], free_ns - m->truth->now);
}
