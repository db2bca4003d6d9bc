/* Moves a key prefix between two Synod clusters (mover.h). Once the copy has nearly caught up, it
 * freezes writes to the prefix at the source, copies the rest, commits, and activates the target.
 * The move is final when the source applies COMMIT. Until then, THAW or a timeout ends the freeze.
 * Errors are sticky: after one, later calls send nothing, so COMMIT never follows an incomplete
 * copy. */
#include "migrate/shard/mover.h"

#define THAW_POLL_MS 50U

static const struct rpc_method rpc_prepare = SHARD_STEP("Prepare");
static const struct rpc_method rpc_thaw = SHARD_STEP("Thaw");
static const struct rpc_method rpc_redirect = SHARD_STEP("Redirect");

/* The source's record that covers the prefix, or NULL. */
static const Synod__V1__ShardRecord *move_in(const Synod__V1__ShardResponse *response)
{
    return response != NULL && response->n_moves > 0 ? response->moves[0] : NULL;
}

static bool is_frozen(const Synod__V1__ShardRecord *move)
{
    return move != NULL && move->phase == PHASE(FROZEN);
}

/* --- After COMMIT ----------------------------------------------------------------------------- */

static void activate(struct mover *m, const Synod__V1__ShardRecord *move)
{
    m->copier.stop = NULL; /* clients are waiting for this */
    if (mover_insist(m, m->target, &rpc_shard_activate, &move->base) != NULL)
        mover_switched(m, move->revision);
}

static void refuse_other_target(struct mover *m, const Synod__V1__ShardRecord *move)
{
    m->frozen_ns = 0; /* no freeze of this mover can have been committed */
    import_fail(&m->import, EXIT_CODE_FAILED,
                "the prefix \"%.*s\" has already moved to another target, cluster %" PRIx64
                ": see `synod shard list`",
                (int)move->prefix.len, move->prefix.len > 0 ? (const char *)move->prefix.data : "",
                move->cluster);
}

bool mover_must_redirect(const struct mover *m, const Synod__V1__ShardRecord *move)
{
    return move->cluster != m->target_id || strcmp(move->endpoints, m->endpoints) != 0;
}

void mover_redirect(struct mover *m, uint64_t source_id)
{
    (void)mover_receive(m, source_id); /* for the ticket */
    Synod__V1__ShardRecord request = mover_naming_target(m);
    if (mover_insist(m, m->source, &rpc_redirect, &request.base) != NULL && !m->target->json)
        print_safely(stdout, "The source now refers clients to %s.\n", m->endpoints);
}

/* The target accepts the record's proof only if it has the record's ticket. That identifies it,
 * even if a restore has changed either cluster's ID. */
static void finish_committed(struct mover *m, const Synod__V1__ShardRecord *move)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target == NULL)
        return;
    if (target->own == NULL && move->cluster == m->target_id)
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "the target has forgotten the move, so no cluster serves the prefix: restore "
                    "the target from a backup that was taken after the move");
    if (target->own == NULL || !bytes_is(bytes_pb(move->prefix), m->prefix)) {
        refuse_other_target(m, move);
        return;
    }
    uint64_t source_id = target->own->cluster;
    bool redirects = mover_must_redirect(m, move);
    activate(m, move);
    if (m->import.code == EXIT_CODE_FAILED && m->copier.failure.error == ERROR_NOT_THE_TARGET) {
        copier_forget_failure(&m->copier);
        refuse_other_target(m, move);
    }
    if (redirects)
        mover_redirect(m, source_id);
    else if (m->local_keys_count > 0)
        (void)mover_receive(m, source_id);
}

/* --- Up to COMMIT ----------------------------------------------------------------------------- */

static void begin(struct mover *m)
{
    Synod__V1__ShardRecord request = mover_record(m);
    Synod__V1__ShardListRequest list = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    list.prefix = request.prefix;
    mover_check_target(m);
    /* Fails if a lease could live in neither cluster. */
    (void)copier_ask(&m->copier, m->source, &rpc_shard_leases, &list.base);
    (void)copier_ask(&m->copier, m->source, &rpc_prepare, &request.base);
    (void)mover_receive(m, m->source_id);
}

static void switch_over(struct mover *m)
{
    Synod__V1__ShardRecord request = mover_naming_target(m);
    if (!mover_good(m))
        return;
    import_report(&m->import, "freezing", "");
    m->freezes++;
    m->freeze = 0;
    m->frozen_ns = uv_hrtime();
    const Synod__V1__ShardRecord *move =
        move_in(copier_ask(&m->copier, m->source, &rpc_shard_freeze, &request.base));
    if (move == NULL) {
        mover_setback(m, m->source, EXIT_CODE_FAILED, "the freeze has timed out");
        return;
    }
    request = mover_record(m);
    request.number = m->freeze = move->number;
    import_report(&m->import, "frozen", "");
    mover_drain(m, move->revision);
    (void)mover_copy_leases(m);
    mover_check_before_switch(m);
    move = move_in(copier_ask(&m->copier, m->source, &rpc_shard_commit, &request.base));
    if (move == NULL) {
        mover_setback(m, m->source, EXIT_CODE_FAILED, "malformed response to Commit");
        return;
    }
    import_report(&m->import, "committed", "");
    activate(m, move);
}

/* A freeze that another mover holds ends soon, by its COMMIT or by timeout. */
const Synod__V1__ShardRecord *mover_settled_move(struct mover *m)
{
    uint64_t deadline = uv_hrtime() + (SHARD_FREEZE_MS + m->source->timeout_ms) * MILLISECOND;
    const Synod__V1__ShardRecord *move;
    while (is_frozen(move = move_in(mover_locate(m, m->source)))) {
        if (uv_hrtime() > deadline)
            mover_setback(m, m->source, EXIT_CODE_FAILED, "another move keeps the prefix frozen");
        uv_sleep(THAW_POLL_MS);
    }
    return move;
}

static void split_round(struct mover *m)
{
    const Synod__V1__ShardRecord *move = mover_settled_move(m);
    if (move != NULL) {
        finish_committed(m, move);
        return;
    }
    if (mover_good(m))
        m->frozen_ns = 0;
    if (m->attempt == 0)
        begin(m);
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target != NULL && target->own != NULL && target->own->phase == PHASE(ACTIVE)) {
        move = mover_settled_move(m); /* another mover may have just finished */
        if (move != NULL)
            finish_committed(m, move);
        else if (mover_good(m))
            import_fail(&m->import, EXIT_CODE_FAILED,
                        "the target already serves the prefix, but the source has no record of the "
                        "move, so the prefix has two owners. Run `synod shard repair` with the "
                        "same --endpoints and --to");
        return;
    }
    if (target != NULL)
        mover_check_attempt(m, target->own);
    mover_check_before_copy(m);
    mover_approach(m);
    switch_over(m);
}

/* Thaws a freeze for this target: the one with this number, or any if that is 0. Returns true if
 * the move is committed. */
static bool thaw(struct mover *m, uint64_t number)
{
    const Synod__V1__ShardRecord *move = move_in(mover_locate(m, m->source));
    if (is_frozen(move) && move->cluster == m->target_id &&
        (number == 0 || move->number == number)) {
        Synod__V1__ShardRecord request = mover_record(m);
        request.number = move->number;
        (void)session_try(m->source, &rpc_thaw, &request.base); /* the record shows the outcome */
        move = move_in(mover_locate(m, m->source));
        if (is_frozen(move) && move->number == request.number)
            mover_setback(m, m->source, EXIT_CODE_IN_DOUBT, "the prefix is still frozen");
    }
    return move != NULL && !is_frozen(move);
}

static bool split_unfreeze(struct mover *m)
{
    return thaw(m, m->freeze);
}

static void split_abort(struct mover *m)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    m->unbegun = target != NULL && target->own == NULL;
    if (target != NULL && target->own != NULL)
        (void)mover_receive(m, m->source_id); /* a running mover stops at its next check */
    if (thaw(m, 0))
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "cannot abort: the switch has already happened. Run the command without "
                    "--abort to make sure that it is complete");
}

const struct protocol split_protocol = {split_round, split_unfreeze, split_abort};

/* --- --check ---------------------------------------------------------------------------------- */

/* A refusal that the split would meet is one more finding. */
static void check_source(struct mover *m)
{
    Synod__V1__ShardListRequest list = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    list.prefix = pb_text(m->prefix);
    list.check = true;
    if (!mover_good(m))
        return;
    enum exit_code code = session_try(m->source, &rpc_shard_leases, &list.base);
    if (m->source->rpc.status.code == GRPC_FAILED_PRECONDITION)
        check_finding(&m->import, FINDING_PROBLEM, "refused", "%s", m->source->rpc.status.message);
    else
        copier_note(&m->copier, m->source, &rpc_shard_leases, code);
}

enum exit_code split_check(struct mover *m)
{
    struct import *import = &m->import;
    const Synod__V1__ShardRecord *move = move_in(mover_locate(m, m->source));
    if (move != NULL) {
        check_finding(import, FINDING_PROBLEM, "moved",
                      "the prefix %s has already moved, or is moving, to cluster %" PRIx64
                      ": see `synod shard list`",
                      check_name(bytes_pb(move->prefix)).text, move->cluster);
    } else {
        check_source(m);
        mover_check_target(m);
    }
    (void)mover_explain(m);
    check_report(import);
    return import->code;
}
