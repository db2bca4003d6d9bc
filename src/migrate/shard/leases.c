/* While a key prefix moves between clusters (mover.h), gives the target the source's leases that
 * move with it, and no others. Only the difference is written, so the last pass, during which the
 * source refuses writes, is short. */
#include "migrate/shard/mover.h"
#include "store/import_leases.h"

#include <stdlib.h>

#define QUERIES_MAX 64U     /* for TTLs, in flight at an etcd */
#define QUERY_ALL_MAX 1024U /* so few leases are all queried in every pass */

static const struct rpc_method rpc_set_leases = SHARD_STEP("SetLeases");

/* Starts a call that runs while the mover waits for the other cluster. */
static struct synod_task *start_list(struct session *side, const struct rpc_method *method,
                                     const char *prefix)
{
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    request.prefix = pb_text(prefix);
    struct synod_task *task = session_start(side, method, &request.base, 0);
    client_run_once(side->synod, 0);
    return task;
}

/* --- etcd lists only the IDs ------------------------------------------------------------------ */

static int by_id(const void *left, const void *right)
{
    int64_t a = *(const int64_t *)left;
    int64_t b = *(const int64_t *)right;
    return (a > b) - (a < b);
}

/* Asks for the TTLs that are 0. A lease that has ended meanwhile gets the shortest. */
static void query_ttls(struct mover *m, Synod__V1__ShardLeases *leases)
{
    for (size_t next = 0; next < leases->n_ids && mover_good(m);) {
        struct synod_task *tasks[QUERIES_MAX];
        size_t asked[QUERIES_MAX];
        size_t count = 0;
        for (; next < leases->n_ids && count < QUERIES_MAX; next++) {
            Etcdserverpb__LeaseTimeToLiveRequest request =
                ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
            if (leases->ttls[next] != 0)
                continue;
            request.id = leases->ids[next];
            asked[count] = next;
            tasks[count++] = session_start(m->source, &rpc_lease_time_to_live, &request.base, 0);
        }
        for (size_t i = 0; i < count; i++) {
            const Etcdserverpb__LeaseTimeToLiveResponse *lease =
                mover_finish(m, m->source, &rpc_lease_time_to_live, tasks[i]);
            leases->ttls[asked[i]] = lease != NULL && lease->grantedttl > 0 ? lease->grantedttl : 1;
        }
        import_progress(&m->import);
    }
}

/* A client may have revoked such a lease, and granted its ID again with another TTL. */
static void forget_named_ttls(struct mover *m, Synod__V1__ShardLeases *leases)
{
    const int64_t *named = (const void *)m->named_leases.data;
    for (size_t i = 0; i < m->named_leases.size / sizeof *named; i++) {
        const int64_t *id = bsearch(&named[i], leases->ids, leases->n_ids, sizeof *id, by_id);
        if (id != NULL)
            leases->ttls[id - leases->ids] = 0;
    }
    buffer_clear(&m->named_leases);
}

/* Takes the TTLs that an earlier pass has written to the target, except for placeholders: COPY
 * grants an unknown lease for LEASE_TTL_MAX. */
static Synod__V1__ShardLeases leases_of_etcd(struct mover *m, struct arena *arena,
                                             const Etcdserverpb__LeaseLeasesResponse *list,
                                             const Synod__V1__ShardLeases *held)
{
    Synod__V1__ShardLeases leases = SYNOD__V1__SHARD_LEASES__INIT;
    leases.ids = arena_alloc(arena, (list->n_leases + 1) * sizeof *leases.ids);
    leases.ttls = arena_zero(arena, (list->n_leases + 1) * sizeof *leases.ttls);
    for (size_t i = 0; i < list->n_leases; i++) {
        if (!lease_is_reserved(list->leases[i]->id))
            leases.ids[leases.n_ids++] = list->leases[i]->id;
    }
    leases.n_ttls = leases.n_ids;
    qsort(leases.ids, leases.n_ids, sizeof *leases.ids, by_id);
    bool trusted = m->ttls_queried && !m->named_leases.failed && leases.n_ids > QUERY_ALL_MAX;
    for (size_t i = 0, k = 0; trusted && i < leases.n_ids; i++) {
        while (k < held->n_ids && held->ids[k] < leases.ids[i])
            k++;
        if (k < held->n_ids && held->ids[k] == leases.ids[i] && held->ttls[k] > 1 &&
            held->ttls[k] != LEASE_TTL_MAX)
            leases.ttls[i] = held->ttls[k];
    }
    forget_named_ttls(m, &leases);
    query_ttls(m, &leases);
    return leases;
}

/* --- Writing the difference ------------------------------------------------------------------- */

/* The last request is sent even if it is empty, because it checks the attempt. */
static size_t write_difference(struct mover *m, struct arena *arena,
                               const Synod__V1__ShardLeases *wanted,
                               const Synod__V1__ShardLeases *held)
{
    Synod__V1__ShardLeases request = SYNOD__V1__SHARD_LEASES__INIT;
    size_t differing = 0;
    request.number = m->attempt;
    request.ids = arena_alloc(arena, SHARD_LEASES_MAX * sizeof *request.ids);
    request.ttls = arena_alloc(arena, SHARD_LEASES_MAX * sizeof *request.ttls);
    for (size_t i = 0, k = 0; i < wanted->n_ids || k < held->n_ids;) {
        bool is_wanted = i < wanted->n_ids && (k == held->n_ids || wanted->ids[i] <= held->ids[k]);
        int64_t id = is_wanted ? wanted->ids[i] : held->ids[k];
        bool is_held = k < held->n_ids && held->ids[k] == id;
        int64_t ttl = 0;
        if (is_wanted)
            ttl = wanted->ttls[i] > 0 ? wanted->ttls[i] : 1;
        bool same = is_wanted && is_held && held->ttls[k] == ttl;
        i += is_wanted;
        k += is_held;
        if (same)
            continue;
        if (request.n_ids == SHARD_LEASES_MAX) {
            (void)copier_ask(&m->copier, m->target, &rpc_set_leases, &request.base);
            request.n_ids = request.n_ttls = 0;
        }
        request.ids[request.n_ids++] = id;
        request.ttls[request.n_ttls++] = ttl;
        differing++;
    }
    (void)copier_ask(&m->copier, m->target, &rpc_set_leases, &request.base);
    m->copier.leases = wanted->n_ids;
    return differing;
}

static bool well_formed(struct mover *m, const struct session *side,
                        const Synod__V1__ShardLeases *leases)
{
    if (leases->n_ids != leases->n_ttls)
        mover_setback(m, side, EXIT_CODE_FAILED, "malformed list of leases");
    return mover_good(m);
}

size_t mover_copy_leases(struct mover *m)
{
    const struct rpc_method *method = m->from_etcd ? &rpc_lease_leases : &rpc_shard_leases;
    /* etcd's list is a member's own: a linearizable read brings that member up to date. */
    if (m->from_etcd)
        (void)copier_revision(&m->copier, m->source);
    if (!mover_good(m))
        return 0;
    uint64_t epoch = m->source->synod->home.connection.epoch;
    struct synod_task *theirs = start_list(m->source, method, m->prefix);
    struct synod_task *ours = start_list(m->target, &rpc_shard_leases, "");
    const void *list = mover_finish(m, m->source, method, theirs);
    if (m->from_etcd && epoch != m->source->synod->home.connection.epoch)
        mover_setback(m, m->source, EXIT_CODE_UNREACHABLE, "the connection was lost");
    if (mover_finish(m, m->target, &rpc_shard_leases, ours) == NULL)
        return 0;
    Synod__V1__ShardLeases *held = session_take_response(m->target);
    struct arena arena;
    size_t differing = 0;
    arena_init(&arena, session_mem());
    if (well_formed(m, m->target, held)) {
        Synod__V1__ShardLeases wanted = m->from_etcd ? leases_of_etcd(m, &arena, list, held)
                                                     : *(const Synod__V1__ShardLeases *)list;
        if (well_formed(m, m->source, &wanted)) {
            holders_set_leases(&m->holders, wanted.ids, wanted.n_ids);
            differing = write_difference(m, &arena, &wanted, held);
            m->leases_in_doubt = m->import.code != EXIT_CODE_OK;
        }
    }
    m->ttls_queried = mover_good(m);
    arena_release(&arena);
    synod__v1__shard_leases__free_unpacked(held, NULL);
    return differing;
}
