/* Decides when a member is ready, for /readyz and the service manager (ready.h). */
#include "monitor/internal.h"

/* Only the reports of the other voters, the leader among them, tell whether a voter without a link
 * is down. With all links up, no report is needed. */
static member_set awaited_voters(const struct view *view)
{
    member_set others = configuration_voters(view->configuration) & ~MEMBER_BIT(view->self);
    member_set unlinked = 0;
    member_set unreported = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *member = &view->members[i];
        unlinked |= member->linked ? 0 : MEMBER_BIT(i);
        unreported |= member->reported ? 0 : MEMBER_BIT(i);
    }
    return (unlinked & others) != 0 ? (unlinked | unreported) & others & health_alive(view) : 0;
}

member_set link_wait_step(struct link_wait *wait, const struct view *view, uint64_t now)
{
    if (wait->over || view->self == view->configuration->count)
        return 0;
    const struct report *own = &view->members[view->self].report;
    bool serves = own->leader != 0 && !own->installing && !own->catching_up;
    if (wait->deadline_ns == 0 && (serves || wait->caught_up))
        wait->deadline_ns = now + LINK_WAIT_NS;
    if (wait->deadline_ns == 0)
        return 0; /* other checks of /readyz fail */
    member_set awaited = awaited_voters(view);
    wait->over = now >= wait->deadline_ns || (awaited == 0 && serves && wait->caught_up);
    return awaited;
}

/* Returns the voters that the member still waits for. */
static member_set advance(struct monitor *m)
{
    if (m->link_wait.over)
        return 0;
    monitor_refresh_links(m);
    member_set awaited = link_wait_step(&m->link_wait, &m->view, replica_now(m->config.replica));
    if (m->link_wait.over && awaited != 0)
        m->config.world->ops->log(m->config.world, LOG_WARN,
                                  "reporting ready without a link to every running voter; run "
                                  "`synod status` before you stop another member",
                                  "");
    return m->link_wait.over ? 0 : awaited;
}

void ready_tick(struct monitor *m)
{
    void (*on_linked)(void *owner) = m->on_linked;
    if (on_linked == NULL)
        return;
    (void)advance(m);
    if (!m->link_wait.over)
        return;
    m->on_linked = NULL;
    on_linked(m->config.owner);
}

bool monitor_check_links(struct monitor *m, struct text *problem)
{
    member_set awaited = advance(m);
    return awaited == 0 ||
           text_fail(problem, "still connecting to %s; do not stop another member yet",
                     view_names(&m->view, awaited, " and ").text);
}

/* --- Disks ------------------------------------------------------------------------------------ */

/* A wait that a report shows may have lasted since. */
static uint64_t disk_wait_ms(const struct view_member *member)
{
    if (!member->reported || member->report.disk_wait_ms == 0)
        return 0;
    return member->report.disk_wait_ms + member->report_age_ms;
}

void disk_peaks_sample(struct disk_peaks *peaks, const struct view *view)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        uint64_t wait_ms = min_u64(disk_wait_ms(&view->members[i]), DISK_HUNG_MS);
        peaks->ms[i] = max_u64(wait_ms, peaks->ms[i] * 15 / 16);
    }
}

/* Disks are compared with each other. If all are slow or full, clients have no better member, and
 * still need one to read and to delete. */
enum disk_state disk_state_of(const struct disk_peaks *peaks, const struct view *view)
{
    if (view->self == view->configuration->count)
        return DISK_STATE_USABLE; /* other checks of /readyz fail */
    const struct report *own = &view->members[view->self].report;
    member_set others = configuration_voters(view->configuration) & ~MEMBER_BIT(view->self);
    uint64_t hung_from_ms = DISK_HUNG_MS;
    bool space_elsewhere = false;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *other = &view->members[i];
        if (!(others & MEMBER_BIT(i)) || !other->reported || other->report.disk_full)
            continue;
        uint64_t usual_ms = min_u64(max_u64(peaks->ms[i], disk_wait_ms(other)), DISK_HUNG_MS);
        hung_from_ms = min_u64(hung_from_ms, max_u64(DISK_HUNG_FACTOR * usual_ms, STUCK_MS));
        space_elsewhere = true;
    }
    if (own->disk_full) /* its log may wait too, but for space */
        return space_elsewhere ? DISK_STATE_FULL : DISK_STATE_USABLE;
    return own->disk_wait_ms >= hung_from_ms ? DISK_STATE_HUNG : DISK_STATE_USABLE;
}

bool monitor_check_disk(struct monitor *m, struct text *problem)
{
    monitor_refresh_links(m);
    enum disk_state state = disk_state_of(&m->disk_peaks, &m->view);
    if (state == DISK_STATE_FULL)
        return text_fail(problem,
                         "the disk is full; free some space before you stop another member");
    if (state == DISK_STATE_HUNG)
        return text_fail(problem,
                         "a sync has taken %" PRIu64 " s so far; repair or replace this member's "
                         "disk before you stop another member",
                         m->own.disk_wait_ms / 1000);
    return true;
}
