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
    static const struct {
        const char *from; /* how the remedy begins in replica/recovery/warnings.c */
        const char *remedy;
    } all[] = {
        {"To create a new cluster, run",
         "If the cluster exists, start its members, and run " APPLY ". If all hosts have lost "
         "their data, restore a backup with " APPLY_RESTORE ". Only for a new cluster, run "
         "`synod apply DIR --ssh --bootstrap`"},
        {"Unless it is a member there",
         "While that cluster has a quorum, " APPLY " adds this host, if DIR/cluster.yaml lists it. "
         "If the quorum is lost for good, see `synod help recover`, or restore a backup "
         "with " APPLY_RESTORE},
        {"To create a cluster, restart",
         "Run " APPLY ", which installs the same settings on all hosts, and adds this one to a "
         "running cluster. Only for a new cluster, add --bootstrap"},
        {"To restore the cluster instead",
         "To restore the cluster instead, run " APPLY_RESTORE " again"},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        char *from = strstr(wait->detail, all[i].from);
        if (from == NULL)
            continue;
        char line[sizeof wait->detail];
        struct text text = text_of(line, sizeof line);
        const char *members = strstr(from, " (members: ");
        text_bytes(&text, bytes_of(wait->detail, (size_t)(from - wait->detail)));
        text_add(&text, all[i].remedy);
        text_add(&text, members != NULL ? members : "");
        memcpy(wait->detail, line, text.size + 1);
        return;
    }
}
