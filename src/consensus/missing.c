/* Timing of requests for missing slots. */
#include "consensus/missing.h"

static bool anybody_has(const struct local *my, uint64_t slot)
{
    peers_each (peer, my)
        if (peer->delivered_upto >= slot && peer_up(my, peer))
            return true;
    return false;
}

void missing_ask(struct missing *missing, const struct local *my, uint64_t upto, struct effects *fx)
{
    if (!anybody_has(my, upto + 1))
        return;
    missing->asked_ns = my->now;
    missing->asked_upto = upto;
    effects_fetch(fx, upto + 1);
}

bool missing_asked(const struct missing *missing, const struct local *my)
{
    return !local_passed(my, missing->asked_ns, my->config.heartbeat_ns / (my->nonvoting ? 16 : 1));
}

void missing_tick(struct missing *missing, const struct local *my, uint64_t upto,
                  struct effects *fx)
{
    bool stuck = upto == missing->ticked_upto;
    missing->ticked_upto = upto;
    if (stuck && !my->again && my->now - missing->asked_ns >= my->config.heartbeat_ns / 2)
        missing_ask(missing, my, upto, fx);
}

bool missing_more(struct missing *missing, const struct local *my, uint64_t upto)
{
    bool more = missing->arriving && !my->again && upto > missing->asked_upto;
    missing->arriving = false;
    return more;
}

uint64_t missing_fold(const struct missing *missing, const struct local *my, uint64_t hash)
{
    uint64_t flags = missing->arriving;
    flags |= (uint64_t)local_passed(my, missing->asked_ns, my->config.heartbeat_ns / 2) << 1;
    flags |= (uint64_t)local_passed(my, missing->asked_ns, my->config.heartbeat_ns) << 2;
    hash = hash_fold(hash, flags);
    return hash_fold(hash_fold(hash, missing->asked_upto), missing->ticked_upto);
}
