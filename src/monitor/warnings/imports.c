/* The warnings about imports that are pending or unfinished. */
#include "monitor/warnings/warnings.h"

#include "store/import_leases.h"

void health_find_imports(const struct view *view, struct cluster_health *health)
{
    static const struct {
        const char *text;
        const char *repeat;
        const char *leases; /* what else it takes to keep the data */
    } sources[COUNT_OF(view->imports)] = {
        [IMPORT_ETCD_UNFINISHED] =
            {"an import from etcd is unfinished: keys may be missing or outdated, and the imported "
             "leases may never expire",
             "If it was interrupted, run `synod import` again (it cannot resume after any other "
             "write or deletion).",
             " Also revoke the imported leases, which `synod lease list` shows."},
        [IMPORT_ZOOKEEPER_UNFINISHED] =
            {"an import from ZooKeeper is unfinished: znodes may be missing or outdated",
             "If it was interrupted, run `synod import zookeeper` again for the same path.", ""},
        [IMPORT_CONSUL_UNFINISHED] =
            {"an import from Consul is unfinished: keys may be missing or outdated",
             "If it was interrupted, run `synod import consul` again for the same prefix.", ""},
    };
    if (view->awaits_import && health->leader >= 0) {
        health_warn(health, "import pending", MEMBER_BIT(view->self),
                    "%s refuses ZooKeeper's clients: its dataDir holds ZooKeeper's data, and no "
                    "import has finished",
                    view->members[view->self].name);
        health_advise(health, "Run `synod import zookeeper DATA_DIR`. To serve without that data, "
                              "move version-2 out of dataDir on each member, and restart it.");
    }
    if (view->receives_etcd) {
        health_warn(health, "import unfinished", 0,
                    "a live import from etcd is unfinished: etcd may be read-only");
        health_advise(health, "This cluster refuses clients until the import ends. If it is "
                              "running, let it finish. Otherwise run `synod import --live` again. "
                              "To keep etcd, add --abort, and then discard this cluster.");
    }
    for (size_t i = 0; i < COUNT_OF(sources); i++) {
        if (view->imports[i] == 0)
            continue;
        health_warn(health, "import unfinished", 0, "%s", sources[i].text);
        health_advise(health, "If it is running, let it finish. %s", sources[i].repeat);
        health_advise(health,
                      "To keep the data as it is, run `synod lease revoke %" PRIx64 "` as root.%s",
                      (uint64_t)view->imports[i], sources[i].leases);
    }
}
