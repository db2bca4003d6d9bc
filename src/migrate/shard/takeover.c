/*
 * Switches clients from a running etcd (the source) to a Synod cluster (the target), for
 * `synod import --live`. The mover (mover.h) is the client that copies the keys and drives this.
 *
 * Once the copy has nearly caught up, the mover raises a CORRUPT alarm, which makes etcd refuse
 * writes. It copies the rest, checks that etcd stayed read-only, and sends TakeOver to the target.
 * The switch is final when the target commits TakeOver, since etcd cannot record a move.
 *
 * The target numbers the attempts, and accepts TakeOver only for the latest one.
 *
 * The alarm's member ID is the number of the attempt. An alarm is cleared only after the target has
 * shown that this attempt can no longer succeed, so the mover never makes both sides writable.
 *
 * Errors are sticky: after one, later calls send nothing. mover_setback fails only the current
 * round (one try), which may be repeated. import_fail prints its message and ends the command.
 */
#include "migrate/copy/check.h"
#include "migrate/etcd/etcd.h"
#include "migrate/shard/mover.h"

#define ALARM(action) ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__##action
#define CORRUPT ETCDSERVERPB__ALARM_TYPE__CORRUPT

static const struct rpc_method rpc_take_over = SHARD_STEP("TakeOver");
static const char alarm_path[] = "/etcdserverpb.Maintenance/Alarm";
static const struct rpc_method rpc_alarms = {alarm_path, &etcdserverpb__alarm_response__descriptor,
                                             NULL};
static const struct rpc_method rpc_set_alarm = {
    alarm_path, &etcdserverpb__alarm_response__descriptor, "synod alarm list"};

/* --- Alarms ----------------------------------------------------------------------------------- */

static void set_alarm(struct mover *m, uint64_t attempt, bool raised)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = raised ? ALARM(ACTIVATE) : ALARM(DEACTIVATE);
    request.memberid = attempt;
    request.alarm = CORRUPT;
    (void)mover_insist(m, m->source, &rpc_set_alarm, &request.base);
}

struct alarms {
    uint64_t foreign; /* the member ID of one that is not this target's, */
    bool has_foreign; /* if there is one */
    uint64_t older;   /* an earlier attempt that has one, or 0 */
    bool has_current;
};

/* Sorts etcd's CORRUPT alarms by their relation to an attempt. With 0, all are foreign. */
static struct alarms read_alarms(struct mover *m, uint64_t attempt)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    const Etcdserverpb__AlarmResponse *list =
        copier_ask(&m->copier, m->source, &rpc_alarms, &request.base);
    struct alarms found = {0};
    for (size_t i = 0; list != NULL && i < list->n_alarms; i++) {
        uint64_t id = list->alarms[i]->memberid;
        if (list->alarms[i]->alarm != CORRUPT)
            continue;
        if (attempt == 0 || id >> SHARD_ATTEMPT_BITS != attempt >> SHARD_ATTEMPT_BITS) {
            found.foreign = id;
            found.has_foreign = true;
        } else if (id < attempt) {
            found.older = id;
        }
        found.has_current |= id == attempt;
    }
    return found;
}

static void refuse_foreign(struct mover *m, struct alarms alarms)
{
    char text[320];
    if (!alarms.has_foreign)
        return;
    (void)snprintf(text, sizeof text,
                   "etcd has a CORRUPT alarm for member %" PRIx64
                   " that no import into this cluster raised: repair that member, or abort the "
                   "import into the other cluster. If that cluster is gone and has never served "
                   "clients, run `etcdctl alarm disarm`",
                   alarms.foreign);
    if (m->import.check.only)
        check_finding(&m->import, FINDING_PROBLEM, "alarm", "%s", text);
    else
        import_fail(&m->import, EXIT_CODE_FAILED, "%s", text);
}

/* Begins a new attempt at the target, which then refuses TakeOver for all earlier ones. Only then
 * clears their alarms. Returns true, and clears nothing, if the target is already active. */
static bool begin_attempt(struct mover *m)
{
    const Synod__V1__ShardRecord *own = mover_receive(m, m->source_id);
    if (own == NULL || own->phase != PHASE(RECEIVING))
        return own != NULL;
    for (uint64_t older; (older = read_alarms(m, m->attempt).older) != 0;)
        set_alarm(m, older, false);
    return false;
}

/* --- The switch ------------------------------------------------------------------------------- */

/* Another server that speaks etcd's API may accept the alarm and go on writing. The probe is the
 * deletion of an empty range, which changes nothing either way. */
static void check_writes_refused(struct mover *m)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = request.range_end = pb_text("synod import: is this etcd read-only?");
    if (!mover_good(m))
        return;
    enum exit_code code = session_try(m->source, &rpc_delete_range, &request.base);
    if (code == EXIT_CODE_OK)
        mover_setback(m, m->source, EXIT_CODE_FAILED,
                      "it accepts writes despite the CORRUPT alarm: import without --live");
    else if (m->source->rpc.status.error != ERROR_CORRUPT)
        copier_note(&m->copier, m->source, &rpc_delete_range, code);
}

/* The last checks before TakeOver: both sides have the same number of keys, and etcd is still
 * read-only at `revision`. They are needed because any client can disarm the alarm, and older
 * versions of etcd can drop a deletion from a slow watch when they compact. */
static void check_frozen(struct mover *m, int64_t revision)
{
    if (copier_count(&m->copier, m->source) != copier_count(&m->copier, m->target)) {
        m->compared = false;
        mover_setback(m, m->source, EXIT_CODE_FAILED,
                      "its number of keys differs from the target's");
    }
    struct alarms alarms = read_alarms(m, m->attempt);
    refuse_foreign(m, alarms); /* an import into another cluster may have overtaken this one */
    if (!alarms.has_current || copier_revision(&m->copier, m->source) != revision)
        mover_setback(m, m->source, EXIT_CODE_FAILED,
                      "the CORRUPT alarm was disarmed during the switch: stop whatever disarms it");
    check_writes_refused(m);
}

static void switch_over(struct mover *m)
{
    Synod__V1__ShardRecord request = mover_record(m);
    refuse_foreign(m, read_alarms(m, m->attempt));
    if (!mover_good(m))
        return;
    import_report(&m->import, "freezing", "");
    m->freezes++;
    m->freeze = request.number = m->attempt;
    m->frozen_ns = uv_hrtime();
    set_alarm(m, m->attempt, true);
    m->alarm_in_doubt |= m->import.code != EXIT_CODE_OK;
    request.revision = copier_revision(&m->copier, m->source);
    import_report(&m->import, "frozen", "");
    mover_drain(m, request.revision);
    (void)mover_copy_leases(m);
    mover_check_before_switch(m);
    check_frozen(m, request.revision);
    /* If any step or check above has failed, mover_insist sends nothing and returns NULL. */
    if (mover_insist(m, m->target, &rpc_take_over, &request.base) != NULL)
        mover_switched(m, request.revision);
}

/* Clears this mover's alarm, unless the target is already active: then it returns true, and etcd
 * stays read-only. False may also mean a failure, which mover_good shows. */
static bool etcd_unfreeze(struct mover *m)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target != NULL && target->own == NULL)
        mover_setback(m, m->target, EXIT_CODE_FAILED, "it has lost its record of the import");
    if (target == NULL && m->reported_freeze != m->freeze) {
        m->reported_freeze = m->freeze;
        (void)fputs("synod import: the target does not answer, so etcd stays read-only for now\n",
                    stderr);
    }
    if (target == NULL || target->own == NULL)
        return false;
    if (target->own->phase == PHASE(ACTIVE))
        return true;
    if (target->own->number == m->freeze)
        return begin_attempt(m);
    /* A later attempt has already voided this one, so its alarm can be cleared. That attempt may
     * belong to another run of the command, which begin_attempt would void. */
    set_alarm(m, m->freeze, false);
    return false;
}

/* Is this the etcd that was imported, as it was at the switch? */
static bool is_as_imported(struct mover *m, int64_t revision)
{
    struct copier *c = &m->copier;
    struct pages theirs = copier_pages(c, m->source, revision);
    struct pages ours = copier_pages(c, m->target, revision);
    const Mvccpb__KeyValue *a = NULL;
    const Mvccpb__KeyValue *b = NULL;
    do {
        a = copier_next(c, &theirs);
        b = copier_next(c, &ours);
    } while (changes_equal(a, b));
    bool same = a == NULL && b == NULL && mover_good(m);
    if (c->failed_at == m->target && c->failure.error == ERROR_COMPACTED)
        copier_forget_failure(c);
    pages_release(&theirs);
    pages_release(&ours);
    return same;
}

/* The target is active, so etcd must stay read-only, even if the alarm was disarmed. But if etcd is
 * in use again, the operator has rolled back, or has rebuilt it for another purpose. */
static void confirm_switch(struct mover *m, uint64_t attempt, int64_t revision)
{
    int64_t current = copier_revision(&m->copier, m->source);
    bool written = current > revision;
    if (!written && !read_alarms(m, attempt).has_current) {
        if (current < revision || !is_as_imported(m, revision)) {
            import_fail(&m->import, EXIT_CODE_FAILED,
                        "the import has already finished, at revision %" PRId64
                        ", and this etcd cannot be shown to have the data of that time. It may "
                        "have been rebuilt, so it was not touched. If it is the old etcd, stop it",
                        revision);
            return;
        }
        set_alarm(m, attempt, true);
        (void)fputs("etcd's CORRUPT alarm was disarmed; raising it again.\n", stderr);
        written = copier_revision(&m->copier, m->source) > revision;
    }
    if (written)
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "etcd has accepted writes since the switch at revision %" PRId64
                    ", which this cluster lacks. Keep only one of the two. To keep etcd, make sure "
                    "that `etcdctl alarm list` is empty, and import into a new cluster",
                    revision);
    if (mover_good(m))
        mover_switched(m, revision);
}

static void etcd_round(struct mover *m)
{
    if (m->frozen_ns != 0 && !etcd_unfreeze(m) && mover_good(m))
        m->frozen_ns = 0;
    if (m->attempt == 0)
        mover_check_target(m);
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target == NULL)
        return;
    const Synod__V1__ShardRecord *own = target->own;
    if (own != NULL && own->phase == PHASE(ACTIVE)) {
        confirm_switch(m, own->number, own->revision);
        return;
    }
    mover_check_attempt(m, own);
    struct alarms alarms = read_alarms(m, own != NULL ? own->number : 0);
    refuse_foreign(m, alarms);
    if ((m->attempt == 0 || alarms.older != 0) && begin_attempt(m))
        mover_setback(m, m->target, EXIT_CODE_FAILED, "another run has finished the import");
    mover_check_before_copy(m);
    mover_approach(m);
    switch_over(m);
}

static void etcd_abort(struct mover *m)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    m->unbegun = target != NULL && target->own == NULL;
    if (target != NULL && target->own != NULL && begin_attempt(m))
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "cannot abort: the switch has already happened, and this cluster may have "
                    "newer writes than etcd. Stop etcd, and leave its alarm in place");
    refuse_foreign(m, read_alarms(m, m->attempt));
}

const struct protocol etcd_protocol = {etcd_round, etcd_unfreeze, etcd_abort};

static enum exit_code only_check(struct mover *m)
{
    const Synod__V1__ShardResponse *target = mover_locate(m, m->target);
    if (target != NULL && m->from_etcd)
        refuse_foreign(m, read_alarms(m, target->own != NULL ? target->own->number : 0));
    if (target != NULL && target->own != NULL && target->own->phase == PHASE(RECEIVING))
        check_finding(&m->import, FINDING_PROBLEM, "unfinished",
                      "the live import into this cluster has not finished, so it serves no "
                      "clients: run the command without --check to finish it");
    mover_check_target(m);
    (void)mover_explain(m);
    check_report(&m->import);
    return m->import.code;
}

static enum exit_code only_abort(struct mover *m)
{
    enum exit_code code = mover_abort(m);
    if (m->copier.failed_at == m->target && code == EXIT_CODE_UNREACHABLE)
        (void)fputs("Nothing was aborted, because only the new cluster knows whether the switch "
                    "has happened. Run the command again when it answers.\n"
                    "If it is gone for good and has never served clients, run `etcdctl alarm "
                    "disarm` at etcd instead.\n",
                    stderr);
    return code;
}

enum exit_code shard_import_live(struct session *target, const struct options *options)
{
    struct session source;
    struct mover mover;
    if (!options_bool(options, "live"))
        return usage_error(options, "--abort requires --live");
    if (options_bool(options, "resume"))
        return usage_error(options, "--resume does not apply to --live, which resumes by itself");
    if (options_bool(options, "once"))
        return usage_error(options, "--once does not apply to --live, which switches by itself");
    if (options_bool(options, "abort") && options_bool(options, "check"))
        return usage_error(options, "--check writes nothing, so it cannot be used with --abort");
    uint32_t accepted;
    enum exit_code code = risk_read_accepted(options, &accepted);
    if (code == EXIT_CODE_OK)
        code = copying_open(&source, options, "source", "import: the source");
    if (code != EXIT_CODE_OK)
        return code;
    mover_init(&mover, options, &source, target, "");
    mover.import.check.only = options_bool(options, "check");
    mover.import.check.accepted = accepted;
    mover_identify(&mover, true);
    if (mover.import.check.only)
        code = only_check(&mover);
    else if (options_bool(options, "abort"))
        code = only_abort(&mover);
    else if (mover.from_etcd)
        code =
            mover_run(&mover, "This cluster now serves the keys. Stop etcd now: it still answers "
                              "direct clients with stale data,\nand renews their leases while "
                              "these expire here. Do not disarm its CORRUPT alarm.\n"
                              "Then remove --from-etcd from the proxies, and take a backup.\n");
    else
        code = mover_run(&mover, "This cluster now serves the keys, and the source refuses them. "
                                 "Take a backup now.\nBefore you stop the source, set the proxies' "
                                 "--endpoints to this cluster.\n");
    mover_release(&mover);
    session_release(&source);
    return code;
}
