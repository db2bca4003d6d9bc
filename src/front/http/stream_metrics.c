/* Metrics of the groups of streams. Anybody may read metrics, and a stream's name is judged as a
 * key is: while users are enabled there is one sample for all groups together, without labels. */
#include "front/http/exposition.h"
#include "front/http/internal.h"
#include "service/service.h"

#define GROUPS_MAX 100u
#define STREAMS_MAX 2000u /* that are searched for groups */

enum {
    WAITING,
    HELD,
    DEAD,
    OLDEST,
    REDELIVERIES,
    METRICS
};

static const struct {
    const char *name;
    const char *help;
} metrics[METRICS] = {
    {"synod_group_waiting", "Entries of a stream that its group could take now."},
    {"synod_group_held", "Entries that consumers hold, or that wait for their retry."},
    {"synod_group_dead", "Dead letters: marked, or in the group's stream for them."},
    {"synod_group_oldest_seconds", "The age of the oldest entry that is neither settled nor dead."},
    {"synod_group_redeliveries_total", "Deliveries of entries that had been delivered before."},
};

struct sample {
    char labels[320];
    double values[METRICS];
};

/* False: its names are too long for labels. */
static bool sample_take(struct replica *replica, const struct stream_info *stream,
                        const struct group_info *group, struct sample *into)
{
    const struct keyspace *keys = machine_keyspace(replica_machine(replica), KEYSPACE_STREAMS);
    struct group_backlog backlog = streams_backlog(keys, stream, group, replica_log_time(replica));
    *into = (struct sample){.values = {(double)backlog.waiting, (double)backlog.held,
                                       (double)backlog.dead, (double)backlog.oldest_ms / 1000,
                                       (double)group->redeliveries}};
    struct text labels = text_of(into->labels, sizeof into->labels);
    metric_label(&labels, "stream", stream->name);
    metric_label(&labels, "group", group->name);
    return !labels.truncated;
}

void http_stream_metrics(struct replica *replica, struct buffer *out)
{
    const struct keyspace *keys = machine_keyspace(replica_machine(replica), KEYSPACE_STREAMS);
    bool named = !machine_users(replica_machine(replica))->enabled;
    struct sample samples[GROUPS_MAX];
    struct stream_info stream;
    struct group_info group;
    uint32_t count = 0;
    uint32_t looks = 0;
    uint64_t groups = 0;
    for (uint32_t i = 0;
         i < STREAMS_MAX && streams_next(keys, i > 0 ? &stream.name : NULL, &stream); i++) {
        /* A queue to which no worker has ever come has no group yet, and its jobs age as well. */
        bool unworked = stream.settings.queue && stream.groups == 0;
        group = (struct group_info){.stream = stream.number, .number = UINT64_MAX};
        if (unworked && looks++ < GROUPS_MAX)
            count += sample_take(replica, &stream, &group, &samples[count]);
        groups += stream.groups + unworked;
        for (uint32_t j = 0; looks < GROUPS_MAX &&
                             streams_group_next(keys, &stream, j > 0 ? &group.name : NULL, &group);
             j++, looks++)
            count += sample_take(replica, &stream, &group, &samples[count]);
    }
    metric_gauge(out, "synod_groups_omitted", "Groups that the metrics synod_group_* leave out.",
                 (double)(groups - count));
    for (int m = 0; m < METRICS; m++) {
        double all = 0;
        metric_head(out, m == REDELIVERIES ? METRIC_COUNTER : METRIC_GAUGE, metrics[m].name,
                    metrics[m].help);
        for (const struct sample *sample = samples; sample < samples + count; sample++) {
            if (named)
                metric_sample(out, metrics[m].name, sample->labels, sample->values[m]);
            else if (m != OLDEST)
                all += sample->values[m];
            else if (sample->values[m] > all)
                all = sample->values[m];
        }
        if (!named)
            metric_sample(out, metrics[m].name, NULL, all);
    }
}
