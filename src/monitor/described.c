/* Advice for a cluster from `synod init` (described.h). */
#include "monitor/described.h"

#define RENEW                                                                                      \
    "Run " APPLY ", which renews the certificates and installs them without a restart. For a CA, " \
    "see \"Replace the CAs and passwords\" in doc/operations/tls.md."

static const char *const remedies[] = {
    [REMEDY_ADDED] = "Run " APPLY ", which installs and starts it. To undo the addition, delete "
                     "its line from DIR/cluster.yaml, and run " APPLY_PRUNE ".",
    [REMEDY_LOST_HOST] =
        "Check its machine and the network. " APPLY " starts it, also on a new machine at the same "
        "address. To replace it with another host, delete its line from DIR/cluster.yaml, and run "
        "`synod init DIR NEW_NAME=HOST` and " APPLY_PRUNE ".",
    [REMEDY_INITIAL_MEMBERS] =
        "A restored cluster needs all its members. If the restore was interrupted, "
        "run " APPLY_RESTORE
        " again, with `--gone NAME` for a host that is lost. Otherwise start the missing members.",
    [REMEDY_RESTORE] = "If this persists, restore all members again with " APPLY_RESTORE ".",
    [REMEDY_FOREIGN] =
        "Check which process listens at its peer URL, and read the logs of both members. If a "
        "restore was interrupted, run " APPLY_RESTORE " again.",
    [REMEDY_CERTIFICATES] =
        "Restart no member now. Run " APPLY " from the current DIR, which installs its "
        "certificates and CAs without a restart. If that does not help, check the hosts' clocks, "
        "and read the reason in the members' logs.",
    [REMEDY_RENEWAL] = RENEW,
    [REMEDY_EXPIRED] = "Restart no member now. " RENEW,
    [REMEDY_AUTHENTICATION] = "Run `synod apply DIR`, which creates the users and enables it.",
    [REMEDY_FORECAST] =
        "See what grows with `synod top --space`. If it is history, shorten "
        "auto-compaction-retention. Otherwise delete data, or raise quota-backend-bytes. Set these "
        "under `settings` in DIR/cluster.yaml, and run " APPLY ".",
    [REMEDY_ARCHIVER] =
        "Read `journalctl -u synod-archive` on its host. " APPLY " installs and starts it, if "
        "DIR/cluster.yaml has archive-host. To do without backups, stop it, delete the archive's "
        "lines from that file, and run " APPLY " and `synod archive retire`.",
};

void described_advise(const struct view *view, struct cluster_health *health, enum remedy remedy)
{
    if (view->described && health->last != NULL)
        (void)bytes_to_string(bytes_text(remedies[remedy]), health->last->advice,
                              sizeof health->last->advice);
}

void described_wait(struct replica_wait *wait)
{
    static const char *const details[] = {
        [CAUSE_NOT_ASKED] =
            "this member has no data, has heard of no cluster, and creates none by itself. "
            "If the cluster exists, start its members, and run " APPLY ". If all hosts have lost "
            "their data, restore a backup with " APPLY_RESTORE ". Only for a new cluster, run "
            "`synod apply DIR --ssh --bootstrap`",
        [CAUSE_OTHER_SETTINGS] =
            "no bootstrap is possible, because these members have other settings or run in another "
            "cluster. Run " APPLY
            ", which installs the same settings on all hosts, and adds this one to a running "
            "cluster. Only for a new cluster, add --bootstrap",
        [CAUSE_NOT_ADDED] =
            "this member has no data, and never bootstraps, because a cluster may exist already. "
            "While that cluster has a quorum, " APPLY
            " adds this host, if DIR/cluster.yaml lists it. "
            "If the quorum is lost for good, see `synod help recover`, or restore a backup "
            "with " APPLY_RESTORE,
        [CAUSE_RESTORED] =
            "this member was restored from a backup, but has heard of a running cluster, so it "
            "never bootstraps. It joins if that cluster began with this data directory: start the "
            "other members. To restore the cluster instead, run " APPLY_RESTORE " again",
    };
    if ((size_t)wait->cause >= COUNT_OF(details) || details[wait->cause] == NULL)
        return;
    struct text detail = text_of(wait->detail, sizeof wait->detail);
    text_add(&detail, details[wait->cause]);
    if (wait->members[0] != '\0')
        text_print(&detail, " (members: %s)", wait->members);
}
