/* synod shard repair: leaves one owner of a moved prefix, and one copy of each lease.
 *
 * The target's history continues, because the move was final. A source that has forgotten the move,
 * for example after a restore, goes through FREEZE and COMMIT again, and nothing is copied. Its
 * keys stay until they are dropped. A source that remembers the move gets the target's endpoints.
 */
#include "migrate/shard/mover.h"

#include <unistd.h>

struct repair {
    struct mover *m;
    bool fenced; /* this run has made the source refuse the prefix */
    uint64_t revoked;
    uint64_t undecided;
};

/* --- The prefix ------------------------------------------------------------------------------- */

/* Returns the ID that the source had during the move. */
static uint64_t check_target(struct mover *m)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target == NULL)
        return 0;
    const Synod__V1__ShardRecord *own = target->own;
    if (own == NULL || own->from_etcd || !bytes_is(bytes_pb(own->prefix), m->prefix))
        import_fail(
            &m->import, EXIT_CODE_FAILED,
            "the target has not received the prefix \"%s\" from a Synod cluster: see `synod "
            "shard list`. If it has gone back to before the move, restore it from a later "
            "backup, and run `synod shard split` again",
            m->prefix);
    else if (own->phase != PHASE(ACTIVE))
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "the target is still receiving the prefix, so it is not an owner: run `synod "
                    "shard split` again");
    return own != NULL ? own->cluster : 0;
}

static void describe_loss(struct mover *m, uint64_t source_id)
{
    int64_t count = copier_count(&m->copier, m->source);
    if (m->import.code != EXIT_CODE_OK)
        return;
    struct bytes argument = shard_prefix_argument(bytes_text(m->prefix));
    print_safely(stderr,
                 "The prefix \"%s\" has two owners. Cluster %" PRIx64 " will keep it.\n"
                 "Cluster %" PRIx64 " will refuse it permanently, and refer clients to %s.\n"
                 "Its keys under the prefix (%" PRId64 ") are not copied, so what clients wrote "
                 "there since it went back\nis lost. To keep a copy, first run `synod get %.*s "
                 "--prefix --json` there.\n",
                 m->prefix, m->target_id, m->source_id, m->endpoints, count, (int)argument.size,
                 (const char *)argument.data);
    if (source_id != m->source_id)
        (void)fprintf(
            stderr,
            "The prefix came from cluster %" PRIx64 ", and --endpoints has another ID. A "
            "restore can change the ID;\nmake sure that this is not an unrelated cluster.\n",
            source_id);
}

static void confirm(struct mover *m, const char *otherwise)
{
    if (!mover_good(m))
        return;
    if (isatty(STDIN_FILENO) != 1) {
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "cannot ask for confirmation without a terminal: use --force");
        return;
    }
    import_confirm(&m->import, otherwise);
}

static void fence_source(struct mover *m, uint64_t source_id)
{
    (void)mover_receive(m, source_id); /* for the ticket */
    Synod__V1__ShardRecord request = mover_naming_target(m);
    const Synod__V1__ShardResponse *frozen =
        copier_ask(&m->copier, m->source, &rpc_shard_freeze, &request.base);
    request = mover_record(m);
    request.number = frozen != NULL && frozen->n_moves > 0 ? frozen->moves[0]->number : 0;
    (void)mover_insist(m, m->source, &rpc_shard_commit, &request.base);
}

static void repair_prefix(struct repair *r, bool force)
{
    struct mover *m = r->m;
    uint64_t source_id = check_target(m);
    const Synod__V1__ShardRecord *move = mover_settled_move(m);
    if (move != NULL) {
        /* The target is active, so this changes nothing. It accepts only its own move's proof. */
        (void)mover_insist(m, m->target, &rpc_shard_activate, &move->base);
        if (mover_good(m) && mover_must_redirect(m, move))
            mover_redirect(m, source_id);
        return;
    }
    const Synod__V1__ShardResponse *source = session_response(m->source);
    if (mover_good(m) && !located_serves(source, bytes_text(m->prefix)))
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "the cluster at --endpoints does not serve the prefix, so it is not a second "
                    "owner: see `synod shard list`");
    describe_loss(m, source_id);
    if (!force)
        confirm(m, "nothing was changed");
    fence_source(m, source_id);
    r->fenced = true;
}

/* --- Leases ----------------------------------------------------------------------------------- */

/* How many keys the side has on the lease. -1: it does not renew the lease. */
static int64_t keys_on(struct mover *m, struct session *side, int64_t id)
{
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = copier_lease(&m->copier, side, id, true);
    return lease != NULL && lease->ttl >= 0 ? (int64_t)lease->n_keys : -1;
}

/* The cluster whose copy of a duplicate lease has no keys. NULL: there is none. */
static struct session *unused_copy(struct repair *r, int64_t id)
{
    struct mover *m = r->m;
    int64_t at_source = keys_on(m, m->source, id);
    int64_t at_target = at_source < 0 ? -1 : keys_on(m, m->target, id);
    if (at_target < 0)
        return NULL;
    if (at_source > 0 && at_target > 0) {
        (void)fprintf(stderr,
                      "synod shard: lease %016" PRIx64
                      " has keys in both clusters. Stop its holder, "
                      "or run `synod lease revoke` in both\n",
                      (uint64_t)id);
        r->undecided++;
        return NULL;
    }
    return at_target > 0 ? m->source : m->target;
}

/* A holder that renews there then learns of the loss. Keys may have been attached since the list
 * was shown. */
static void revoke_unused_copy(struct repair *r, int64_t id)
{
    struct mover *m = r->m;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct session *side = unused_copy(r, id);
    if (side == NULL)
        return;
    request.id = id;
    enum exit_code code = session_try(side, &rpc_lease_revoke, &request.base);
    if (side->rpc.status.code != GRPC_NOT_FOUND)
        copier_note(&m->copier, side, &rpc_lease_revoke, code);
    r->revoked += code == EXIT_CODE_OK;
}

/* The caller frees the list. NULL after a failure. */
static Synod__V1__ShardLeases *list_leases(struct mover *m, struct session *side)
{
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    if (copier_ask(&m->copier, side, &rpc_shard_leases, &request.base) == NULL)
        return NULL;
    return session_take_response(side);
}

static void repair_leases(struct repair *r, bool force)
{
    Synod__V1__ShardLeases *source = list_leases(r->m, r->m->source);
    Synod__V1__ShardLeases *target = list_leases(r->m, r->m->target);
    size_t listed = 0; /* their IDs are moved to the front of the source's list */
    for (size_t i = 0, k = 0; target != NULL && i < source->n_ids && mover_good(r->m); i++) {
        while (k < target->n_ids && target->ids[k] < source->ids[i])
            k++;
        int64_t id = source->ids[i];
        const struct session *side =
            k < target->n_ids && target->ids[k] == id ? unused_copy(r, id) : NULL;
        if (side == NULL)
            continue;
        if (listed == 0)
            (void)fputs("Both clusters renew these leases. A copy without keys will be revoked:\n",
                        stderr);
        (void)fprintf(stderr, "  %016" PRIx64 " at the %s\n", (uint64_t)id,
                      side == r->m->source ? "source" : "target");
        source->ids[listed++] = id;
    }
    if (listed > 0 && !force)
        confirm(r->m, "no lease was revoked");
    for (size_t i = 0; i < listed && mover_good(r->m); i++)
        revoke_unused_copy(r, source->ids[i]);
    synod__v1__shard_leases__free_unpacked(source, NULL);
    synod__v1__shard_leases__free_unpacked(target, NULL);
}

/* --- The command ------------------------------------------------------------------------------ */

static void report(const struct repair *r)
{
    if (r->m->source->json) {
        struct json json = json_begin();
        json_bool(&json, "source_repaired", r->fenced);
        json_u64(&json, "leases_revoked", r->revoked);
        json_u64(&json, "leases_in_both", r->undecided);
        json_end(&json);
        return;
    }
    printf("The target is the only owner of the prefix. Duplicate leases revoked: %" PRIu64 ".\n",
           r->revoked);
    struct bytes argument = shard_prefix_argument(bytes_text(r->m->prefix));
    if (r->fenced)
        printf(
            "Restart the clients that have used the source's copy, and back up the source. Then\n"
            "delete that copy with `synod shard drop %.*s`.\n",
            (int)argument.size, (const char *)argument.data);
}

enum exit_code mover_repair(struct mover *m, bool force)
{
    struct repair r = {.m = m};
    repair_prefix(&r, force);
    repair_leases(&r, force);
    if (!mover_good(m))
        return mover_explain(m);
    report(&r);
    return r.undecided > 0 ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}
