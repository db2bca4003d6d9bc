/*
 * Finds the leases that a move would take from their holders (mover.h). After the switch only the
 * target renews a moved lease, and only a proxy is known to send its clients' renewals there.
 *
 * There are two kinds of evidence:
 *
 * - Members remember each lease's last grant or renewal (front/server/lease_uses.h). etcd does not,
 *   so its proxies report those that they forward to the target's members.
 * - For any other lease, the mover watches the remaining TTL, which a renewal raises. That covers
 *   etcd's direct clients, and members that are unreachable, have restarted, or run release 0.8.
 *
 * A lease that nobody renews only limits the life of its keys, and may move.
 */
#include "migrate/shard/mover.h"

#include "service/lock/keys.h"
#include "store/import_leases.h"

#include <stdlib.h>

/* Clients renew after a third of the TTL, so a longer TTL than this outlasts the watching. */
static constexpr int64_t WATCHED_TTL_MAX_S = 90;
static constexpr int64_t WATCH_MS = 32000;
static constexpr unsigned SAMPLE_EVERY_MS = 500;
static constexpr int64_t FORWARDING_MS = 2000;   /* from a proxy's report to the renewal at etcd */
static constexpr uint64_t FROZEN_ASK_MS = 500;   /* well within SHARD_FREEZE_MS */
static constexpr size_t FROZEN_KEYLESS_MAX = 64; /* that are sampled again while writes wait */
static constexpr size_t QUERIES_MAX = 64;
static constexpr size_t NAMED_MAX = 3;

enum verdict {
    LEASE_MAY_MOVE,
    LEASE_UNDECIDED,  /* it must be watched for longer */
    LEASE_TOO_LONG,   /* no renewal was seen, but the next one may not be due yet */
    LEASE_HAS_HOLDER, /* that does not use a proxy */
    LEASE_HOLDS_LOCK, /* and no member knows how it is renewed */
};

struct holder {
    int64_t lease;

    /* The latest use that a member has reported. */
    bool used;
    bool proxied; /* by a proxy that follows this move */
    bool renewal;
    int64_t used_ms;
    char host[48];

    /* From samples of its TTL. */
    bool sampled;
    bool ended;
    bool renewed; /* between two samples */
    bool has_keys;
    bool has_lock;
    int64_t ttl_s;
    int64_t remaining_s;
    uint64_t term;
    int64_t expires_min_ms; /* by the last sample */
    int64_t expires_max_ms; /* by the first one in this term */
    int64_t watched_from_ms;
    int64_t sampled_ms;
};

static int64_t now_ms()
{
    return (int64_t)(uv_hrtime() / MILLISECOND);
}

/* Also orders a lease ID, which is a holder's first field. */
static int by_lease(const void *left, const void *right)
{
    int64_t a = *(const int64_t *)left;
    int64_t b = *(const int64_t *)right;
    return (a > b) - (a < b);
}

static struct holder *holder_find(const struct holders *holders, int64_t lease)
{
    if (holders->count == 0)
        return nullptr;
    return bsearch(&lease, holders->of, holders->count, sizeof *holders->of, by_lease);
}

void holders_set_leases(struct holders *holders, const int64_t *leases, size_t count)
{
    struct holder *next = allocated(calloc(count + 1, sizeof *next));
    for (size_t i = 0; i < count; i++) {
        const struct holder *known = holder_find(holders, leases[i]);
        next[i] = known != nullptr && !known->ended ? *known : (struct holder){.lease = leases[i]};
    }
    free(holders->of);
    holders->of = next;
    holders->count = count;
}

static void close_roster(struct holders *holders)
{
    if (holders->has_roster)
        roster_close(&holders->roster);
    holders->has_roster = false;
}

void holders_release(struct holders *holders)
{
    close_roster(holders);
    free(holders->of);
}

static void list_leases(struct mover *m)
{
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    request.prefix = pb_text(m->prefix);
    if (!m->from_etcd) {
        /* The caller's own listing reports a refusal. */
        enum exit_code code = session_try(m->source, &rpc_shard_leases, &request.base);
        const Synod__V1__ShardLeases *list = session_response(m->source);
        if (code == EXIT_CODE_OK)
            holders_set_leases(&m->holders, list->ids, list->n_ids);
        else if (m->source->rpc.status.code != GRPC_FAILED_PRECONDITION)
            copier_note(&m->copier, m->source, &rpc_shard_leases, code);
        return;
    }
    const Etcdserverpb__LeaseLeasesRequest all = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    const Etcdserverpb__LeaseLeasesResponse *list =
        copier_ask(&m->copier, m->source, &rpc_lease_leases, &all.base);
    if (list == nullptr)
        return;
    int64_t *leases = allocated(calloc(list->n_leases + 1, sizeof *leases));
    size_t count = 0;
    for (size_t i = 0; i < list->n_leases; i++) {
        if (!lease_is_reserved(list->leases[i]->id))
            leases[count++] = list->leases[i]->id;
    }
    qsort(leases, count, sizeof *leases, by_lease);
    holders_set_leases(&m->holders, leases, count);
    free(leases);
}

/* --- What the members know -------------------------------------------------------------------- */

static void take_uses(struct holders *holders, const Synod__V1__ShardLeases *response)
{
    int64_t now = now_ms();
    for (size_t i = 0; i < response->n_uses; i++) {
        const Synod__V1__LeaseUse *use = response->uses[i];
        struct holder *holder = holder_find(holders, use->lease);
        int64_t used_ms = now - (int64_t)use->age_ms;
        /* Ages from two members are inexact, but a renewal never precedes its grant. */
        bool outdated =
            holder != nullptr && holder->used &&
            (holder->renewal == use->renewal ? used_ms < holder->used_ms : holder->renewal);
        if (holder == nullptr || outdated)
            continue;
        holder->used = true;
        holder->used_ms = used_ms;
        holder->proxied = use->follows;
        holder->renewal = use->renewal;
        (void)snprintf(holder->host, sizeof holder->host, "%s", use->host);
    }
}

static void ask_members(struct mover *m, uint64_t timeout_ms)
{
    struct holders *holders = &m->holders;
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    if (!mover_good(m) || holders->count == 0)
        return;
    request.prefix = pb_text(m->prefix);
    request.uses = true;
    roster_call(&holders->roster, ROSTER_ALL, &rpc_shard_leases, &request.base, timeout_ms);
    holders->all_report = holders->roster.count > 0;
    holders->silent = (struct check_name){""};
    for (size_t i = 0; i < holders->roster.count; i++) {
        const struct roster_member *member = &holders->roster.members[i];
        const Synod__V1__ShardLeases *response = (const void *)member->rpc->response;
        if (response != nullptr && response->has_uses) {
            take_uses(holders, response);
        } else {
            holders->all_report = false;
            holders->silent = check_name(bytes_text(member->name));
        }
    }
}

/* --- What the TTLs show ----------------------------------------------------------------------- */

static void take_sample(struct holder *holder, const Etcdserverpb__LeaseTimeToLiveResponse *lease,
                        int64_t asked_ms)
{
    uint64_t term = lease->header != nullptr ? lease->header->raft_term : 0;
    holder->sampled_ms = now_ms();
    holder->ended = lease->ttl < 0 || lease->ttl > LEASE_TTL_MAX || lease->grantedttl <= 0;
    if (holder->ended)
        return;
    int64_t ttl_s = lease->grantedttl < LEASE_TTL_MAX ? lease->grantedttl : LEASE_TTL_MAX;
    bool granted_again = ttl_s != holder->ttl_s;
    /* The remaining TTL is rounded down to seconds. A new leader restarts it. */
    holder->expires_min_ms = asked_ms + lease->ttl * 1000;
    if (!holder->sampled || granted_again || term != holder->term)
        holder->expires_max_ms = holder->sampled_ms + (lease->ttl + 1) * 1000;
    holder->renewed |= lease->ttl > 0 && holder->expires_min_ms > holder->expires_max_ms;
    if (!holder->has_keys || term != holder->term)
        holder->watched_from_ms = holder->sampled_ms;
    holder->sampled = true;
    holder->term = term;
    holder->ttl_s = ttl_s;
    holder->remaining_s = lease->ttl;
    holder->has_keys = lease->n_keys > 0;
    holder->has_lock = false;
    for (size_t i = 0; i < lease->n_keys && !holder->has_lock; i++)
        holder->has_lock =
            lock_key_name(bytes_pb(lease->keys[i]), holder->lease, &(struct bytes){});
}

static struct synod_task *start_query(struct mover *m, int64_t lease)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = lease;
    request.keys = true;
    return session_start(m->source, &rpc_lease_time_to_live, &request.base, 0);
}

/* Samples the leases that `wanted` selects. Returns their number. */
static size_t sample(struct mover *m,
                     bool (*wanted)(const struct mover *, const struct holder *, size_t so_far))
{
    struct holders *holders = &m->holders;
    size_t total = 0;
    for (size_t next = 0; next < holders->count && mover_good(m);) {
        struct synod_task *tasks[QUERIES_MAX];
        struct holder *asked[QUERIES_MAX];
        size_t count = 0;
        int64_t asked_ms = now_ms();
        for (; next < holders->count && count < QUERIES_MAX; next++) {
            if (!wanted(m, &holders->of[next], total + count))
                continue;
            asked[count] = &holders->of[next];
            tasks[count++] = start_query(m, holders->of[next].lease);
        }
        for (size_t i = 0; i < count; i++) {
            const Etcdserverpb__LeaseTimeToLiveResponse *lease =
                mover_finish(m, m->source, &rpc_lease_time_to_live, tasks[i]);
            if (lease != nullptr)
                take_sample(asked[i], lease, asked_ms);
        }
        total += count;
    }
    return total;
}

/* --- Judging ---------------------------------------------------------------------------------- */

/* A proxy's use counts only if nothing has restarted the TTL since. */
static bool is_proxied(const struct mover *m, const struct holder *holder)
{
    if (!holder->used || !holder->proxied)
        return !holder->used && !m->from_etcd &&
               fence_has_mark(holder->lease, bytes_text(m->prefix));
    bool members_see_all = !m->from_etcd && m->holders.all_report;
    int64_t restarted_ms = holder->expires_min_ms - holder->ttl_s * 1000;
    return members_see_all || !holder->sampled || holder->used_ms + FORWARDING_MS >= restarted_ms;
}

static enum verdict judge(const struct mover *m, const struct holder *holder)
{
    bool used_directly = holder->used && !holder->proxied;
    if (holder->ended || is_proxied(m, holder))
        return LEASE_MAY_MOVE;
    if (holder->renewed || (used_directly && (holder->renewal || holder->has_lock)))
        return LEASE_HAS_HOLDER;
    if (!holder->sampled)
        return LEASE_UNDECIDED;
    if (!holder->has_keys)
        return LEASE_MAY_MOVE;
    bool too_long = holder->ttl_s > WATCHED_TTL_MAX_S;
    bool watched = holder->sampled_ms - holder->watched_from_ms >= WATCH_MS;
    if (holder->has_lock)
        return too_long || watched ? LEASE_HOLDS_LOCK : LEASE_UNDECIDED;
    bool overdue = holder->remaining_s < holder->ttl_s / 3;
    if (overdue || watched)
        return LEASE_MAY_MOVE;
    if (!too_long)
        return LEASE_UNDECIDED;
    return !m->from_etcd && m->holders.all_report ? LEASE_MAY_MOVE : LEASE_TOO_LONG;
}

static size_t count_of(const struct mover *m, enum verdict verdict)
{
    size_t count = 0;
    for (size_t i = 0; i < m->holders.count; i++)
        count += judge(m, &m->holders.of[i]) == verdict;
    return count;
}

static bool is_undecided(const struct mover *m, const struct holder *holder, size_t)
{
    return judge(m, holder) == LEASE_UNDECIDED;
}

/* Unless all members report, a lease that a proxy has granted may be renewed without it. */
static bool needs_first_sample(const struct mover *m, const struct holder *holder, size_t)
{
    bool members_see_all = !m->from_etcd && m->holders.all_report;
    return !holder->sampled && !(is_proxied(m, holder) && (members_see_all || !holder->used));
}

/* A session that had no key at the check may have taken a lock since. */
static bool needs_frozen_sample(const struct mover *m, const struct holder *holder, size_t so_far)
{
    bool was_keyless = holder->sampled && !holder->has_keys && !is_proxied(m, holder);
    return is_undecided(m, holder, 0) || (was_keyless && so_far < FROZEN_KEYLESS_MAX);
}

/* --- Reporting -------------------------------------------------------------------------------- */

static void name_leases(struct mover *m, enum verdict verdict, size_t count, struct text *list)
{
    size_t named = 0;
    for (size_t i = 0; i < m->holders.count && named < NAMED_MAX; i++) {
        const struct holder *holder = &m->holders.of[i];
        if (judge(m, holder) != verdict)
            continue;
        text_print(list, "%s%" PRIx64, named++ > 0 ? ", " : "", (uint64_t)holder->lease);
        const Etcdserverpb__LeaseTimeToLiveResponse *lease =
            copier_lease(&m->copier, m->source, holder->lease, true);
        if (lease != nullptr && lease->n_keys > 0) {
            text_add(list, " with the key ");
            text_quote(list, bytes_pb(lease->keys[0]), 100);
        }
        if (holder->host[0] != '\0')
            text_print(list, " from %s", holder->host);
    }
    if (count > named)
        text_print(list, " and %zu more", count - named);
}

static void report_holders(struct mover *m, enum verdict verdict, const char *what)
{
    char names[520], silent[420] = "";
    struct text list = text_of(names, sizeof names);
    size_t count = count_of(m, verdict);
    if (count == 0)
        return;
    name_leases(m, verdict, count, &list);
    if (m->holders.silent.text[0] != '\0')
        (void)snprintf(silent, sizeof silent,
                       ". The member %s is unreachable or runs release 0.8, so the renewals that "
                       "proxies send to it are unknown: if the holders use one, start or upgrade "
                       "that member",
                       m->holders.silent.text);
    check_risk(&m->import, RISK_HELD_LOCKS,
               "these leases %s, so they would expire after the move, and their locks would get a "
               "second holder: %s. Stop the holders and let the leases end, or move the holders to "
               "%s%s",
               what, names,
               m->from_etcd ? "`synod proxy --from-etcd` of this release"
               : m->import.check.split
                   ? "`synod proxy --prefix`. Only locks of libsynod and of `synod lock` follow "
                     "without it"
                   : "`synod proxy`",
               silent);
}

static void report(struct mover *m)
{
    report_holders(m, LEASE_HAS_HOLDER, "are held directly at the source");
    report_holders(m, LEASE_HOLDS_LOCK, "have a lock, and no proxy is known to renew them");
}

static bool any_holder(const struct mover *m)
{
    return count_of(m, LEASE_HAS_HOLDER) + count_of(m, LEASE_HOLDS_LOCK) > 0;
}

/* --- The checks ------------------------------------------------------------------------------- */

static void watch_undecided(struct mover *m, uint64_t timeout_ms)
{
    int64_t report_ms = now_ms() + 2000;
    for (size_t count; mover_good(m) && !any_holder(m) && (count = count_of(m, LEASE_UNDECIDED));) {
        if (now_ms() >= report_ms) {
            (void)fprintf(stderr,
                          "synod %s: waiting for about 30 s at most, to see whether a client "
                          "renews %zu lease%s directly\n",
                          m->import.options->spec->command, count, count == 1 ? "" : "s");
            report_ms = INT64_MAX;
        }
        uv_sleep(SAMPLE_EVERY_MS);
        (void)sample(m, is_undecided);
        ask_members(m, timeout_ms);
    }
}

void mover_check_holders(struct mover *m)
{
    struct holders *holders = &m->holders;
    struct session *reporters = m->from_etcd ? m->target : m->source;
    bool accepted = risk_accepted(&m->import, RISK_HELD_LOCKS);
    bool is_refused = m->import.check.problems > 0 && !m->import.check.only;
    if (!mover_good(m) || (accepted && m->approved))
        return;
    close_roster(holders);
    (void)session_roster(reporters, &holders->roster);
    holders->has_roster = true;
    roster_settle(&holders->roster);
    list_leases(m);
    ask_members(m, reporters->timeout_ms);
    /* The members are asked after the samples, so they know of each proxy's renewal in those. */
    if (sample(m, needs_first_sample) > 0)
        ask_members(m, reporters->timeout_ms);
    if (!accepted && !is_refused)
        watch_undecided(m, reporters->timeout_ms);
    report(m);
    size_t too_long = count_of(m, LEASE_TOO_LONG);
    if (too_long > 0 && !m->approved && !accepted)
        check_finding(&m->import, FINDING_WARNING, "long_leases",
                      "%zu lease%s a TTL of over %" PRId64
                      " s, too long to wait for a renewal: make sure that no client renews %s "
                      "without a proxy",
                      too_long, too_long == 1 ? " has" : "s have", WATCHED_TTL_MAX_S,
                      too_long == 1 ? "it" : "them");
}

void mover_check_new_holders(struct mover *m)
{
    if (!mover_good(m) || risk_accepted(&m->import, RISK_HELD_LOCKS))
        return;
    ask_members(m, FROZEN_ASK_MS);
    if (sample(m, needs_frozen_sample) > 0)
        ask_members(m, FROZEN_ASK_MS);
    report(m);
    if (m->import.check.problems == 0 && count_of(m, LEASE_UNDECIDED) > 0)
        mover_setback(m, m->source, EXIT_CODE_FAILED,
                      "clients keep granting leases without a proxy, and may be holding locks: "
                      "move them to `synod proxy`, or add --accept=held_locks");
}
