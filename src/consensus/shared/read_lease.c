/* The grantor's and the leader's timers of a read lease (read_lease.h).
 *
 * Invariant: in true time, held_until passes before every granted_until that it relies on. */
#include "consensus/shared/read_lease.h"

/* A follower lease covers only the remainder of the leader's lease. So while there are any, the
 * leader renews this many times per lease period. */
#define FOLLOWER_RENEWALS 8

uint64_t read_lease_margin(const struct read_lease *lease, uint64_t length_ns)
{
    return length_ns / 1000000 * lease->drift + lease->drift;
}

void read_lease_init(struct read_lease *lease, const struct engine_config *config)
{
    *lease = (struct read_lease){
        .length_ns = config->lease_ns, .drift = config->lease_drift, .reads = config->lease_reads};
}

void read_lease_start(struct read_lease *lease, uint64_t now)
{
    read_lease_grant(lease, now, NODE_NONE, lease->length_ns);
}

bool read_lease_lets(const struct read_lease *lease, uint64_t now, uint16_t node)
{
    return now >= read_lease_free_at(lease, node);
}

uint64_t read_lease_free_at(const struct read_lease *lease, uint16_t node)
{
    return lease->granted_to == node ? lease->quiet_until : lease->granted_until;
}

uint64_t read_lease_grant(struct read_lease *lease, uint64_t now, uint16_t node, uint64_t length_ns)
{
    if (length_ns == 0 || length_ns > lease->length_ns)
        return 0;
    uint64_t until = now + length_ns + read_lease_margin(lease, length_ns);
    if (lease->granted_to != node)
        lease->quiet_until = lease->granted_until;
    lease->granted_to = node;
    if (lease->granted_until < until)
        lease->granted_until = until;
    return length_ns;
}

uint64_t read_lease_ask(struct read_lease *lease, uint64_t now, uint16_t self)
{
    if (!lease->reads && !lease->delegated)
        return 0;
    lease->asked = lease->delegated = false;
    lease->renewed_ns = now;
    return read_lease_grant(lease, now, self, lease->length_ns);
}

void read_lease_hold(struct read_lease *lease, uint64_t sent, uint64_t length_ns)
{
    uint64_t less = read_lease_margin(lease, length_ns);
    if (less < length_ns && lease->held_until < sent + length_ns - less)
        lease->held_until = sent + length_ns - less;
}

uint64_t read_lease_use(struct read_lease *lease, uint64_t now, bool local)
{
    if (!lease->reads && !local)
        return 0;
    lease->asked = lease->reads; /* otherwise the holder's own requests renew it */
    return now < lease->held_until ? lease->held_until : 0;
}

void read_lease_delegate(struct read_lease *lease)
{
    lease->delegated = lease->length_ns != 0;
}

bool read_lease_ends(const struct read_lease *lease, uint64_t now)
{
    if (lease->delegated && now - lease->renewed_ns >= lease->length_ns / FOLLOWER_RENEWALS)
        return true;
    return lease->asked && now + lease->length_ns / 2 >= lease->held_until;
}

void read_lease_drop(struct read_lease *lease)
{
    lease->held_until = 0;
    lease->asked = lease->delegated = false;
}
