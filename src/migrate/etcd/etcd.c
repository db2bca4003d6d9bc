/* synod import ENDPOINTS: the keys of an etcd as they are at one revision, then every revision
 * after it (copier.h). Leases are held until the switch, because an expiry would make a revision.
 */
#include "migrate/copy/guard.h"
#include "migrate/copy/preflight.h"
#include "migrate/copy/record.h"
#include "migrate/zookeeper/graft.h"
#include "service/kv/command.h"

#define QUIET_MS 500u /* for at least so long the source must see no put at the switch */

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
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        copier_ask(c, c->source, &rpc_lease_time_to_live, &request.base);
    bool lives = lease != NULL && lease->grantedttl > 0;
    c->import->sessions_written += lives;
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
    catch_up(c);
    if (import->written != written)
        import_fail(import, EXIT_CODE_FAILED,
                    "the source is still receiving writes: stop its clients, and run the import "
                    "again to resume");
    grant_leases(c, import->session, false);
    record_before_write(import); /* the cluster may have been emptied while this run waited */
}

/* Returns whether the copy may begin. */
static bool check_first(struct copier *c)
{
    preflight_access(c, COPY_PLAIN);
    preflight_data(c, c->request.upto);
    if (c->import->check.only && c->request.upto > 1)
        preflight_compare(c);
    record_load(c->import);
    guard_leases(c->import);
    return check_conclude(c->import);
}

static void copy_and_switch(struct copier *c)
{
    struct import *import = c->import;
    if (c->request.upto > 1)
        copier_compare(c);
    record_before_write(import);
    grant_leases(c, import->session, true);
    if (c->request.upto == 1)
        copier_first_copy(c);
    import->state = "copying";
    if (!options_bool(import->options, "once")) {
        catch_up(c);
        follow(c, INT64_MAX);
    }
    switch_over(c);
}

void import_etcd(struct import *import)
{
    struct session source;
    struct copier c;
    import->code = copying_open(&source, import->options, "source", "import: the source");
    if (import->code != EXIT_CODE_OK)
        return;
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
    import->source = NULL;
    session_release(&source);
}
