/* Decides whether a restored or recovered cluster may serve. It *begins* when it first does, and
 * former members that come back later yield to it (former.c). A former cluster that has a leader at
 * that time was never lost, so this one yields instead.
 *
 * A recovery records the former peers. The member asks them, and records a refusal. A backup need
 * not name them, so a restored member learns of them only by their calls. It yields while these
 * last, and records a refusal once all members of its cluster are restored. */
#include "replica/membership/rivals/state.h"

#include "replica/recovery/recovery.h"

#define INQUIRY_NS (10 * SECOND) /* after a start, or a call from another cluster */

static struct bytes advertised_url(const struct replica *r)
{
    return r->config.peer_url != NULL ? bytes_text(r->config.peer_url) : rivals_own_url(r);
}

static bool has_begun(const struct replica *r)
{
    return r->rivals->successor.record.began_ms != 0;
}

static void begin(struct replica *r, uint64_t wall_ms)
{
    struct saved_succession *saved = &r->rivals->successor;
    if (!bytes_to_string(advertised_url(r), saved->record.address, sizeof saved->record.address))
        saved->record.address[0] = '\0';
    saved->record.began_ms = wall_ms;
    saved->changed = true;
}

/* A copy that has served at another address, as in a drill, has replaced nothing so far. */
void successor_start(struct replica *r, uint64_t now)
{
    struct rivals *v = r->rivals;
    struct succession *record = &v->successor.record;
    if (r->config.identity->generation == 0)
        return;
    if (!bytes_is(advertised_url(r), record->address))
        record->began_ms = 0;
    v->founds = voter_is_new(r) || r->era.configuration.count == 1;
    v->begins_ns = now + RIVALS_WAIT_NS;
    if (bytes_equal(advertised_url(r), rivals_own_url(r)))
        v->inquire_ns = now + INQUIRY_NS;
}

/* A former member without a leader may be in an election. */
static void await_election(struct replica *r, const struct profile *former)
{
    struct rivals *v = r->rivals;
    if (former->has_data && !former->stopped && !has_begun(r))
        v->begins_ns = v->started_ns + rivals_election_ns(r);
}

static bool was_never_lost(const struct replica *r, const struct profile *former)
{
    return former->led_ms != 0 && (has_begun(r) ? former->outlived : r->rivals->founds);
}

static void refuse(struct replica *r)
{
    struct saved_succession *saved = &r->rivals->successor;
    saved->changed |= !saved->record.refused;
    saved->record.refused = true;
}

/* Every peer has answered as a member of this cluster, so any earlier beginning is known too. */
static bool is_fully_restored(const struct replica *r)
{
    const struct rivals *v = r->rivals;
    const struct configuration *configuration = &r->era.configuration;
    member_set restored = v->answered & ~v->strangers;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if (configuration->members[i].node != r->self && (restored & INDEX_BIT(i)) == 0)
            return false;
    }
    return v->successor.record.former_count == 0 &&
           identity_initial_index(r->config.identity, r->self) >= 0;
}

/* If members are restored one after another, those that are left out report their leader for one
 * more election. */
static void on_running_former(struct replica *r, const struct profile *caller, uint64_t now)
{
    struct rivals *v = r->rivals;
    bool restored = former_peer_at(r, caller->url) < 0 && is_fully_restored(r);
    if (!restored || now >= v->former.until_ns)
        v->refuses_ns = now + rivals_election_ns(r) + 2 * r->election_ns;
    if (restored && (r->era.configuration.count == 1 || now >= v->refuses_ns))
        refuse(r);
}

/* Once a former cluster has shown a leader, its elections and restarts change nothing. */
void successor_on_call(struct replica *r, const struct profile *caller)
{
    struct rivals *v = r->rivals;
    uint64_t now = replica_now(r);
    if (r->config.identity->generation == 0 || !caller->dials || profile_is_own_cluster(r, caller))
        return;
    v->inquire_ns = now + INQUIRY_NS;
    await_election(r, caller);
    bool continues = now < v->former.until_ns && caller->link == v->former.link && !caller->stopped;
    if (was_never_lost(r, caller))
        on_running_former(r, caller, now);
    if (continues || was_never_lost(r, caller))
        sighting_note(r, &v->former, caller);
}

/* Two survivors of one cluster were each recovered. The later one has replaced the earlier one,
 * unless that has had a leader all the time since. Both reach the same result. */
static bool yields_to_recovery(const struct replica *r, const struct profile *other)
{
    struct profile own = profile_own(r);
    if (other->cluster != r->config.identity->cluster || !other->alone || other->stopped ||
        other->began_ms == 0 || r->era.configuration.count > 1)
        return false;
    if (!has_begun(r))
        return true;
    if (other->began_ms == own.began_ms)
        return other->link < own.link;
    if (other->began_ms < own.began_ms)
        return other->led_ms > own.age_ms;
    return own.led_ms <= other->age_ms;
}

/* A former address may belong to an unrelated cluster by now, which does not expect this member. */
static void on_former_peer(struct replica *r, const struct profile *former)
{
    struct rivals *v = r->rivals;
    if (former->expects)
        await_election(r, former);
    if ((former->expects && was_never_lost(r, former)) || yields_to_recovery(r, former)) {
        sighting_note(r, &v->former, former);
        refuse(r);
    }
}

static void on_peer(struct replica *r, const struct profile *peer)
{
    struct rivals *v = r->rivals;
    if (peer->began_ms != 0 && (!has_begun(r) || peer->began_ms < v->successor.record.began_ms)) {
        begin(r, peer->began_ms);
        v->former.until_ns = 0; /* those calls were judged by a later beginning */
    }
    if (peer->contested)
        sighting_note(r, &v->former_told, peer);
}

void successor_on_answer(struct replica *r, int index, const char *url, const struct profile *peer)
{
    const struct succession *record = &r->rivals->successor.record;
    if (r->config.identity->generation == 0)
        return;
    if (profile_is_own_cluster(r, peer)) {
        if (index >= 0)
            on_peer(r, peer);
        return;
    }
    for (uint32_t i = 0; i < record->former_count; i++) {
        if (strcmp(record->former[i], url) == 0)
            on_former_peer(r, peer);
    }
}

static bool is_sole_member(const struct replica *r)
{
    return r->era.configuration.count == 1 && r->era.configuration.members[0].node == r->self;
}

/* The beginning must be on disk before the first write, or a restart would forget it. So a sole
 * member begins before its engine starts. It does not wait for a disk that has refused the file. */
uint64_t successor_tick(struct replica *r, uint64_t now, bool asks)
{
    struct rivals *v = r->rivals;
    const struct succession *record = &v->successor.record;
    if (r->config.identity->generation == 0)
        return 0;
    struct profile own = profile_own(r);
    bool inquires = now < v->inquire_ns && !record->refused && record->former_count > 0;
    for (uint32_t i = 0; asks && inquires && i < record->former_count; i++)
        profile_ask(r, bytes_text(record->former[i]), &own);
    bool can_serve = own.led_ms != 0 || (is_sole_member(r) && !own.stopped);
    if (!has_begun(r) && now >= v->begins_ns && can_serve && !own.contested)
        begin(r, rivals_wall_ms(r));
    if (!has_begun(r) || own.contested) /* the peers know the beginning, or must stop too */
        v->consult_ns = now + SECOND;
    v->active |= inquires || !has_begun(r);
    bool saves = v->successor.retry_ns == 0 && (v->successor.changed || v->successor.writing);
    if (is_sole_member(r) && !own.stopped && (saves || !has_begun(r)))
        return TIME_NEVER;
    return v->founds && !has_begun(r) ? v->begins_ns : 0;
}
