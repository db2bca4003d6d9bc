/* Checks the source and the target cluster before a key prefix is moved (mover.h): their IDs and
 * users, and that the target is unused. These are reads, so a refused move changes nothing. */
#include "migrate/copy/preflight.h"
#include "migrate/copy/record.h"
#include "migrate/etcd/etcd.h"
#include "migrate/shard/mover.h"

#define PROBE_MS 1000U /* for each endpoint; one that stays silent is not checked */

static const Synod__V1__ShardListRequest empty = SYNOD__V1__SHARD_LIST_REQUEST__INIT;

static const char *name_of(const struct mover *m, const struct session *side)
{
    return side == m->source ? "source" : "target";
}

static const char *user_flag(const struct mover *m, const struct session *side)
{
    if (options_flag(m->import.options, "source-user") != NULL)
        return side == m->source ? "--source-user" : "--user";
    return side == m->source ? "--user" : "--to-user";
}

const char *shard_unsupported(const struct grpc_status *status)
{
    if (status->error == ERROR_PROXY_REFUSES)
        return "is a proxy: use the addresses of the cluster's members";
    return "is etcd, which has no shards: to migrate from it, use `synod import --live`";
}

/* Any of the endpoints may be dialled later, by this command or by a proxy. */
static void check_endpoints(struct mover *m, struct session *side, uint64_t id)
{
    session_resolve(side);
    if (!mover_good(m) || side->endpoints_count == 1)
        return;
    struct target *all = targets_call(side, &rpc_shard_locate, &empty.base, PROBE_MS,
                                      side->endpoints, side->endpoints_count);
    for (size_t i = 0; i < side->endpoints_count; i++) {
        const Synod__V1__ShardResponse *response = (void *)all[i].rpc.response;
        const char *problem = NULL;
        if (all[i].rpc.status.code == GRPC_UNIMPLEMENTED)
            problem = "is a proxy or etcd: list only members";
        else if (response != NULL && response->header != NULL && response->header->cluster_id != id)
            problem = "belongs to another cluster than the others: list the members of one cluster";
        if (response == NULL && problem == NULL && side == m->target)
            check_finding(&m->import, FINDING_WARNING, "endpoints",
                          "the target's endpoint %s does not answer: %s", side->endpoints[i].text,
                          all[i].rpc.status.message);
        if (problem != NULL)
            import_fail(&m->import, EXIT_CODE_FAILED, "the %s's endpoint %s %s", name_of(m, side),
                        side->endpoints[i].text, problem);
    }
    targets_free(side, all, side->endpoints_count);
}

/* Returns the cluster ID. Reading a key also shows that the user has enough permissions. */
static uint64_t identify(struct mover *m, struct session *side, bool etcd_allowed)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = m->copier.range.key;
    if (!mover_good(m))
        return 0;
    enum exit_code code = session_try(side, &rpc_shard_range, &request.base);
    bool etcd = false;
    if (side->rpc.status.code == GRPC_UNIMPLEMENTED) {
        const char *problem = shard_unsupported(&side->rpc.status);
        etcd = side->rpc.status.error != ERROR_PROXY_REFUSES;
        if (!etcd || !etcd_allowed) {
            import_fail(&m->import, EXIT_CODE_FAILED, "the %s %s", name_of(m, side),
                        etcd && side == m->target ? "is etcd: it must be a Synod cluster"
                                                  : problem);
            return 0;
        }
        m->from_etcd = true;
        m->copier.source_range = &rpc_range;
        code = session_try(side, &rpc_range, &request.base);
    }
    if (check_needs_root(&side->rpc.status))
        import_fail(&m->import, code,
                    "the %s says \"%s\": log in there as a user with the root role (%s)",
                    name_of(m, side), side->rpc.status.message, user_flag(m, side));
    else
        copier_note(&m->copier, side, &rpc_shard_range, code);
    const Etcdserverpb__RangeResponse *response = session_response(side);
    uint64_t id = response != NULL && response->header != NULL ? response->header->cluster_id : 0;
    if (!etcd)
        check_endpoints(m, side, id);
    return id;
}

void mover_identify(struct mover *m, bool etcd_allowed)
{
    m->source_id = identify(m, m->source, etcd_allowed);
    m->target_id = identify(m, m->target, false);
    if (m->source_id ==
        m->target_id) /* records and proxies could not tell even separate ones apart */
        import_fail(&m->import, EXIT_CODE_USAGE,
                    "the source and the target have the same cluster ID: name the new cluster as "
                    "the target, or create it with another --initial-cluster-token");
    m->copier.identity.cluster_id = m->source_id;
}

static void check_same_move(struct mover *m, const Synod__V1__ShardRecord *own)
{
    if (own->cluster == m->source_id && (own->from_etcd != 0) == m->from_etcd &&
        bytes_is(bytes_pb(own->prefix), m->prefix))
        return;
    check_finding(&m->import, FINDING_PROBLEM, "not_empty",
                  "the target is already used for another move, of \"%.*s\" from cluster %" PRIx64
                  ": use a new, empty cluster. If the source is that cluster, restored under a new "
                  "ID, run `synod shard repair`",
                  (int)own->prefix.len, own->prefix.len > 0 ? (const char *)own->prefix.data : "",
                  own->cluster);
}

void mover_check_target(struct mover *m)
{
    /* The record is read last, because another mover may be filling the target already. */
    const Synod__V1__ShardLeases *leases =
        copier_ask(&m->copier, m->target, &rpc_shard_leases, &empty.base);
    int64_t revision = leases != NULL && leases->header != NULL ? leases->header->revision : 0;
    bool used = revision > 1 || (leases != NULL && leases->n_ids > 0);
    const Synod__V1__ShardResponse *list =
        copier_ask(&m->copier, m->target, &rpc_shard_list, &empty.base);
    if (list == NULL)
        return;
    bool begun = list->own != NULL;
    bool switched = begun && list->own->phase == PHASE(ACTIVE);
    bool whole = !m->import.check.split;
    if (begun)
        check_same_move(m, list->own);
    else if (used || list->n_moves > 0)
        check_finding(
            &m->import, FINDING_PROBLEM, "not_empty",
            "the target is not empty: it has had keys or leases, and two histories cannot "
            "be merged. Use a new cluster");
    m->unused = !begun && !used;
    if (m->unused)
        record_check_none(&m->import);
    if (!switched || m->import.check.only)
        preflight_access(&m->copier, whole ? COPY_LIVE : COPY_SPLIT);
    /* An earlier run may have left the source read-only, so a rerun does not read all keys. */
    if (whole && (!begun || m->import.check.only))
        etcd_check_data(&m->copier, begun ? revision : 0);
    if (whole && m->import.check.only && (revision > 1 || switched))
        preflight_compare(&m->copier);
    /* After an earlier run, etcd must accept writes again before anything may refuse this one. */
    bool may_be_read_only = m->from_etcd && begun && !m->import.check.only;
    if (!m->approved && !switched && !may_be_read_only) {
        mover_check_streams(m);
        mover_check_holders(m);
    }
    if (!whole && !m->approved && !switched)
        mover_check_hazards(m, begun ? revision : 0);
    m->approved = check_conclude(&m->import);
}

static void stop_after_problems(struct mover *m)
{
    if (m->import.check.problems > 0)
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "the keys have not moved, and the source still serves them. Run the command "
                    "again to resume");
}

void mover_check_before_copy(struct mover *m)
{
    mover_check_holders(m);
    stop_after_problems(m);
}

void mover_check_before_switch(struct mover *m)
{
    mover_check_streams(m);
    mover_check_new_holders(m);
    stop_after_problems(m);
}
