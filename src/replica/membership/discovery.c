/* Finds the cluster again when the addresses in this member's log are out of date.
 *
 * While a member was down, its peers may have been replaced or given new addresses. The log that
 * says so is then out of its reach. So a member that has no leader, or that an unknown member
 * calls, asks the addresses that the operator gave and those of its peers which member is there.
 * An answer becomes a hint: that member is dialled at that address until the log says the same, or
 * until the link fails. An incoming connection alone never creates a hint, because any process
 * can connect.
 *
 * The answer also says which member has this member's own address. From that, three kinds of
 * members learn their identity: one that started before it was added, one that was removed and
 * added again, and a replacement which a lagging peer has given the identity of its predecessor.
 *
 * Invariant: a hint changes only where this member dials, never who votes. */
#include "replica/membership/membership.h"

#include "replica/catchup/catchup.h"
#include "replica/recovery/recovery.h"

#define ASK_INTERVAL_NS (200 * MILLISECOND)
#define ISOLATED_NS (10 * SECOND) /* without any link, before the log suggests a cause */
#define ISOLATED_REPEAT_NS (60 * SECOND)
#define HINT_NS (5 * SECOND)            /* for a hint's link to come up */
#define CALLER_NS (5 * SECOND)          /* after the last call, an unknown caller is forgotten */
#define CALLS_TOLERATED_NS (5 * SECOND) /* before calls from an unknown member are reported */
#define CALLS_TOLERATED_ALONE_NS SECOND /* a sole member has no peer to catch up from */

struct discovery {
    uint64_t tick_ns;
    uint64_t log_ns;      /* the next hint that is logged */
    uint64_t warn_ns;     /* the next warning that no member can be reached */
    uint64_t stranded_ns; /* since when there is no link to a leader; 0: there is one */
    uint16_t caller;      /* a node number that the log had not assigned yet */
    uint64_t caller_ns;   /* its last call */
    uint64_t called_ns;   /* the first call of this series */
    uint64_t caller_warn_ns;
    uint32_t asked;   /* questions so far, which rotate through the addresses */
    uint64_t changes; /* of the hints */
    uint32_t hints_count;
    struct hint hints[DISCOVERY_HINTS_MAX];
};

void discovery_init(struct replica *r)
{
    r->discovery = arena_zero(&r->parts, sizeof *r->discovery);
    rivals_init(r);
}

static bool linked(const struct replica *r, uint16_t node)
{
    return node == r->self || links_state(r, node).up;
}

static bool stranded(const struct replica *r)
{
    return r->leader == NODE_NONE || !linked(r, r->leader) || members_outside(r);
}

/* The member's first peer address according to the log or the identity; empty if it is unknown. */
static struct bytes recorded_url(const struct replica *r, uint16_t node)
{
    const struct identity_member *known = identity_member(r->config.identity, node);
    struct member member = {.id = members_id(r, node), .node = node};
    if (member.id == 0 && known == NULL)
        return BYTES_EMPTY;
    struct command_member found = members_known(r, &member);
    return found.peer_urls_count > 0 ? found.peer_urls[0] : BYTES_EMPTY;
}

/* Seeds often date from before peer TLS was enabled. They must not offer a way around it. */
static bool drops_tls(struct bytes recorded, struct bytes url)
{
    struct bytes schemes[] = {bytes_cut(&recorded, ':'), bytes_cut(&url, ':')};
    bool tls[2];
    for (size_t i = 0; i < 2; i++)
        tls[i] = bytes_is(schemes[i], "https") || bytes_is(schemes[i], "unixs");
    return tls[0] && !tls[1];
}

/* --- Hints ----------------------------------------------------------------------------------- */

uint32_t discovery_hints(const struct replica *r, const struct hint **ret_hints)
{
    *ret_hints = r->discovery->hints;
    return r->discovery->hints_count;
}

uint64_t discovery_changes(const struct replica *r)
{
    return r->discovery->changes;
}

static bool hint_needed(const struct replica *r, uint16_t node, struct bytes url)
{
    struct bytes recorded = recorded_url(r, node);
    return !members_removed(r, node) && !bytes_equal(recorded, url) && !drops_tls(recorded, url);
}

static void hint_add(struct replica *r, uint16_t node, const char *url)
{
    struct discovery *d = r->discovery;
    if (node == NODE_NONE || linked(r, node) || !hint_needed(r, node, bytes_text(url)) ||
        d->hints_count == DISCOVERY_HINTS_MAX)
        return;
    for (uint32_t i = 0; i < d->hints_count; i++) {
        if (d->hints[i].node == node)
            return; /* that address gets its time first */
    }
    struct hint *hint = &d->hints[d->hints_count];
    if (!bytes_to_string(bytes_text(url), hint->url, sizeof hint->url))
        return;
    hint->node = node;
    hint->expires_ns = replica_now(r) + HINT_NS;
    d->hints_count++;
    d->changes++;
    char buffer[6 * IDENTITY_URL_MAX + 16];
    struct text fields = text_of(buffer, sizeof buffer);
    text_add(&fields, ",\"address\":");
    text_json(&fields, bytes_text(url));
    if (time_for(&d->log_ns, replica_now(r), WARN_INTERVAL_NS))
        r->world->ops->log(r->world, LOG_INFO,
                           "found a member of this cluster at an address that is not in this "
                           "member's log; connecting to it",
                           buffer);
}

static void hints_expire(struct replica *r, uint64_t now)
{
    struct discovery *d = r->discovery;
    for (uint32_t i = d->hints_count; i-- > 0;) {
        struct hint *hint = &d->hints[i];
        bool up = linked(r, hint->node);
        /* Once its link has worked, or the member follows a leader, a hint ends with the link. */
        if (up || (!stranded(r) && !discovery_called(r)))
            hint->expires_ns = now;
        if ((up || now < hint->expires_ns) && hint_needed(r, hint->node, bytes_text(hint->url)))
            continue;
        *hint = d->hints[--d->hints_count];
        d->changes++;
    }
}

/* A member that was found need not be the leader, and then has no reason to send anything. */
static void hints_fetch(struct replica *r)
{
    struct discovery *d = r->discovery;
    if (d->hints_count == 0 || journal_low_on_space(r->journal))
        return;
    uint16_t node = d->hints[d->asked % d->hints_count].node;
    if (linked(r, node))
        fetch_from(r, node, machine_slot(r->machine) + 1);
}

/* --- Questions ------------------------------------------------------------------------------- */

static void ask_next(struct replica *r)
{
    const struct replica_config *config = &r->config;
    const struct configuration *configuration = &r->era.configuration;
    uint32_t index = r->discovery->asked++ % (config->seeds_count + configuration->count);
    struct bytes recorded = recorded_url(r, r->self);
    struct bytes own = config->peer_url != NULL ? bytes_text(config->peer_url) : recorded;
    struct bytes url =
        index < config->seeds_count
            ? bytes_text(config->seeds[index])
            : recorded_url(r, configuration->members[index - config->seeds_count].node);
    char copy[IDENTITY_URL_MAX];
    if (url.size > 0 && !bytes_equal(url, own) && !drops_tls(recorded, url) &&
        bytes_to_string(url, copy, sizeof copy))
        r->world->ops->ask(r->world, copy, own);
}

/* Does the peer's answer give this member's address to that node? The address comes from the flags:
 * this member may have been moved, and its old address reused. */
static bool has_own_address(const struct replica *r, const struct identity *found, uint16_t node)
{
    const struct identity_member *member = identity_member(found, node);
    for (uint32_t i = 0; i < member->peer_urls_count && r->config.peer_url != NULL; i++) {
        if (strcmp(member->peer_urls[i], r->config.peer_url) == 0)
            return true;
    }
    return false;
}

/* An answer lists the initial members and the current ones, and no two current ones share an
 * address. The entry that added the successor was chosen after the removal, so the cluster no
 * longer needs this member's log. An initial member that is listed at another address may have been
 * moved or removed, and only the refusals of its peers tell which. A node that its own log has
 * assigned was added before the removal, and so is not its successor. */
static bool shows_removal(const struct replica *r, const struct identity *found)
{
    return identity_member(found, r->self) == NULL || has_own_address(r, found, r->self) ||
           (r->removal_evident && found->self > r->era.node_last);
}

/* Within a cluster, node numbers only grow, so a higher one at this member's address is its
 * successor. */
static bool is_replacement(struct replica *r, const struct identity *found)
{
    struct evidence evidence = {EVIDENCE_SUCCESSOR, .served = r->ready};
    evidence.foreign = identity_link(found) != identity_link(r->config.identity);
    if (!has_own_address(r, found, found->self) || (!evidence.foreign && found->self <= r->self))
        return false;
    evidence.has_state = machine_slot(r->machine) > 0;
    evidence.rival = identity_initial_index(found, found->self) >= 0 && peers_await_restore(r);
    evidence.removed = r->config.rejoins && (r->awaits_return || shows_removal(r, found));
    return (recovery_report(r, &evidence, NO_WITNESS).effects & VOTE_REPLACE) != 0;
}

/* A member with --initial-cluster-state join that has no data and has never voted. */
static bool seeks_cluster(const struct replica *r)
{
    return r->config.on_request && machine_slot(r->machine) == 0 &&
           (voter_is_new(r) || voter_is_waiting(r));
}

static void on_cluster_found(struct replica *r, uint64_t cluster)
{
    if (r->cluster_heard == 0)
        replica_log_with(r, LOG_INFO, "found an existing cluster",
                         ",\"cluster-id\":\"%" PRIx64 "\"", cluster);
    r->cluster_heard = cluster;
    recovery_on_cluster_sign(r);
}

void discovery_on_answer(void *owner, const char *url, uint16_t node, struct bytes answer)
{
    struct replica *r = owner;
    if (!r->started || r->failed || rivals_on_answer(r, url, answer))
        return;
    if (answer.size > 1 && answer.data[0] == QUESTION_CLUSTER) {
        struct reader in = reader_of(bytes_from(answer, 1));
        uint64_t cluster = read_digits(&in, 16, UINT64_MAX);
        if (seeks_cluster(r) && node == NODE_NONE && cluster != 0)
            on_cluster_found(r, cluster);
        return;
    }
    hint_add(r, node, url);
    if (r->config.on_replaced == NULL)
        return;
    struct identity *found = mem_alloc(r->mem, sizeof *found);
    if (identity_decode(answer, found) == STATUS_OK && is_replacement(r, found))
        r->config.on_replaced(r->config.owner, found);
    mem_free(r->mem, found, sizeof *found);
}

/* --- Unknown callers ------------------------------------------------------------------------- */

const char discovery_lost_cluster[] =
    "another member of this cluster has connected, so the cluster already exists and this member "
    "has lost its data: start it with an empty data directory, a running member in "
    "--initial-cluster, and --initial-cluster-state existing. To create a new cluster instead, "
    "stop "
    "all members of the old one, and erase this data directory";

/* A process calls with a node number that this member's log has not assigned. Usually this member
 * lags, and learns of the caller from its peers or by discovery. If the calls continue, it either
 * knows no current address or runs on an old copy. It never exits for that while it has data,
 * because any process can call. */
void discovery_on_caller(void *owner, uint16_t node)
{
    struct replica *r = owner;
    struct discovery *d = r->discovery;
    uint64_t now = replica_now(r);
    if (!r->started || r->failed || node <= r->era.node_last)
        return;
    recovery_on_cluster_sign(r);
    if (!discovery_called(r))
        d->called_ns = now;
    d->caller = node;
    d->caller_ns = now;
    if (!discovery_keeps_calling(r) || !time_for(&d->caller_warn_ns, now, WARN_INTERVAL_NS))
        return;
    replica_log(
        r, LOG_ERROR,
        r->leader != NODE_NONE
            ? "an unknown member of this cluster keeps connecting: if this member does not catch "
              "up, its data directory was erased or is an old copy, and it serves a different "
              "history; keep this "
              "directory, and only if other members serve this cluster, join them with a new "
              "--data-dir, one of them in --initial-cluster, and --initial-cluster-state existing "
              "or join"
            : "an unknown member of this cluster keeps connecting, and there is no leader: restart "
              "this member with the current peer addresses in --initial-cluster, and keep its data "
              "directory");
}

/* A cluster that was recovered or restored has another link ID than its members' bootstrap flags
 * give, so its calls to an erased member are refused before they count. In the other direction, a
 * refusal does not show whether the peer has a cluster, or only other flags. */
static void ask_foreign_peers(struct replica *r, bool seeks)
{
    const struct configuration *configuration = &r->era.configuration;
    bool established = machine_slot(r->machine) > 0 && !voter_is_new(r) && !voter_is_waiting(r);
    char url[IDENTITY_URL_MAX];
    for (uint32_t i = 0; i < configuration->count && (established || seeks); i++) {
        uint16_t node = configuration->members[i].node;
        if (!links_state(r, node).foreign ||
            !bytes_to_string(recorded_url(r, node), url, sizeof url))
            continue;
        char question[24];
        struct text text = text_of(question, sizeof question);
        if (seeks)
            text_print(&text, "%c", QUESTION_CLUSTER);
        else
            text_print(&text, "%c%" PRIx64, QUESTION_EXPECTED, r->config.identity->cluster);
        r->world->ops->ask(r->world, url, bytes_text(question));
    }
}

/* A member that was restored or recovered, or has a token of its own, is meant to be elsewhere. */
void discovery_on_expected(struct replica *r, uint64_t cluster)
{
    const struct identity *identity = r->config.identity;
    if (r->started && !r->failed && seeks_cluster(r) && cluster != 0)
        on_cluster_found(r, cluster);
    else if (r->started && identity->generation == 0 &&
             (cluster == identity->cluster || !r->config.has_token) &&
             (machine_slot(r->machine) == 0 || r->era.node_last == 1))
        discovery_on_caller(r, UINT16_MAX);
}

/* --- Time ------------------------------------------------------------------------------------ */

bool discovery_called(const struct replica *r)
{
    const struct discovery *d = r->discovery;
    return d->caller > r->era.node_last && replica_now(r) - d->caller_ns < CALLER_NS;
}

bool discovery_keeps_calling(const struct replica *r)
{
    const struct discovery *d = r->discovery;
    bool alone = r->era.configuration.count == 1;
    return discovery_called(r) && !download_active(r) && !voter_is_waiting(r) &&
           d->caller_ns - d->called_ns >= (alone ? CALLS_TOLERATED_ALONE_NS : CALLS_TOLERATED_NS);
}

static void warn_if_isolated(struct replica *r, uint64_t now)
{
    struct discovery *d = r->discovery;
    const struct configuration *configuration = &r->era.configuration;
    if (d->stranded_ns == 0 || now - d->stranded_ns < ISOLATED_NS || voter_is_new(r) ||
        voter_is_waiting(r) || r->awaits_return)
        return;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if (links_state(r, configuration->members[i].node).up)
            return;
    }
    if (configuration->count > 1 && d->hints_count == 0 &&
        time_for(&d->warn_ns, now, ISOLATED_REPEAT_NS))
        replica_log(r, LOG_WARN,
                    "cannot reach any other member: start them, or see synod help recover if they "
                    "are lost for good. "
                    "If they moved or were replaced while this member was down, restart it with "
                    "the current peer addresses in "
                    "--initial-cluster, and keep its data directory");
}

void discovery_tick(struct replica *r, uint64_t now)
{
    struct discovery *d = r->discovery;
    rivals_tick(r, now);
    hints_expire(r, now);
    if (voter_is_waiting(r) && !r->config.on_request && r->era.configuration.count == 1 &&
        r->config.seeds_count <= 1 && metadata_is_durable(r))
        replica_fail(r, voter_is_restored(r) ? voter_restore_refused : discovery_lost_cluster);
    if (r->config.alone || r->failed || !time_for(&d->tick_ns, now, ASK_INTERVAL_NS))
        return;
    ask_foreign_peers(r, false);
    if (!stranded(r))
        d->stranded_ns = 0;
    else if (d->stranded_ns == 0)
        d->stranded_ns = now;
    bool overdue = d->stranded_ns != 0 && now - d->stranded_ns >= r->election_ns;
    /* A removed member may have been added again, and must find that out before it exits. A new
     * one must find that out before it bootstraps. */
    if (!overdue && !discovery_called(r) && !members_removed(r, r->self) && !voter_is_new(r))
        return;
    hints_fetch(r);
    ask_next(r);
    if (seeks_cluster(r) && r->cluster_heard == 0)
        ask_foreign_peers(r, true);
    warn_if_isolated(r, now);
}

uint64_t discovery_wake(const struct replica *r)
{
    const struct discovery *d = r->discovery;
    bool active = d->stranded_ns != 0 || d->hints_count > 0 || discovery_called(r);
    return min_u64(rivals_wake(r), active && !r->config.alone ? d->tick_ns : TIME_NEVER);
}
