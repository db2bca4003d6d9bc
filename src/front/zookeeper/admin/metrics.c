/* Exports the report of ZooKeeper's four-letter word mntr as Prometheus metrics. */
#include "front/zookeeper/admin/admin.h"

void zk_write_metrics(struct front_protocol *protocol, struct front *carrier, struct buffer *out)
{
    static const char help[] = "As in ZooKeeper's mntr.";
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    front->carrier = carrier;
    json_t *report = zk_report_monitor(front);
    metric_gauge(out, "zk_up", "Whether this member serves ZooKeeper clients.",
                 zk_mode(front) != NULL);
    for (void *at = json_object_iter(report); at != NULL; at = json_object_iter_next(report, at)) {
        const json_t *value = json_object_iter_value(at);
        char name[64];
        snprintf(name, sizeof name, "zk_%s", json_object_iter_key(at));
        if (json_is_string(value)) {
            metric_info(out, name, help, strrchr(name, '_') + 1, json_string_value(value));
            continue;
        }
        metric_real(out, METRIC_GAUGE, name, help, json_number_value(value));
        if (strstr(name, "fsynctime") == NULL) /* ZooKeeper's Prometheus provider has no prefix */
            metric_real(out, METRIC_GAUGE, name + 3, help, json_number_value(value));
    }
    buffer_text(out, "# HELP fsynctime Log syncs, in ms.\n# TYPE fsynctime summary\n");
    metric_sample(out, "fsynctime_sum", NULL,
                  json_number_value(json_object_get(report, "sum_fsynctime")));
    metric_sample(out, "fsynctime_count", NULL,
                  json_number_value(json_object_get(report, "cnt_fsynctime")));
    json_decref(report);
}
