/* Decides when a started member is ready, for /readyz and the service manager (ready.h). */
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
        unreported |= member->reported || member->older ? 0 : MEMBER_BIT(i);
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
