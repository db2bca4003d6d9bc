/* synod import ENDPOINTS: the keys of an etcd as they are at one revision, then every revision
 * after it (copier.h). Leases are held until the switch, because an expiry would make a revision.
 */
#include "migrate/etcd/etcd.h"
#include "migrate/copy/guard.h"
#include "migrate/copy/preflight.h"
#include "migrate/copy/record.h"
#include "net/http/client.h"
#include "service/kv/command.h"

#define QUIET_MS 500u /* for at least so long the source must see no put at the switch */
#define V2_TIMEOUT_MS 2000u
#define V2_PREVIEW_BYTES 4096u

/* --- Following ------------------------------------------------------------------------------- */

struct follower {
    struct copier *copier;
    int64_t until; /* following ends at this revision */
    bool invited;  /* to press Ctrl-C; only once the watch can catch it */
};

static bool on_events(void *owner, const struct synod_pair *events, size_t count)
{
    struct follower *follower = owner;
    struct copier *c = follower->copier;
    if (follower->until == INT64_MAX && !follower->invited) {
        import_report(c->import, "following",
                      "To switch, stop the source's clients and press Ctrl-C.\n");
        follower->invited = true;
    }
    if (count == 0)
        copier_flush(c);
    else
        copier_add_events(c, events, count);
    return copier_good(c) && c->request.upto < follower->until;
}

/* Follows up to that revision, or until a signal. */
static void follow(struct copier *c, int64_t until)
{
    struct synod_watch_options from = {.revision = c->request.upto + 1};
    struct follower follower = {c, until, false};
    if (!copier_good(c) || c->request.upto >= until)
        return;
    enum exit_code code = copier_watch(c, &from, on_events, &follower);
    copier_flush(c);
    if (copier_good(c))
        c->import->code = code;
}

static void catch_up(struct copier *c)
{
    int64_t until = copier_revision(c, c->source);
    follow(c, until);
    if (c->request.upto < until)
        import_fail(c->import, EXIT_CODE_FAILED, "interrupted; run the import again to resume");
}

/* --- The switch ------------------------------------------------------------------------------ */

/* The TTL in seconds, as the source granted it. A lease that has ended there gets 1. */
static int64_t ttl_of(struct copier *c, int64_t id)
{
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = copier_lease(c, c->source, id, false);
    bool lives = lease != NULL && lease->grantedttl > 0;
    c->leases += lives;
    return lives ? lease->grantedttl : 1;
}

/* Grants the leases of `side` at the target: `held` with the maximum TTL, or with the source's. */
static void grant_leases(struct copier *c, struct session *side, bool held)
{
    Etcdserverpb__LeaseLeasesRequest all = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest *grants[COPY_LEASES_MAX];
    Synod__V1__CopyRequest request = SYNOD__V1__COPY_REQUEST__INIT;
    request.leases = grants;
    /* Once the first leases run, they may expire and make revisions. */
    request.after = request.upto = held ? c->request.upto : 0;
    /* The list is local to a member, so a linearizable read first brings it up to date. */
    if (copier_revision(c, side) == 0 || copier_ask(c, side, &rpc_lease_leases, &all.base) == NULL)
        return;
    Etcdserverpb__LeaseLeasesResponse *list = session_take_response(side);
    size_t count = list->n_leases;
    while (count > 0 && lease_is_reserved(list->leases[count - 1]->id))
        count--;
    for (size_t i = 0; i < count; i++) {
        if (lease_is_reserved(list->leases[i]->id)) /* etcd lists them */
            continue;
        Etcdserverpb__LeaseGrantRequest *grant = arena_alloc(&c->import->arena, sizeof *grant);
        etcdserverpb__lease_grant_request__init(grant);
        grant->id = list->leases[i]->id;
        grant->ttl = held ? LEASE_TTL_MAX : ttl_of(c, grant->id);
        grants[request.n_leases++] = grant;
        if (request.n_leases < COPY_LEASES_MAX && i + 1 < count)
            continue;
        record_before_write(c->import);
        c->import->expiring = !held;
        copier_ask(c, c->import->session, &rpc_copy, &request.base);
        import_progress(c->import);
        request.n_leases = 0;
        arena_reset(&c->import->arena);
    }
    etcdserverpb__lease_leases_response__free_unpacked(list, NULL);
}

/* The source may still delete keys as its stopped clients' leases expire. A put means that a client
 * is still running. */
static void catch_up_without_puts(struct copier *c, uint64_t written)
{
    catch_up(c);
    if (c->import->written != written)
        import_fail(c->import, EXIT_CODE_FAILED,
                    "the source is still receiving writes: stop its clients, and run the import "
                    "again to resume");
}

static void switch_over(struct copier *c)
{
    struct import *import = c->import;
    record_before_write(import);
    catch_up(c);
    uint64_t written = import->written;
    uint64_t began = uv_hrtime();
    copier_compare(c);
    grant_leases(c, c->source, true);
    uint64_t passed_ms = (uv_hrtime() - began) / MILLISECOND;
    if (copier_good(c) && passed_ms < QUIET_MS)
        uv_sleep((unsigned)(QUIET_MS - passed_ms));
    catch_up_without_puts(c, written);
    etcd_await_holders(c);
    catch_up_without_puts(c, written);
    grant_leases(c, import->session, false);
    record_before_write(import); /* the cluster may have been emptied while this run waited */
}

/* --- Checks ----------------------------------------------------------------------------------- */

/* Returns whether the endpoint has answered. Without --enable-v2, it answers with 404. */
static bool check_v2_at(struct copier *c, const struct grpc_endpoint *endpoint)
{
    static const char children[] = "\"nodes\":[{";
    struct http_client client = {.net = &c->source->client.net,
                                 .address = endpoint->url,
                                 .options = {.body_max = V2_PREVIEW_BYTES, .preview = true}};
    if (client.address.tls && (client.tls = grpc_client_tls(c->source->client.grpc)) == NULL)
        return false;
    const struct http_client_request request = {.method = bytes_text("GET"),
                                                .target = bytes_text("/v2/keys/")};
    const struct http_reply *reply = http_client_fetch(&client, &request, V2_TIMEOUT_MS);
    bool answered = reply->outcome == HTTP_OUTCOME_OK;
    bool found = answered && reply->status == 200 && reply->body.size > 0 &&
                 memmem(reply->body.data, reply->body.size, children, strlen(children)) != NULL;
    if (found || (answered && reply->status == 401))
        check_risk(c->import, RISK_STAYS_BEHIND,
                   "the source %s keys of etcd's v2 API, which are not copied and which Synod "
                   "does not serve: move their clients to the v3 API, or keep etcd for them",
                   found ? "has" : "may have");
    http_client_release(&client);
    return answered;
}

void etcd_check_data(struct copier *c, int64_t revision)
{
    preflight_sizes(c, revision);
    for (size_t i = 0; i < c->source->endpoints_count && copier_good(c); i++) {
        if (check_v2_at(c, &c->source->endpoints[i]))
            break;
    }
}

/* A run holds every lease until its switch, and then ends those that the source lacks. While it
 * follows, clients can grant more. The comparison already protects the keys. */
static void check_repeat(struct import *import)
{
    guard_unfinished(import, ". Until then, the imported leases may not expire");
    if (!import->check.only && !options_bool(import->options, "resume") &&
        import->earlier.finished && !import->earlier.unfinished &&
        (!options_bool(import->options, "once") || record_finds_leases(import)))
        check_finding(
            import, FINDING_PROBLEM, "finished",
            "an import into this cluster has already finished, and another would "
            "change the TTLs of its leases. If no client uses this cluster yet, add --resume");
}

/* Returns whether the copy may begin. */
static bool check_first(struct copier *c)
{
    preflight_access(c, COPY_PLAIN);
    etcd_check_data(c, c->request.upto);
    if (c->import->check.only && c->request.upto > 1)
        preflight_compare(c);
    else if (c->import->check.only)
        etcd_warn_of_holders(c);
    (void)record_load(c->import);
    check_repeat(c->import);
    return check_conclude(c->import);
}

/* --- The source's table ----------------------------------------------------------------------- */

static void copy_and_switch(struct copier *c)
{
    struct import *import = c->import;
    if (c->request.upto > 1)
        copier_compare(c);
    record_begin(import);
    grant_leases(c, import->session, true);
    if (c->request.upto == 1)
        copier_first_copy(c);
    import->state = "copying";
    if (!options_bool(import->options, "once")) {
        catch_up(c);
        follow(c, INT64_MAX);
    }
    switch_over(c);
    if (c->revision > 1) /* otherwise the cluster is as new, and can still take any import */
        record_success(import, 0);
}

static enum exit_code run(struct import *import)
{
    struct session source;
    struct copier c;
    if (options_bool(import->options, "live") || options_bool(import->options, "abort"))
        return shard_import_live(import->session, import->options);
    import->code = copying_open(&source, import->options, "source", "import: the source");
    if (import->code != EXIT_CODE_OK)
        return import_finish(import);
    copier_init(&c, import, &source, "");
    import_tick(import, &source);
    check_target_login(import);
    copier_seek(&c, copier_revision(&c, import->session));
    c.identity.probes = true;
    c.identity.suspects = c.request.upto > 1 && !import->check.only;
    copier_identify(&c);
    if (source.rpc.status.code != GRPC_OK)
        fputs("The source's login and TLS settings are --source-user, --source-cacert, "
              "--source-cert and --source-key.\n",
              stderr);
    if (check_first(&c))
        copy_and_switch(&c);
    copier_release(&c);
    import->source_session = NULL;
    session_release(&source);
    return import_finish(import);
}

static enum exit_code check_usage(const struct options *options)
{
    static const char *const flags[] = {
        "once",   "source-cacert", "source-cert", "source-key",   "source-user", "source-password",
        "resume", "live",          "abort",       "lock-timeout", NULL};
    if (options_given(options, "replace"))
        return usage_error(options,
                           "--replace applies only to ZooKeeper and Consul: revisions cannot "
                           "decrease, so import into a new cluster");
    return import_check_flags(options, "etcd", flags);
}

static void report(const struct import *import, struct json *json)
{
    const struct copier *c = import->owner;
    if (json != NULL) {
        json_u64(json, "leases", c->leases);
        json_i64(json, "revision", c->revision);
    } else {
        printf("%" PRIu64 " key%s read, %" PRIu64 " written, %" PRIu64
               " deleted; at revision %" PRId64,
               import->read, import->read == 1 ? "" : "s", import->written, import->deleted,
               c->revision);
    }
}

/* Revisions cannot decrease, so this source replaces nothing, and does not use guard_start. */
const struct import_source etcd_source = {
    .arguments_max = 1,
    .check_usage = check_usage,
    .run = run,
    .report = report,
    .unfinished_record = IMPORT_ETCD_UNFINISHED,
    .finished_slot = FINISHED_ETCD,
    .same_cluster_code = EXIT_CODE_USAGE,
};
