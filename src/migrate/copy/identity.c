/* Identifies a source that speaks etcd's API (copier.h), and watches it through outages.
 *
 * Separate clusters with the same names, peer URLs and token have the same cluster ID, and so has a
 * restored or rebuilt one. Its revision may also have passed the copy's. So the copier remembers
 * the last put and the last deletion that it has read, its witnesses, and looks them up again. */
#include "migrate/copy/copier.h"
#include "migrate/copy/guard.h"

#define PROBE_TTL_S 60
#define AWAY_REPORT_MS 1000 /* a shorter outage is not worth a message */

/* It changes whenever another server may answer. */
static uint64_t generation(const struct session *side)
{
    return side->synod->home.connection.epoch + side->synod->retries;
}

static uint64_t generations(const struct copier *c)
{
    return 1 + generation(c->source) + (c->identity.probes ? generation(c->import->session) : 0);
}

static uint64_t fingerprint(const Mvccpb__KeyValue *kv)
{
    const int64_t numbers[] = {kv->mod_revision, kv->version, kv->lease};
    return hash_bytes(hash_bytes(0, bytes_of(numbers, sizeof numbers)), bytes_pb(kv->value));
}

void copier_witness(struct copier *c, const Mvccpb__KeyValue *kv, int64_t revision)
{
    struct witness *witness = &c->identity.witnesses[kv->version == 0];
    if (revision > c->identity.revision)
        c->identity.revision = revision;
    if (kv->mod_revision <= witness->mod_revision)
        return;
    buffer_clear(&witness->key);
    buffer_append(&witness->key, bytes_pb(kv->key));
    witness->revision = revision;
    witness->mod_revision = kv->mod_revision;
    witness->create_revision = kv->create_revision;
    witness->fingerprint = kv->version != 0 ? fingerprint(kv) : 0;
}

void copier_recall(struct copier *c, struct session *side)
{
    struct pages pages = copier_pages(c, side, 0);
    for (const Mvccpb__KeyValue *kv; (kv = copier_next(c, &pages)) != NULL;) {
        copier_witness(c, kv, kv->mod_revision);
        if (pages.taken == pages.page->n_kvs)
            break;
    }
    pages_release(&pages);
}

/* --- Evidence --------------------------------------------------------------------------------- */

/* After a compaction, only the current version of the key is left to compare. */
static void ask_witness(struct copier *c, const struct witness *witness, struct evidence *evidence)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_bytes(buffer_bytes(&witness->key));
    request.revision = witness->revision;
    if (witness->revision == 0 || evidence->contradiction[0] != '\0' || !copier_good(c))
        return;
    (void)session_try(c->source, c->source_range, &request.base);
    const Etcdserverpb__RangeResponse *found = session_response(c->source);
    bool compacted = c->source->rpc.status.error == ERROR_COMPACTED;
    request.revision = compacted ? 0 : request.revision;
    if (found == NULL && (found = copier_ask(c, c->source, c->source_range, &request.base)) == NULL)
        return;
    const Mvccpb__KeyValue *kv = found->n_kvs > 0 ? found->kvs[0] : NULL;
    bool fits = kv == NULL ? compacted || witness->fingerprint == 0
                : kv->mod_revision <= witness->revision
                    ? fingerprint(kv) == witness->fingerprint
                    : kv->create_revision > witness->revision ||
                          kv->create_revision == witness->create_revision;
    if (!fits)
        evidence_contradict(evidence, "has another history of the key %s at revision %" PRId64,
                            check_name(bytes_pb(request.key)).text, witness->revision);
}

/* Grants a lease at the target, and looks for it at the source. That makes no revision. Unless the
 * cluster IDs are equal, a target that refuses the lease counts as another cluster. */
static bool probe_finds_target(struct copier *c, bool same_id)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct session *target = c->import->session;
    uint64_t random = uv_hrtime();
    (void)uv_random(NULL, NULL, &random, sizeof random, 0, NULL);
    /* IDs that such clusters choose themselves may coincide too. */
    grant.id = revoke.id = (int64_t)(random >> 2 | 1);
    grant.ttl = PROBE_TTL_S;
    enum exit_code code = session_try(target, &rpc_lease_grant, &grant.base);
    if (same_id)
        copier_note(c, target, &rpc_lease_grant, code);
    if (code != EXIT_CODE_OK)
        return false;
    (void)copier_revision(c, c->source); /* brings the member up to date */
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        copier_lease(c, c->source, grant.id, false);
    bool found = lease != NULL && lease->grantedttl > 0;
    (void)session_try(target, &rpc_lease_revoke, &revoke.base); /* or it expires */
    return found;
}

static void look_for_target(struct copier *c, uint64_t source_id, struct evidence *evidence)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    const Etcdserverpb__MemberListResponse *list =
        copier_ask(c, c->import->session, &rpc_member_list, &request.base);
    if (list == NULL)
        return;
    evidence->same_id = list->header != NULL && list->header->cluster_id == source_id;
    /* Different IDs prove nothing either: a proxy may have replaced one. */
    bool suspect = c->identity.suspects && source_id != c->identity.cluster_id;
    evidence->is_target =
        (evidence->same_id || suspect) && probe_finds_target(c, evidence->same_id);
}

static void collect(struct copier *c, struct evidence *evidence)
{
    struct identity *identity = &c->identity;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = c->range.key;
    request.count_only = true;
    const Etcdserverpb__RangeResponse *found =
        copier_ask(c, c->source, c->source_range, &request.base);
    if (found == NULL || found->header == NULL)
        return;
    uint64_t id = found->header->cluster_id;
    uint64_t epoch = c->source->synod->home.connection.epoch;
    /* On the same connection, a new ID means that a proxy has followed a move of the keys. */
    if (identity->cluster_id != 0 && id != identity->cluster_id &&
        (epoch != identity->epoch || c->moving))
        evidence_contradict(evidence, "has returned with another cluster ID");
    if (found->header->revision < identity->revision)
        evidence_contradict(
            evidence, "is at revision %" PRId64 ", but revision %" PRId64 " was already copied",
            found->header->revision, identity->revision);
    for (size_t i = 0; i < COUNT_OF(identity->witnesses); i++)
        ask_witness(c, &identity->witnesses[i], evidence);
    if (identity->probes)
        look_for_target(c, id, evidence);
    if (copier_good(c) && evidence->contradiction[0] == '\0') {
        identity->cluster_id = id;
        identity->epoch = epoch;
    }
}

void copier_identify(struct copier *c)
{
    struct identity *identity = &c->identity;
    if (identity->busy || identity->generation == generations(c) || !copier_good(c))
        return;
    if (c->import->refused) { /* a mover has forgotten that failure, to end its pause */
        c->import->code = EXIT_CODE_FAILED;
        return;
    }
    void *response = session_take_response(c->source);
    identity->busy = true;
    while (identity->generation != generations(c) && copier_good(c)) {
        struct evidence evidence = {0};
        uint64_t before = generations(c);
        collect(c, &evidence);
        guard_source(c->import, &evidence);
        identity->generation = copier_good(c) ? before : 0;
    }
    identity->busy = false;
    rpc_forget(&c->source->rpc);
    c->source->rpc.response = response;
}

/* --- Watching --------------------------------------------------------------------------------- */

struct source_watcher {
    struct copier *copier;
    struct watcher watcher;
    bool away;  /* the user was told so */
    bool again; /* the watch has ended without taking its last reply, and must be opened again */
};

static bool take_events(struct source_watcher *w, const struct synod_reply *reply)
{
    struct identity *identity = &w->copier->identity;
    for (size_t i = reply->count, kinds = 0; i-- > 0 && kinds != 3;) {
        Mvccpb__KeyValue kv = kv_of(&reply->pairs[i]);
        kinds |= reply->pairs[i].deleted ? 1 : 2;
        copier_witness(w->copier, &kv, kv.mod_revision);
    }
    bool more = watcher_hand_on(&w->watcher, reply);
    if (*w->watcher.next - 1 > identity->revision)
        identity->revision = *w->watcher.next - 1;
    return more;
}

/* No event of a new connection is taken before the source has been identified. The watch does the
 * waiting, because a signal can end it. */
static bool on_reply(void *owner, const struct synod_reply *reply)
{
    struct source_watcher *w = owner;
    struct copier *c = w->copier;
    struct synod_error outage;
    int64_t away_ms = synod_outage_ms(c->source->synod, &outage);
    bool news = reply->status == SYNOD_OK;
    if (away_ms > AWAY_REPORT_MS && !w->away) {
        source_report_away(c->source, outage.message);
        w->away = true;
    }
    if (news && reply->cluster_id != 0 && reply->cluster_id != c->identity.cluster_id)
        c->identity.generation = 0;
    if (c->identity.generation != generations(c) &&
        (news || c->source->synod->home.connection.state == GRPC_READY)) {
        c->identity.hurries = true;
        copier_identify(c);
        c->identity.hurries = false;
        if (c->identity.unreachable) {
            c->identity.unreachable = false;
            source_forget_login(c->source);
            c->import->code = EXIT_CODE_OK;
            w->again = news;
            return !news;
        }
        if (copier_good(c) && w->away)
            source_report_back(c->source);
        w->away = false;
    } else if (w->away && away_ms == 0) { /* it has a leader again, on the same connection */
        source_report_back(c->source);
        w->away = false;
    }
    return copier_good(c) && (news ? take_events(w, reply) : watcher_hand_on(&w->watcher, reply));
}

enum exit_code copier_watch(struct copier *c, struct synod_watch_options *options,
                            watcher_events_fn on_events, void *owner)
{
    struct source_watcher w = {c, {&options->revision, on_events, owner}, .again = true};
    enum exit_code code = EXIT_CODE_OK;
    while (w.again && code == EXIT_CODE_OK) {
        w.again = false;
        struct synod_task *task = client_persist(watcher_start(c->source, &c->range, options));
        code = session_follow(c->source, task, on_reply, &w);
    }
    return code;
}
