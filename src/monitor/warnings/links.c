/* Warnings about the links between members that are alive. */
#include "monitor/warnings/warnings.h"

void health_warn_connecting(const struct view *view, uint32_t index, member_set peers,
                            struct cluster_health *health)
{
    health_warn(
        health, "connecting", MEMBER_BIT(index),
        "%s is not connected to %s yet: a member has just started, or a connection has just closed",
        view->members[index].name, view_names(view, peers, " and ").text);
    health_advise(health, "Wait a few seconds, and check again.");
}

/* The live members that this one does not hear. A link cut in both directions is attributed to its
 * lower index only. */
static member_set unheard(const struct cluster_health *health, uint32_t index, bool one_way)
{
    member_set found = 0;
    if (!(health->alive & MEMBER_BIT(index)))
        return 0;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        bool heard_there = (health->hears[i] & MEMBER_BIT(index)) != 0;
        bool cut_both_ways = !heard_there && i >= index;
        if (one_way ? heard_there : cut_both_ways)
            found |= MEMBER_BIT(i);
    }
    return found & health->alive & ~health->hears[index];
}

/* The subset of `senders` whose silence has lasted too long for a restart to explain it. Without a
 * report of the hearer, the opposite direction stands in. */
static member_set long_unheard(const struct view *view, uint32_t hearer, member_set senders)
{
    const struct member *listed = view->configuration->members;
    const struct view_member *own = &view->members[hearer];
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        struct report_peer link = own->reported
                                      ? report_peer(&own->report, listed[i].node)
                                      : report_peer(&view->members[i].report, listed[hearer].node);
        if (own->fresh || view->members[i].fresh || link.silent_ms < CUT_MS)
            senders &= ~MEMBER_BIT(i);
    }
    return senders;
}

static void find_connecting(const struct view *view, struct cluster_health *health)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        member_set senders = unheard(health, i, true) | unheard(health, i, false);
        senders &= ~long_unheard(view, i, senders);
        if (senders != 0)
            health_warn_connecting(view, i, senders, health);
    }
}

/* Does a member of `dialers` report that TLS fails with a member of `targets`? */
static bool tls_fails(const struct view *view, member_set dialers, member_set targets)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        if (!(dialers & MEMBER_BIT(i)) || !view->members[i].reported)
            continue;
        for (uint32_t k = 0; k < report->peers_count; k++) {
            int other = configuration_index(view->configuration, report->peers[k].node);
            if (other >= 0 && (targets & MEMBER_BIT(other)) && (report->failed_tls_links >> k & 1))
                return true;
        }
    }
    return false;
}

/* `peer_url` is that of one of the `deaf` members, which do not hear the `senders`. */
static void warn_of_cut(const struct view *view, member_set senders, member_set deaf, bool one_way,
                        const char *peer_url, struct cluster_health *health)
{
    struct names from = view_names(view, senders, " and ");
    struct names to = view_names(view, deaf, " and ");
    if (tls_fails(view, senders, deaf) || tls_fails(view, deaf, senders)) {
        health_warn(health, "certificate", deaf | senders,
                    "%s cannot hear %s: the TLS handshake between them fails", to.text, from.text);
        health_advise(health,
                      "Their logs give the reason, at \"cannot reach a peer\". Each must have the "
                      "other's CA in --peer-trusted-ca-file, and a valid certificate for its own "
                      "address. Changed files are reloaded without a restart.");
        described_advise(view, health, REMEDY_CERTIFICATES);
    } else if (one_way) {
        health_warn(health, "cut one way", deaf,
                    "%s cannot hear %s: the network between them is cut in one direction only",
                    to.text, from.text);
        health_advise(health, "Repair the network from %s to %s: check firewalls and routes to %s.",
                      from.text, to.text, peer_url);
    } else {
        health_warn(health, "cut link", deaf | senders,
                    "%s cannot hear %s: the network between them is cut", to.text, from.text);
        health_advise(
            health, "Repair the network from %s to %s and back: check firewalls and routes to %s.",
            from.text, to.text, peer_url);
    }
}

/* Members that cannot hear the same peers share one warning. */
static void find_cuts(const struct view *view, bool one_way, struct cluster_health *health)
{
    member_set told = 0;
    for (uint32_t a = 0; a < view->configuration->count; a++) {
        member_set senders = long_unheard(view, a, unheard(health, a, one_way));
        member_set deaf = 0;
        if (senders == 0 || (told & MEMBER_BIT(a)))
            continue;
        for (uint32_t b = a; b < view->configuration->count; b++) {
            if (long_unheard(view, b, unheard(health, b, one_way)) == senders)
                deaf |= MEMBER_BIT(b);
        }
        told |= deaf;
        warn_of_cut(view, senders, deaf, one_way, view->members[a].peer_url, health);
    }
}

void health_find_links(const struct view *view, struct cluster_health *health)
{
    find_cuts(view, true, health);
    find_cuts(view, false, health);
    find_connecting(view, health);
}
