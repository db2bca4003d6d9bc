/* The record of an import (record.h). The TTL of an unfinished import's lease is over 200 years,
 * and encodes a hash of its path or prefix. So finishing one subtree does not hide that another is
 * incomplete.
 *
 * A finished import leaves a lease of over 100 years, whose TTL encodes a mark and such a hash. */
#include "migrate/copy/record.h"

#define MARK_HASHES 4096U
#define SCOPE_HASHES (UINT64_C(1) << 30)
#define TRIES 5

static int64_t scope_ttl(const struct import *import)
{
    return LEASE_TTL_MAX - (int64_t)(hash_bytes(0, import->scope) % SCOPE_HASHES);
}

/* --- Calls ----------------------------------------------------------------------------------- */

/* Returns whether the call has succeeded. A cluster refuses lease calls while all its keys move,
 * but still takes the data of other services, so that does not fail the import. */
static bool settle(struct import *import, const struct rpc_method *method, enum exit_code code)
{
    const struct grpc_status *status = &import->session->rpc.status;
    if (code == EXIT_CODE_OK)
        return true;
    if (status->error == ERROR_PREFIX_MOVING || status->error == ERROR_PREFIX_MOVED) {
        import->unrecorded = true;
        print_safely(stderr, "synod import: warning: the status will not show this import: %s\n",
                     status->message);
        return false;
    }
    import_note(import, import->session, code);
    /* The usual advice after an unknown outcome is about a client's lease. */
    if (code == EXIT_CODE_IN_DOUBT && method->how_to_check != NULL)
        session_print_error(import->session, status);
    else
        import_explain(import, method, code);
    return false;
}

static bool going(const struct import *import)
{
    return import->code == EXIT_CODE_OK && !import->unrecorded;
}

/* All calls here are safe to repeat. */
static enum exit_code repeat(struct import *import, const struct rpc_method *method,
                             const ProtobufCMessage *request)
{
    enum exit_code code = EXIT_CODE_IN_DOUBT;
    for (int tries = 0; code == EXIT_CODE_IN_DOUBT && tries < TRIES; tries++)
        code = import_try(import, method, request);
    return code;
}

/* 0 if there is no such lease. */
static int64_t granted_ttl(struct import *import, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    if (!going(import) || !settle(import, &rpc_lease_time_to_live,
                                  repeat(import, &rpc_lease_time_to_live, &request.base)))
        return 0;
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = session_response(import->session);
    return lease->grantedttl;
}

/* Returns false after a failure, or if it was already done. */
static bool change(struct import *import, const struct rpc_method *method,
                   const ProtobufCMessage *request)
{
    if (!going(import))
        return false;
    enum exit_code code = repeat(import, method, request);
    const struct grpc_status *status = &import->session->rpc.status;
    if (code != EXIT_CODE_OK &&
        (status->error == ERROR_LEASE_EXISTS || status->code == GRPC_NOT_FOUND))
        return false;
    return settle(import, method, code);
}

static bool lease_grant(struct import *import, int64_t id, int64_t ttl)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = id;
    request.ttl = ttl;
    return change(import, &rpc_lease_grant, &request.base);
}

static void lease_revoke(struct import *import, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    (void)change(import, &rpc_lease_revoke, &request.base);
}

/* --- The record ------------------------------------------------------------------------------ */

bool record_finds_leases(struct import *import)
{
    Etcdserverpb__LeaseLeasesRequest all = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    if (!settle(import, &rpc_lease_leases, repeat(import, &rpc_lease_leases, &all.base)))
        return false;
    const Etcdserverpb__LeaseLeasesResponse *list = session_response(import->session);
    bool found = false;
    for (size_t i = 0; i < list->n_leases; i++)
        found |= !lease_is_reserved(list->leases[i]->id);
    return found;
}

static int64_t mark_ttl(const struct import *import, uint64_t mark)
{
    return LEASE_TTL_MAX - (int64_t)(mark / RECORD_MARK_STEP * MARK_HASHES +
                                     hash_bytes(0, import->scope) % MARK_HASHES);
}

struct record record_slot_read(struct import *import, uint32_t slot)
{
    int64_t ttl = granted_ttl(import, import_lease(IMPORT_FINISHED, slot));
    uint64_t mark = (uint64_t)(LEASE_TTL_MAX - ttl) / MARK_HASHES * RECORD_MARK_STEP;
    return (struct record){ttl > 0, ttl > 0 && ttl == mark_ttl(import, mark), mark};
}

void record_slot_erase(struct import *import, uint32_t slot)
{
    import->recorded = true;
    lease_revoke(import, import_lease(IMPORT_FINISHED, slot));
}

void record_slot_write(struct import *import, uint32_t slot, uint64_t mark)
{
    record_slot_erase(import, slot);
    (void)lease_grant(import, import_lease(IMPORT_FINISHED, slot), mark_ttl(import, mark));
}

struct record record_load(struct import *import)
{
    struct import_earlier *earlier = &import->earlier;
    for (uint32_t slot = 0; !earlier->resumes && slot < IMPORT_SLOTS; slot++) {
        int64_t ttl = granted_ttl(import, import_lease(import->source->unfinished_record, slot));
        earlier->unfinished |= ttl > 0;
        earlier->resumes = ttl == scope_ttl(import);
    }
    struct record finished = record_slot_read(import, import->source->finished_slot);
    earlier->finished = finished.exists;
    import->replaces = earlier->resumes || options_bool(import->options, "replace") ||
                       options_bool(import->options, "overwrite");
    return finished;
}

void record_check_none(struct import *import)
{
    for (int64_t id = IMPORT_LEASE_FIRST; id < import_lease(IMPORT_FINISHED, 0); id++) {
        if (granted_ttl(import, id) > 0)
            check_finding(
                import, FINDING_PROBLEM, "unfinished",
                "the target has the record of another import, and a move needs a cluster "
                "without leases: let that import finish, or run `synod lease revoke %" PRIx64
                "` there",
                (uint64_t)id);
    }
}

void record_lift(struct import *import, struct record_leases *leases)
{
    for (uint32_t slot = 0; slot < IMPORT_SLOTS && leases->count < IMPORT_SLOTS; slot++) {
        int64_t id = import_lease(IMPORT_FINISHED, slot);
        int64_t ttl = granted_ttl(import, id);
        if (ttl == 0)
            continue;
        leases->ids[leases->count] = id;
        leases->ttls[leases->count++] = ttl;
        lease_revoke(import, id);
    }
}

void record_put_back(struct import *import, const struct record_leases *leases)
{
    enum exit_code code = import->code;
    import->code = EXIT_CODE_OK;
    for (size_t i = 0; i < leases->count; i++)
        (void)lease_grant(import, leases->ids[i], leases->ttls[i]);
    import->code = code;
}

void record_begin(struct import *import)
{
    import->recorded = true;
    for (uint32_t slot = 0; going(import) && slot < IMPORT_SLOTS; slot++) {
        int64_t id = import_lease(import->source->unfinished_record, slot);
        if (lease_grant(import, id, scope_ttl(import)) ||
            granted_ttl(import, id) == scope_ttl(import)) {
            import->record = id;
            return;
        }
    }
    if (going(import))
        fprintf(stderr,
                "synod import: warning: the status will not show this import, because %u others "
                "are unfinished\n",
                IMPORT_SLOTS);
}

void record_before_write(struct import *import)
{
    if (import->record != 0 && granted_ttl(import, import->record) != scope_ttl(import) &&
        going(import)) {
        import->superseded = true;
        import_fail(import, EXIT_CODE_FAILED,
                    "another run has finished this import, or it was dismissed. This run stops, "
                    "because clients may be using the cluster. If it was emptied, import again");
    }
}

void record_success(struct import *import, uint64_t mark)
{
    if (import->recorded && (!import->earlier.finished || import->scope.size == 0))
        record_slot_write(import, import->source->finished_slot, mark);
}

void record_finish(struct import *import)
{
    for (uint32_t slot = 0; slot < IMPORT_SLOTS; slot++) {
        int64_t id = import_lease(import->source->unfinished_record, slot);
        int64_t ttl = granted_ttl(import, id);
        if (ttl == scope_ttl(import) || (ttl > 0 && import->scope.size == 0))
            lease_revoke(import, id);
        else if (ttl > 0)
            fprintf(stderr,
                    "synod import: warning: an import of another %s is unfinished: run it again, "
                    "or dismiss it with `synod lease revoke %" PRIx64 "`\n",
                    import->source->scope_name, (uint64_t)id);
    }
}
