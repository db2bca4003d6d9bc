/* The warnings about imports that are pending or unfinished. */
#include "monitor/warnings/warnings.h"

#include "store/import_leases.h"

void health_find_imports(const struct view *view, struct cluster_health *health)
{
    static const struct {
        const char *source;
        const char *effect;
        const char *command;
        const char *first;
    } kinds[COUNT_OF(view->imports)] = {
        [IMPORT_ETCD_UNFINISHED] =
            {"etcd", "keys may be missing or outdated, and the imported leases may never expire",
             "`synod import` again (it cannot resume after any other write or deletion)",
             "revoke the imported leases (`synod lease list`), and "},
        [IMPORT_ZOOKEEPER_UNFINISHED] = {"ZooKeeper", "znodes may be missing or outdated",
                                         "`synod import zookeeper` again for the same path", ""},
        [IMPORT_CONSUL_UNFINISHED] = {"Consul", "keys may be missing or outdated",
                                      "`synod import consul` again for the same prefix", ""},
    };
    if (view->awaits_import && health->leader >= 0)
        health_warn(health, "import pending", MEMBER_BIT(view->self),
                    "%s refuses ZooKeeper's clients: its dataDir holds ZooKeeper's data, and no "
                    "import has finished\n"
                    "Run `synod import zookeeper DATA_DIR`. To serve without that data, move "
                    "version-2 out of dataDir on each member, and restart it.",
                    view->members[view->self].name);
    if (view->receives_etcd)
        health_warn(health, "import unfinished", 0,
                    "a live import from etcd is unfinished: etcd may be read-only\n"
                    "This cluster refuses clients until the import ends. "
                    "If it is running, let it finish. Otherwise run `synod import --live` again. "
                    "To keep etcd, add --abort, and then discard this cluster.");
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (view->imports[i] != 0)
            health_warn(health, "import unfinished", 0,
                        "an import from %s is unfinished: %s\n"
                        "If it is running, let it finish. If it was interrupted, run %s. To keep "
                        "the data as it is, %srun `synod lease revoke %" PRIx64 "` as root.",
                        kinds[i].source, kinds[i].effect, kinds[i].command, kinds[i].first,
                        (uint64_t)view->imports[i]);
    }
}
