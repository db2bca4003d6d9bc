/* What an operator may do to the disk of a member that is down: wipe it, put an old copy back, or
 * swap it for another member's.
 *
 * Invariant: the member then counts as lost, until member_note() sees that it has its vote. */
#include "sim/internal.h"

static void lose(struct sim_member *m)
{
    m->lost = true;
    m->lost_incarnation = m->incarnation;
    m->stale_disk = m->foreign_disk = m->has_wiped_disk = false;
}

void member_wipe(struct sim_member *m)
{
    sim_trace(m->sim, m->index, "wiped", 0, 0);
    bool whole = !m->lost;
    lose(m);
    if (whole && m->sim->options.restore > 0) {
        disk_copy(&m->backup, &m->disk);
        m->backup_incarnation = m->incarnation;
        m->has_wiped_disk = true;
    }
    m->initialized = m->old_disk = false;
    disk_wipe(&m->disk);
    m->identity.disk = prng_next(&m->sim->streams[STREAM_PROCESS]) | 1;
    m->identity.log = 0;
    /* Its flags describe the members up to the raise of the cluster version. Later it must join, if
     * it is still a member. */
    m->spare = m->sim->newest.number > 2;
}

void member_unwipe(struct sim_member *m)
{
    sim_trace(m->sim, m->index, "finds its disk", m->backup_incarnation, m->incarnation);
    m->has_wiped_disk = m->spare = false;
    m->lost_incarnation = m->incarnation;
    m->stale_disk =
        m->initialized; /* peers may have recorded a voting incarnation on the empty disk */
    m->first_slot = 0;
    m->old_disk = true;
    disk_copy(&m->disk, &m->backup);
}

void member_restore(struct sim_member *m)
{
    sim_trace(m->sim, m->index, "restored", m->backup_incarnation, m->incarnation);
    lose(m);
    m->stale_disk = true;
    m->first_slot = 0;
    m->old_disk = true;
    disk_copy(&m->disk, &m->backup);
}

void member_restore_files(struct sim_member *m)
{
    member_restore(m);
    disk_renew_files(&m->disk);
}

void member_swap_disk(struct sim_member *m, const struct sim_member *other)
{
    /* A removed member's disk may be this member's former one, with which it joins again. */
    bool predecessor = m->sim->options.rejoin && !member_belongs(other);
    if (other == m || !other->initialized || predecessor) {
        member_wipe(m);
        return;
    }
    sim_trace(m->sim, m->index, "takes the disk of", other->index + 1, 0);
    lose(m);
    m->foreign_disk = true;
    disk_copy(&m->disk, &other->disk);
}
