/* Warnings and notices about certificates that expire or are unusable. */
#include "monitor/warnings/warnings.h"

static const struct {
    const char *name;
    const char *flags;
    const char *effect;
} ports[PORTS] = {
    [PORT_CLIENTS] = {"client-port", "--cert-file, --key-file and --trusted-ca-file",
                      "clients cannot open new connections"},
    [PORT_MEMBERS] = {"peer", "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
                      "a member that restarts cannot reconnect"},
};

static uint64_t warning_s(const struct report_tls *tls)
{
    return max_u64(min_u64(CERTIFICATE_WARNING_S, tls->life_s / CERTIFICATE_WARNING_PART),
                   min_u64(CERTIFICATE_WARNING_MIN_S, tls->life_s / CERTIFICATE_WARNING_MIN_PART));
}

static enum certificate_state state_of(const struct view *view, const struct report_tls *tls)
{
    uint64_t now_s = view->wall_ms / 1000;
    uint64_t notice_s = min_u64(CERTIFICATE_NOTICE_S, tls->life_s / CERTIFICATE_NOTICE_PART);
    if (tls->expires_s == 0 || now_s + max_u64(notice_s, warning_s(tls)) < tls->expires_s)
        return CERTIFICATE_VALID;
    return now_s < tls->expires_s ? CERTIFICATE_EXPIRING : CERTIFICATE_EXPIRED;
}

static member_set members_in_state(const struct view *view, enum port port,
                                   enum certificate_state state)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported &&
            state_of(view, &view->members[i].report.tls[port]) == state)
            found |= MEMBER_BIT(i);
    }
    return found;
}

static member_set members_with_fault(const struct view *view, enum port port,
                                     enum certificate_fault fault)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported && view->members[i].report.tls[port].files == fault)
            found |= MEMBER_BIT(i);
    }
    return found;
}

static member_set members_that_generate(const struct view *view, enum port port)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++)
        found |= view->members[i].report.tls[port].generated ? MEMBER_BIT(i) : 0;
    return found;
}

/* Of two members whose trial handshake fails, the one that fails with more members; in a tie, both.
 * A failure that another warning explains does not count. */
static member_set members_failing_trials(const struct view *view)
{
    member_set explained = members_in_state(view, PORT_MEMBERS, CERTIFICATE_EXPIRED) |
                           members_with_fault(view, PORT_MEMBERS, CERTIFICATE_FILES_UNTRUSTED);
    member_set fails[MEMBERS_MAX] = {0};
    member_set blamed = 0;
    uint32_t count = view->configuration->count;
    for (uint32_t i = 0; i < count; i++) {
        const struct report *report = &view->members[i].report;
        for (uint32_t k = 0; view->members[i].reported && k < report->peers_count; k++) {
            int other = configuration_index(view->configuration, report->peers[k].node);
            if (other < 0 || !(report->failed_trials >> k & 1) ||
                (explained & (MEMBER_BIT(i) | MEMBER_BIT(other))))
                continue;
            fails[i] |= MEMBER_BIT(other);
            fails[other] |= MEMBER_BIT(i);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < count; k++) {
            if ((fails[i] & MEMBER_BIT(k)) &&
                __builtin_popcountll(fails[i]) >= __builtin_popcountll(fails[k]))
                blamed |= MEMBER_BIT(i);
        }
    }
    return blamed;
}

member_set view_bad_certificates(const struct view *view)
{
    member_set bad = members_with_fault(view, PORT_MEMBERS, CERTIFICATE_FILES_UNTRUSTED) |
                     members_failing_trials(view);
    for (enum port port = 0; port < PORTS; port++)
        bad |= (members_in_state(view, port, CERTIFICATE_EXPIRED) &
                ~members_that_generate(view, port)) |
               members_with_fault(view, port, CERTIFICATE_FILES_INVALID);
    return bad;
}

struct certificate_outlook view_certificate(const struct view *view)
{
    struct certificate_outlook first = {0};
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        for (enum port port = 0; port < PORTS && view->members[i].reported; port++) {
            const struct report_tls *tls = &view->members[i].report.tls[port];
            enum certificate_state state = state_of(view, tls);
            if (tls->expires_s != 0 && (first.expires_s == 0 || state > first.state ||
                                        (state == first.state && tls->expires_s < first.expires_s)))
                first = (struct certificate_outlook){tls->expires_s, i, port, state};
        }
    }
    return first;
}

#define RELOADED "Changed files are reloaded without a restart."
#define REGENERATE                                                                                 \
    "Restart %s, one member at a time: with --auto-tls, a start generates a new certificate. "     \
    "Clients that have a copy of the old one then need the new one."

static void find_port(const struct view *view, enum port port, struct cluster_health *health)
{
    member_set expired = members_in_state(view, port, CERTIFICATE_EXPIRED);
    member_set invalid = members_with_fault(view, port, CERTIFICATE_FILES_INVALID);
    member_set untrusted = members_with_fault(view, port, CERTIFICATE_FILES_UNTRUSTED);
    member_set generated = expired & members_that_generate(view, port);
    expired &= ~generated;
    if (generated != 0) {
        health_warn(health, "certificate expired", generated,
                    "the generated %s certificate of %s has expired: clients that verify it cannot "
                    "open new connections",
                    ports[port].name, view_names(view, generated, " and ").text);
        health_advise(health, REGENERATE, view_names(view, generated, " and ").text);
    }
    if (expired != 0) {
        health_warn(health, "certificate expired", expired,
                    "the %s certificate of %s has expired: until it or its CA is renewed, %s",
                    ports[port].name, view_names(view, expired, " and ").text, ports[port].effect);
        health_advise(
            health,
            "Restart no member now. Put a valid certificate and CA into the files of %s. " RELOADED,
            ports[port].flags);
        described_advise(view, health, REMEDY_EXPIRED);
    }
    if (invalid != 0) {
        health_warn(health, "certificate files", invalid,
                    "the %s certificate files of %s are unusable: the previous ones work only "
                    "until a restart",
                    ports[port].name, view_names(view, invalid, " and ").text);
        health_advise(health,
                      "Restart no member now. The log gives the reason, at \"cannot reload "
                      "certificates\". Repair the files of %s. " RELOADED,
                      ports[port].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
    if (untrusted != 0) {
        health_warn(health, "certificate files", untrusted,
                    "the %s certificate of %s is no longer trusted: its own CA file or CRL rejects "
                    "it, or it is not valid yet",
                    ports[port].name, view_names(view, untrusted, " and ").text);
        health_advise(health,
                      "Restart no member now. Make the files of %s match; while you change the CA, "
                      "every member must trust both the old and the new one. " RELOADED,
                      ports[port].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
}

void health_find_certificates(const struct view *view, struct cluster_health *health)
{
    struct certificate_outlook first = view_certificate(view);
    find_port(view, PORT_MEMBERS, health);
    member_set failing = members_failing_trials(view);
    if (failing != 0) {
        health_warn(health, "certificate files", failing,
                    "new peer connections fail with the certificate files of %s: open ones still "
                    "work, but a member that restarts cannot reconnect",
                    view_names(view, failing, " and ").text);
        health_advise(
            health,
            "Restart no member now. The members' logs give the reason, at \"a new TLS connection "
            "to a peer would fail\". Correct the files of %s; while you change the CA, every "
            "member must trust both the old and the new one. " RELOADED,
            ports[PORT_MEMBERS].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
    find_port(view, PORT_CLIENTS, health);
    if (first.state != CERTIFICATE_EXPIRING)
        return;
    if (members_that_generate(view, first.port) & MEMBER_BIT(first.member)) {
        health_notice(health, "certificate expiring", MEMBER_BIT(first.member),
                      "the generated %s certificate of %s expires in %s", ports[first.port].name,
                      view->members[first.member].name,
                      span_of(first.expires_s - view->wall_ms / 1000).text);
        health_advise(health, REGENERATE, view->members[first.member].name);
    } else {
        health_notice(health, "certificate expiring", MEMBER_BIT(first.member),
                      "the %s certificate of %s, or its CA, expires in %s", ports[first.port].name,
                      view->members[first.member].name,
                      span_of(first.expires_s - view->wall_ms / 1000).text);
        health_advise(health,
                      "Renew the files of %s, and check the other certificates too. " RELOADED,
                      ports[first.port].flags);
        described_advise(view, health, REMEDY_RENEWAL);
    }
}

/* The notice remains, for the alerts that wait for it. */
void health_find_expiry(const struct view *view, struct cluster_health *health)
{
    uint64_t now_s = view->wall_ms / 1000;
    for (enum port port = 0; port < PORTS; port++) {
        member_set expiring = members_in_state(view, port, CERTIFICATE_EXPIRING);
        member_set urgent = 0;
        uint64_t left_s = UINT64_MAX;
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            const struct report_tls *tls = &view->members[i].report.tls[port];
            if (!(expiring & MEMBER_BIT(i)) || tls->expires_s - now_s > warning_s(tls))
                continue;
            urgent |= MEMBER_BIT(i);
            left_s = min_u64(left_s, tls->expires_s - now_s);
        }
        if (urgent == 0)
            continue;
        struct names names = view_names(view, urgent, " and ");
        if ((urgent & ~members_that_generate(view, port)) == 0) {
            health_warn(health, "certificate expiring", urgent,
                        "the generated %s certificate of %s expires in %s", ports[port].name,
                        names.text, span_of(left_s).text);
            health_advise(health, REGENERATE, names.text);
            continue;
        }
        health_warn(health, "certificate expiring", urgent,
                    "the %s certificate of %s expires in %s: unless it or its CA is renewed, %s",
                    ports[port].name, names.text, span_of(left_s).text, ports[port].effect);
        health_advise(health, "Renew the files of %s now. " RELOADED, ports[port].flags);
        described_advise(view, health, REMEDY_RENEWAL);
    }
}

void health_find_archiver_certificate(const struct view *view, const struct report_tls *tls,
                                      struct cluster_health *health)
{
    enum certificate_state state = state_of(view, tls);
    uint64_t left_s = tls->expires_s - min_u64(view->wall_ms / 1000, tls->expires_s);
    if (state == CERTIFICATE_VALID)
        return;
    if (state == CERTIFICATE_EXPIRED)
        health_warn(
            health, "certificate expired", 0,
            "the archiver's certificate, or its CA, has expired: it cannot open new connections");
    else if (left_s <= warning_s(tls))
        health_warn(health, "certificate expiring", 0,
                    "the archiver's certificate, or its CA, expires in %s: unless it is renewed, "
                    "backups stop",
                    span_of(left_s).text);
    else
        health_notice(health, "certificate expiring", 0,
                      "the archiver's certificate, or its CA, expires in %s", span_of(left_s).text);
    health_advise(health, "Renew the files of its --cert and --key. " RELOADED);
    described_advise(view, health, REMEDY_RENEWAL);
}
