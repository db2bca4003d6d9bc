/* Finds out whether a cluster of one was meant to be part of another. Its member may have started
 * before it had its settings, or may be the erased first member of a cluster that has grown.
 * Nothing is recorded. */
#include "replica/membership/rivals/state.h"

bool sole_applies(const struct replica *r)
{
    return r->config.identity->generation == 0 && r->config.identity->members_count == 1 &&
           r->era.node_last == 1;
}

void sole_on_call(struct replica *r, const struct profile *caller)
{
    if (sole_applies(r) && caller->dials && caller->led_ms != 0 &&
        caller->cluster == r->config.identity->cluster && rivals_has_data(r) &&
        !profile_is_own_cluster(r, caller))
        sighting_note(r, &r->rivals->original, caller);
}

static member_set listed_peers(const struct replica *r)
{
    const struct replica_config *config = &r->config;
    member_set peers = 0;
    for (uint32_t i = 0; i < config->seeds_count && i < MEMBERS_MAX; i++) {
        if (config->peer_url != NULL && strcmp(config->seeds[i], config->peer_url) != 0)
            peers |= INDEX_BIT(i);
    }
    return config->seeds_count > 1 ? peers : 0;
}

/* A separate store that falls silent still counts, or the two would take turns in serving. */
void sole_on_answer(struct replica *r, const char *url, const struct profile *peer)
{
    struct rivals *v = r->rivals;
    members_each (i, listed_peers(r)) {
        if (strcmp(r->config.seeds[i], url) != 0)
            continue;
        v->seeds_answered |= INDEX_BIT(i);
        v->seeds_separate &= ~INDEX_BIT(i);
        if (peer->has_data && peer->lists && !profile_is_own_cluster(r, peer))
            v->seeds_separate |= INDEX_BIT(i);
    }
}

/* The log may have the URL of an earlier start, so the peers get the one in the flags. */
uint64_t sole_tick(struct replica *r, bool asks)
{
    struct rivals *v = r->rivals;
    member_set peers = sole_applies(r) && rivals_has_data(r) ? listed_peers(r) : 0;
    if (peers == 0)
        return 0;
    struct profile own = profile_own(r);
    if (asks && bytes_to_string(bytes_text(r->config.peer_url), own.url, sizeof own.url)) {
        members_each (i, peers)
            profile_ask(r, bytes_text(r->config.seeds[i]), &own);
    }
    v->active = true;
    return (peers & ~v->seeds_answered) != 0 ? v->started_ns + RIVALS_WAIT_NS : 0;
}
