/*
 * synod make-mirror: copies keys to another cluster as they are at one revision, then every later
 * change.
 *
 * Invariant: one transaction is in flight at a time, and an unknown outcome ends the mirror. After
 * a retry, the first attempt could still be applied later, on top of newer changes. The same can
 * happen after the mirror was resumed, so a transaction requires that none of its keys is newer
 * than the destination's last known revision. A key that was deleted since has no revision to
 * compare.
 *
 * Invariant: a key that has a lease at the destination is never written or deleted. It may be a
 * lock, which would then have two holders, or never be released. The same holds for the keys in
 * which the destination's patterns record their progress (is_progress).
 */
#include "migrate/copy/check.h"
#include "migrate/copy/copier.h"
#include "migrate/import.h"
#include "migrate/migrate.h"
#include "service/lock/keys.h"
#include "session/machine_record.h"

#define TXN_OPS_MAX 128                     /* the members' default limit, also for guards */
#define TXN_BYTES_MAX ((size_t)1024 * 1024) /* well within their default limit */
#define GUARDED_TRIES 8 /* bounds the delay by another client that keeps writing the same key */
#define BEGIN_AGAIN "To begin again, run the command with --prune and without --rev"

/* What a transaction requires of each of its keys. */
enum guards {
    GUARD_REVISION = 1, /* it is not newer than the destination's last response */
    GUARD_LEASE = 2,    /* it has no lease */
};

struct mirror {
    struct session *source;
    struct session destination;
    struct import import; /* code: of the first call that failed; nothing is written after it */
    struct copier copier;
    const char *prefix;     /* of the keys at the source, */
    const char *prefix_new; /* and what takes its place */
    uint64_t written;       /* puts and deletions */
    int64_t revision;       /* of the destination's last response, */
    uint64_t cluster_id;    /* its cluster ID, */
    uint64_t epoch;         /* and the connection on which it came */
    struct range range;     /* of the copy, at the destination */
    bool prunes;            /* keys that only the destination has are deleted, */
    bool keeps_extra;       /* or left alone; otherwise they stop the mirror */
    bool copies_leased;
    bool has_skipped; /* a leased key of the source, and has said so */
    bool has_skipped_progress;
    struct arena arena; /* holds the transaction that is being built: */
    Etcdserverpb__RequestOp *operations[TXN_OPS_MAX];
    size_t count;
    size_t bytes;
};

/* --- Writing ----------------------------------------------------------------------------------*/

/* Stops the mirror if the response is not from the cluster that has the earlier writes. */
static void mirror_identify(struct mirror *mirror, const Etcdserverpb__ResponseHeader *header,
                            bool put)
{
    uint64_t epoch = mirror->destination.synod->home.connection.epoch;
    if (header == NULL)
        return;
    /* On the same connection, a new ID means that a proxy has followed a move of the keys. */
    bool other = header->cluster_id != mirror->cluster_id && epoch != mirror->epoch;
    if (header->revision < mirror->revision + put || (other && mirror->cluster_id != 0)) {
        mirror->import.refused = true;
        import_fail(&mirror->import, EXIT_CODE_FAILED,
                    "the destination was restored or replaced, so its copy may be incomplete: "
                    "check where its address leads. " BEGIN_AGAIN);
    }
    mirror->revision = header->revision;
    mirror->cluster_id = header->cluster_id;
    mirror->epoch = epoch;
}

static bool is_put(const Etcdserverpb__RequestOp *operation)
{
    return operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
}

static ProtobufCBinaryData key_of(const Etcdserverpb__RequestOp *operation)
{
    return is_put(operation) ? operation->request_put->key : operation->request_delete_range->key;
}

/* NULL after a failure, which is printed. */
static const Etcdserverpb__TxnResponse *mirror_call(struct mirror *mirror,
                                                    const Etcdserverpb__TxnRequest *txn)
{
    struct session *destination = &mirror->destination;
    mirror->import.code = session_try(destination, &rpc_txn, &txn->base);
    session_explain(destination, &rpc_txn, mirror->import.code);
    if (mirror->import.code != EXIT_CODE_OK)
        return NULL;
    const Etcdserverpb__TxnResponse *response = session_response(destination);
    bool put = false;
    for (size_t i = 0; response->succeeded && i < txn->n_success; i++)
        put |= is_put(txn->success[i]);
    mirror_identify(mirror, response->header, put);
    return mirror->import.code == EXIT_CODE_OK ? response : NULL;
}

/* Skipping the key would leave the copy incomplete once that lease has ended. */
static void refuse_leased(struct mirror *mirror, const Mvccpb__KeyValue *held)
{
    import_fail(&mirror->import, EXIT_CODE_FAILED,
                "the destination's key %s has a lease, so a client there may hold it as a lock, "
                "and it was not overwritten. Copy into an empty --dest-prefix, or try again when "
                "the lease %" PRIx64 " has ended",
                check_name(bytes_pb(held->key)).text, (uint64_t)held->lease);
}

/* Such a key is neither copied nor changed. A state machine's record names topics, which stay in
 * their cluster. A barrier's phase looks like data, so it counts only if the destination has keys
 * of its own. */
static bool is_progress(const struct mirror *mirror, const Mvccpb__KeyValue *pair)
{
    struct bytes value = bytes_pb(pair->value);
    return machine_is_record(value) || (mirror->keeps_extra && barrier_phase_of(value) != 0);
}

static bool is_protected(const struct mirror *mirror, const Mvccpb__KeyValue *held)
{
    return held->lease != 0 || is_progress(mirror, held);
}

static void refuse_protected(struct mirror *mirror, const Mvccpb__KeyValue *held)
{
    if (held->lease != 0)
        refuse_leased(mirror, held);
    else
        import_fail(&mirror->import, EXIT_CODE_FAILED,
                    "the destination's key %s belongs to a barrier or a state machine, and was not "
                    "overwritten. Copy into an empty --dest-prefix",
                    check_name(bytes_pb(held->key)).text);
}

/* Reads the transaction's keys, and drops the deletions of protected ones. GUARD_REVISION then also
 * shows that no other key has become protected. */
static void mirror_spare_protected(struct mirror *mirror)
{
    Etcdserverpb__RangeRequest ranges[TXN_OPS_MAX];
    Etcdserverpb__RequestOp reads[TXN_OPS_MAX];
    Etcdserverpb__RequestOp *pointers[TXN_OPS_MAX];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    for (size_t i = 0; i < mirror->count; i++) {
        etcdserverpb__range_request__init(&ranges[i]);
        ranges[i].key = key_of(mirror->operations[i]);
        etcdserverpb__request_op__init(&reads[i]);
        reads[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        reads[i].request_range = &ranges[i];
        pointers[i] = &reads[i];
    }
    txn.success = pointers;
    txn.n_success = mirror->count;
    const Etcdserverpb__TxnResponse *response = mirror_call(mirror, &txn);
    if (response == NULL)
        return;
    size_t kept = 0;
    for (size_t i = 0; i < mirror->count; i++) {
        const Etcdserverpb__ResponseOp *read =
            i < response->n_responses ? response->responses[i] : NULL;
        if (read == NULL ||
            read->response_case != ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE)
            import_fail(&mirror->import, EXIT_CODE_FAILED, "malformed response of the destination");
        else if (read->response_range->n_kvs == 0 ||
                 !is_protected(mirror, read->response_range->kvs[0]))
            mirror->operations[kept++] = mirror->operations[i];
        else if (is_put(mirror->operations[i]))
            refuse_protected(mirror, read->response_range->kvs[0]);
    }
    mirror->count = kept;
}

static Etcdserverpb__Compare guard_of(const struct mirror *mirror, ProtobufCBinaryData key,
                                      enum guards kind)
{
    Etcdserverpb__Compare guard = ETCDSERVERPB__COMPARE__INIT;
    guard.key = key;
    if (kind == GUARD_LEASE) {
        guard.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
        guard.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
        guard.lease = 0;
    } else {
        guard.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
        guard.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
        guard.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        guard.mod_revision = mirror->revision + 1;
    }
    return guard;
}

/* False: nothing was written because of the guards, and the transaction can be sent again. */
static bool mirror_send(struct mirror *mirror, unsigned kinds)
{
    Etcdserverpb__Compare guards[TXN_OPS_MAX];
    Etcdserverpb__Compare *pointers[TXN_OPS_MAX];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    if (mirror->count == 0 || mirror->import.code != EXIT_CODE_OK)
        return true;
    for (size_t i = 0; i < mirror->count; i++) {
        if ((kinds & GUARD_REVISION) != 0)
            guards[txn.n_compare++] =
                guard_of(mirror, key_of(mirror->operations[i]), GUARD_REVISION);
        if ((kinds & GUARD_LEASE) != 0)
            guards[txn.n_compare++] = guard_of(mirror, key_of(mirror->operations[i]), GUARD_LEASE);
    }
    for (size_t i = 0; i < txn.n_compare; i++)
        pointers[i] = &guards[i];
    txn.compare = pointers;
    txn.success = mirror->operations;
    txn.n_success = mirror->count;
    const Etcdserverpb__TxnResponse *response = mirror_call(mirror, &txn);
    return response == NULL || response->succeeded;
}

static void mirror_commit(struct mirror *mirror)
{
    /* Two guards for each key save a round trip, if they fit. They cannot recognize a record or a
     * phase, which the source deletes under the same name if it runs the same application. */
    bool may_meet_progress = mirror->keeps_extra;
    for (size_t i = 0; i < mirror->count; i++)
        may_meet_progress |= !is_put(mirror->operations[i]);
    bool is_small = 2 * mirror->count <= TXN_OPS_MAX && mirror->bytes <= TXN_BYTES_MAX / 2;
    bool sent = is_small && !may_meet_progress && mirror_send(mirror, GUARD_REVISION | GUARD_LEASE);
    for (int tries = 0; !sent && mirror->import.code == EXIT_CODE_OK; tries++) {
        mirror_spare_protected(mirror);
        sent = mirror_send(mirror, tries < GUARDED_TRIES ? GUARD_REVISION : GUARD_LEASE);
    }
    if (mirror->import.code == EXIT_CODE_OK)
        mirror->written += mirror->count;
    mirror->count = 0;
    mirror->bytes = 0;
    arena_reset(&mirror->arena);
}

/* Adds a change of the key `prefix_new` + `rest`. A NULL value deletes it. */
static void mirror_add(struct mirror *mirror, struct bytes rest, const ProtobufCBinaryData *value)
{
    struct arena *arena = &mirror->arena;
    size_t added = strlen(mirror->prefix_new);
    ProtobufCBinaryData key = {.len = added + rest.size};
    if (key.len == 0)
        return;                                                    /* there is no empty key */
    size_t bytes = 2 * key.len + (value != NULL ? value->len : 0); /* with one guard */
    if (mirror->count == TXN_OPS_MAX || mirror->bytes + bytes > TXN_BYTES_MAX)
        mirror_commit(mirror);
    key.data = arena_alloc(arena, key.len);
    memcpy(key.data, mirror->prefix_new, added);
    (void)bytes_copy(key.data + added, rest);
    Etcdserverpb__RequestOp *operation = arena_alloc(arena, sizeof *operation);
    etcdserverpb__request_op__init(operation);
    if (value == NULL) {
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        operation->request_delete_range =
            arena_alloc(arena, sizeof(Etcdserverpb__DeleteRangeRequest));
        etcdserverpb__delete_range_request__init(operation->request_delete_range);
        operation->request_delete_range->key = key;
    } else {
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        operation->request_put = arena_alloc(arena, sizeof(Etcdserverpb__PutRequest));
        etcdserverpb__put_request__init(operation->request_put);
        operation->request_put->key = key;
        operation->request_put->value = copying_keep(arena, bytes_pb(*value));
    }
    mirror->operations[mirror->count++] = operation;
    mirror->bytes += bytes;
}

/* --- Reading ----------------------------------------------------------------------------------*/

/* The part of a key that both sides share. */
static struct bytes after_prefix(const Mvccpb__KeyValue *pair, const char *prefix)
{
    struct bytes key = bytes_pb(pair->key);
    return bytes_from(key, min_u64(strlen(prefix), key.size));
}

/* The copy of a leased key has no lease, so it would outlive its owner whenever the mirror stops.
 * That blocks a lock for good. */
static bool mirror_takes(struct mirror *mirror, const Mvccpb__KeyValue *pair)
{
    if (is_progress(mirror, pair)) {
        if (!mirror->has_skipped_progress)
            print_safely(stderr,
                         "synod make-mirror: the keys of barriers and state machines, such as %s, "
                         "are not copied\n",
                         check_name(bytes_pb(pair->key)).text);
        mirror->has_skipped_progress = true;
        return false;
    }
    if (pair->lease == 0)
        return true;
    if (lock_key_name(bytes_pb(pair->key), pair->lease, &(struct bytes){}))
        return false;
    if (mirror->copies_leased)
        return true;
    if (!mirror->has_skipped)
        print_safely(stderr,
                     "synod make-mirror: keys with a lease, such as %s, are not copied. To copy "
                     "them as keys that never expire, add --copy-leased\n",
                     check_name(bytes_pb(pair->key)).text);
    mirror->has_skipped = true;
    return false;
}

static const Mvccpb__KeyValue *next_wanted(struct mirror *mirror, struct pages *pages)
{
    const Mvccpb__KeyValue *pair;
    do
        pair = copier_next(&mirror->copier, pages);
    while (pair != NULL && !mirror_takes(mirror, pair));
    return pair;
}

/* The outcome of a pass over the keys of both sides. */
struct pass {
    int64_t revision; /* of the source */
    uint64_t shared;  /* keys that both sides have */
    uint64_t extra;   /* unprotected keys that only the destination has, */
    struct check_name first_extra;
};

static void visit_extra(struct mirror *mirror, const Mvccpb__KeyValue *held, bool writes,
                        struct pass *pass)
{
    if (is_protected(mirror, held))
        return;
    if (pass->extra++ == 0)
        pass->first_extra = check_name(bytes_pb(held->key));
    if (writes && mirror->prunes)
        mirror_add(mirror, after_prefix(held, mirror->prefix_new), NULL);
}

/* Only the operator knows whether the barrier is in use at the destination. */
static void refuse_phase(struct mirror *mirror, const Mvccpb__KeyValue *held)
{
    import_fail(&mirror->import, EXIT_CODE_FAILED,
                "the destination's key %s is a barrier's phase, and was not overwritten. If it is "
                "left from an earlier run of the mirror, add --prune. If the barrier is in use "
                "there, copy into an empty --dest-prefix, or add --keep-extra to skip it",
                check_name(bytes_pb(held->key)).text);
}

/* Compares the current keys of both sides. With `writes`, it also copies them. */
static struct pass mirror_pass(struct mirror *mirror, bool writes)
{
    struct pass pass = {};
    struct pages ours = pages_of(&mirror->destination, &mirror->range, 0, &mirror->import.code);
    struct pages theirs = copier_pages(&mirror->copier, mirror->source, 0);
    const Mvccpb__KeyValue *held = pages_next(&ours);
    const Mvccpb__KeyValue *wanted = next_wanted(mirror, &theirs);
    while (mirror->import.code == EXIT_CODE_OK && (held != NULL || (writes && wanted != NULL))) {
        int order = wanted == NULL ? 1 : -1;
        if (wanted != NULL && held != NULL)
            order = bytes_compare(after_prefix(wanted, mirror->prefix),
                                  after_prefix(held, mirror->prefix_new));
        pass.shared += order == 0;
        if (order > 0)
            visit_extra(mirror, held, writes, &pass);
        else if (order == 0 && is_protected(mirror, held))
            refuse_protected(mirror, held);
        else if (order == 0 && !mirror->prunes && barrier_phase_of(bytes_pb(held->value)) != 0)
            refuse_phase(mirror, held);
        else if (writes)
            mirror_add(mirror, after_prefix(wanted, mirror->prefix), &wanted->value);
        if (order >= 0)
            held = pages_next(&ours);
        if (order <= 0)
            wanted = next_wanted(mirror, &theirs);
    }
    mirror_commit(mirror);
    pass.revision = theirs.request.revision;
    pages_release(&theirs);
    pages_release(&ours);
    return pass;
}

/* Only the operator knows whether such keys were deleted at the source while no mirror ran, or are
 * the destination's own. */
static void check_extra(struct mirror *mirror, const struct pass *pass)
{
    if (pass->extra > 0 && !mirror->prunes && !mirror->keeps_extra)
        import_fail(&mirror->import, EXIT_CODE_FAILED,
                    "the destination has %" PRIu64 " key%s that the mirror would not copy, such as "
                    "%s. If the source has deleted %s since an earlier run, add --prune. To keep "
                    "the destination's own keys, copy into an empty --dest-prefix, or add "
                    "--keep-extra",
                    pass->extra, pass->extra == 1 ? "" : "s", pass->first_extra.text,
                    pass->extra == 1 ? "it" : "them");
}

/* Copies all keys; returns the revision at which they were read. */
static int64_t mirror_copy(struct mirror *mirror)
{
    struct pass trial = mirror_pass(mirror, false);
    check_extra(mirror, &trial);
    /* A supervisor that passes --prune must not empty the copy after the source was erased. */
    if (mirror->prunes && trial.extra > 0 && trial.shared == 0)
        import_fail(&mirror->import, EXIT_CODE_FAILED,
                    "the source has none of the destination's keys, such as %s, so it may have "
                    "been erased or replaced, and nothing was deleted. Check the addresses and "
                    "prefixes. If they are right, delete those keys with `synod del`",
                    trial.first_extra.text);
    struct pass copy = mirror_pass(mirror, true);
    check_extra(mirror, &copy); /* the source may have deleted a key between the passes */
    return copy.revision;
}

static bool on_events(void *owner, const struct synod_pair *events, size_t count)
{
    struct mirror *mirror = owner;
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue kv = kv_of(&events[i]);
        struct bytes rest = after_prefix(&kv, mirror->prefix);
        if (!events[i].deleted && mirror_takes(mirror, &kv))
            mirror_add(mirror, rest, &kv.value);
        else if (events[i].deleted || kv.version > 1) /* an earlier version may have been copied */
            mirror_add(mirror, rest, NULL);
    }
    mirror_commit(mirror);
    return mirror->import.code == EXIT_CODE_OK;
}

/* --- The command ------------------------------------------------------------------------------*/

static void mirror_report(const struct mirror *mirror, const char *what_next, int64_t revision)
{
    if (mirror->source->json) {
        struct json json = json_begin();
        json_u64(&json, "written", mirror->written);
        json_i64(&json, "next_revision", revision);
        json_end(&json);
    } else {
        printf("%" PRIu64 " key%s written; %s %" PRId64 "\n", mirror->written,
               mirror->written == 1 ? "" : "s", what_next, revision);
    }
    fflush(stdout);
}

static bool mirror_is_compacted(struct mirror *mirror, int64_t revision)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = mirror->copier.range.key;
    request.revision = revision;
    request.count_only = true;
    return session_try(mirror->source, &rpc_range, &request.base) == EXIT_CODE_FAILED &&
           mirror->source->rpc.status.error == ERROR_COMPACTED;
}

static enum exit_code mirror_run(struct mirror *mirror, const struct options *options)
{
    struct copier *c = &mirror->copier;
    struct synod_watch_options from = {.revision = options_number(options, "rev")};
    size_t shorter = strnlen(mirror->prefix, strlen(mirror->prefix_new));
    /* Within one cluster, a mirror that writes where it reads would copy its copies for ever. */
    c->identity.probes = c->identity.suspects =
        memcmp(mirror->prefix, mirror->prefix_new, shorter) == 0;
    c->identity.revision = from.revision - 1;
    copier_identify(c);
    if (from.revision == 0)
        from.revision = mirror_copy(mirror) + 1;
    else
        copier_recall(c, mirror->source);
    if (mirror->import.code != EXIT_CODE_OK)
        return mirror->import.code;
    mirror_report(mirror, "following the changes from revision", from.revision);
    enum exit_code code = copier_watch(c, &from, on_events, mirror);
    if (code == EXIT_CODE_FAILED && mirror_is_compacted(mirror, from.revision))
        fputs(
            "The mirror cannot resume. If the source was restored, the copy may have changes that "
            "the source has lost.\n" BEGIN_AGAIN ".\n",
            stderr);
    else if (!mirror->import.refused)
        mirror_report(mirror, "resume with --rev", from.revision);
    return code != EXIT_CODE_OK ? code : mirror->import.code;
}

static enum exit_code read_modes(struct mirror *mirror, const struct options *options)
{
    mirror->prunes = options_bool(options, "prune");
    mirror->keeps_extra = options_bool(options, "keep-extra");
    mirror->copies_leased = options_bool(options, "copy-leased");
    if (mirror->prunes && mirror->keeps_extra)
        return usage_error(options, "--prune cannot be combined with --keep-extra");
    if (mirror->prunes && options_number(options, "rev") != 0)
        return usage_error(options, "--prune applies to the initial copy, which --rev skips");
    if (mirror->prunes && mirror->prefix_new[0] == '\0' && !options_bool(options, "all-keys"))
        return usage_error(options,
                           "without a prefix at the destination, --prune deletes every key there "
                           "that the source lacks: add --all-keys to confirm that");
    return EXIT_CODE_OK;
}

enum exit_code migrate_mirror(struct session *source, const struct options *options)
{
    struct mirror mirror = {.source = source, .prefix = options_string(options, "prefix")};
    bool replaced = options_given(options, "dest-prefix");
    bool dropped = options_bool(options, "no-dest-prefix");
    if (replaced && dropped)
        return usage_error(options, "--dest-prefix cannot be combined with --no-dest-prefix");
    mirror.prefix_new =
        replaced || dropped ? options_string(options, "dest-prefix") : mirror.prefix;
    enum exit_code code = read_modes(&mirror, options);
    if (code == EXIT_CODE_OK)
        code = range_of_prefix(options, mirror.prefix, &mirror.copier.range);
    if (code == EXIT_CODE_OK)
        code = range_of_prefix(options, mirror.prefix_new, &mirror.range);
    if (code == EXIT_CODE_OK)
        code = copying_open(&mirror.destination, options, "dest", "make-mirror: the destination");
    if (code != EXIT_CODE_OK)
        return code;
    mirror.import =
        (struct import){.source = &etcd_source, .session = &mirror.destination, .options = options};
    copier_init(&mirror.copier, &mirror.import, source, mirror.prefix);
    arena_init(&mirror.arena, session_mem());
    code = mirror_run(&mirror, options);
    arena_release(&mirror.arena);
    copier_release(&mirror.copier);
    session_release(&mirror.destination);
    return code;
}
