/* The automatic read lease, whose length follows the distance. A restarted member waits for the
 * length in its metadata, and one that has lost its data for the length that the voters report.
 *
 * Invariant: every running lease that this member has granted is at most as long as the length on
 * its disk. */
#include "replica/recovery/recovery.h"

#include "replica/recovery/state.h"

#define KEPT_TIMEOUTS 60 /* the lease shortens only after so many election timeouts */

uint64_t read_leases_expiry(uint64_t length_ns)
{
    return length_ns + length_ns / 1000000 * LEASE_DRIFT + LEASE_DRIFT;
}

void read_leases_want(struct replica *r, uint64_t length_ns, uint64_t now)
{
    struct voter *v = r->voter;
    if (!voter_is_intact(r) || (length_ns < v->lease_wanted_ns && now < v->lease_wanted_until))
        return;
    v->lease_wanted_ns = length_ns;
    v->lease_wanted_until = now + KEPT_TIMEOUTS * r->config.election_ns;
}

void read_leases_tick(struct replica *r, uint64_t now)
{
    struct voter *v = r->voter;
    uint64_t wanted = max_u64(r->config.lease_ns, v->lease_wanted_ns);
    if (wanted < r->lease_ns) {
        v->lease_kept_until = max_u64(v->lease_kept_until, now + read_leases_expiry(r->lease_ns));
        r->lease_ns = wanted;
    }
    if (wanted > r->metadata->lease_ns && wanted > r->config.lease_ns) {
        r->metadata->lease_ns = wanted;
        v->lease_lsn = metadata_write(r);
    }
    if (wanted > r->lease_ns && journal_durable(r->journal) >= v->lease_lsn)
        r->lease_ns = wanted;
    if (now >= v->quiet_ns && now >= v->lease_kept_until)
        r->metadata->lease_ns = wanted;
    /* Any configuration in which a learner votes begins after the entries that it has proposed, so
     * no earlier incarnation took part in it. */
    if (voter_is_intact(r) || (r->counts.batches > 0 && !members_vote(r)))
        v->lost_ns = 0;
}

uint64_t read_leases_recorded(const struct replica *r)
{
    return max_u64(r->metadata->lease_ns, r->voter->lost_ns != 0 ? r->config.lease_max_ns : 0);
}

/* The engine itself waits for the configured length. */
bool read_leases_unknown(const struct replica *r, uint64_t now)
{
    return r->voter->lost_ns != 0 && r->voters_lease_ns > r->config.lease_ns &&
           now < r->voter->lost_ns + read_leases_expiry(r->voters_lease_ns);
}
