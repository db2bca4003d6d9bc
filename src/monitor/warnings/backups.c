/* Warnings and notices about the archiver, its archive, and refused backups. */
#include "monitor/warnings/warnings.h"

bool archive_is_overdue(const struct report *report, uint64_t in_ms)
{
    uint64_t then_ms = report->archive_clock_ms + in_ms;
    return report->archive_sequence != 0 && report->archive_state != ARCHIVE_STOPPED &&
           (then_ms > report->archive_due_ms ||
            report->archive_due_ms - then_ms > ARCHIVE_DUE_MAX_S * UINT64_C(1000));
}

#define OVERDUE                                                                                    \
    "the archiver has stopped reporting: its report is overdue by %s, so new writes may have no "  \
    "backup"

static void warn_of_overdue(const struct view *view, struct cluster_health *health)
{
    const struct report *own = &view->members[view->self].report;
    if (own->archive_clock_ms <= own->archive_due_ms) {
        health_warn(health, "archive overdue", 0,
                    "the archiver may have stopped: its last report is dated in the future");
        health_advise(health, "Correct the members' clocks, and check that the archiver runs. If "
                              "it was stopped for good, run `synod archive retire`.");
        return;
    }
    uint64_t late_ms = own->archive_clock_ms - own->archive_due_ms;
    if (late_ms / 1000 >= ARCHIVE_WARNING_S && !view->expects_archiver)
        health_notice(health, "archive overdue", 0, OVERDUE, span_of_age(late_ms).text);
    else
        health_warn(health, "archive overdue", 0, OVERDUE, span_of_age(late_ms).text);
    health_advise(health, "Read its log, and start it again. If it was stopped for good, run "
                          "`synod archive retire`.");
    described_advise(view, health, REMEDY_ARCHIVER);
}

static void warn_of_lag(const struct report *own, struct cluster_health *health)
{
    if (own->archive_covered_ms == 0)
        health_warn(health, "archive behind", 0,
                    "the archive is behind: it has no base backup yet, or has lost it");
    else
        health_warn(health, "archive behind", 0,
                    "the archive is behind: it lacks the writes of the last %s",
                    span_of_age(own->archive_age_ms).text);
    health_advise(
        health, "Read the archiver's log, and check that its directory or bucket can be written.");
}

static void find_archive_fault(const struct report *own, struct cluster_health *health)
{
    if (own->archive_fault == ARCHIVE_GONE) {
        health_warn(health, "archive behind", 0,
                    "the archive is gone: the archiver finds none where it has written one, so new "
                    "writes have no backup");
        health_advise(health,
                      "Mount the volume that the archiver's log names; the archiver then "
                      "continues. If the archive is lost for good, stop the archiver, mount a new "
                      "volume, run `synod archive retire`, and start it again.");
    } else if (own->archive_fault == ARCHIVE_SHARED) {
        health_warn(health, "archive retention", 0,
                    "the archive is shared with another cluster: it can grow without limit, and an "
                    "export can have the wrong cluster's data");
        health_advise(health, "Give one of the two archivers a new, empty location. To restore "
                              "from this archive, pass a --history from `synod archive list`.");
    }
}

/* The observer's own report has the newest of all (monitor.c). */
void health_find_archive(const struct view *view, struct cluster_health *health)
{
    const struct report *own = &view->members[view->self].report;
    bool overdue = archive_is_overdue(own, 0);
    bool absent = view->expects_archiver && own->archive_sequence == 0 &&
                  view->serving_ms / 1000 >= ARCHIVE_EXPECTED_S;
    if (overdue && health->leader < 0)
        return; /* an archiver reports only while the cluster serves */
    health_find_archiver_certificate(view, &own->archiver_tls, health);
    if (overdue) {
        warn_of_overdue(view, health);
        return;
    }
    find_archive_fault(own, health);
    if (own->archive_fault == ARCHIVE_GONE)
        return;
    if (absent) {
        health_warn(health, "archive overdue", 0,
                    "the archiver has not reported: one is expected, but this member has heard of "
                    "none for %s, so writes may have no backup",
                    span_of_age(view->serving_ms).text);
        health_advise(health, "Read its log, and start it. If you need none, run `synod archive "
                              "retire`, and remove --expect-archiver from the members' settings.");
        described_advise(view, health, REMEDY_ARCHIVER);
    } else if (own->archive_state == ARCHIVE_BEHIND) {
        warn_of_lag(own, health);
    } else if (own->retention_stalled) {
        health_warn(health, "archive retention", 0,
                    "the archive's retention is stalled: the archiver fails to store a base, to "
                    "verify it or to remove expired objects, so the archive keeps growing");
        health_advise(health, "The archiver's log gives the reason. It needs space for a new base, "
                              "as much memory as a member, and permission to delete. Once that is "
                              "fixed, restart the archiver or wait for its next attempt.");
    }
}

void health_find_refused_backups(const struct view *view, struct cluster_health *health)
{
    member_set refusing = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported && view->members[i].report.backup_refused)
            refusing |= MEMBER_BIT(i);
    }
    if (refusing == 0)
        return;
    health_warn(health, "backup refused", refusing,
                "backups are refused: a snapshot or an archive would have revealed protected "
                "znodes to a client without a login");
    health_advise(health, "Enable authentication and back up as root, or use a member's Unix "
                          "socket (--endpoints unix://DATA_DIR/synod.sock), or start the members "
                          "with --expose-protected-znodes if their client ports are secured.");
    health_advise(health, "This warning ends with the next such backup, or after 25 hours.");
}
