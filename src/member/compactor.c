/* Automatic compaction. Periodic: the leader remembers the revision of every tenth of the retention
 * time and compacts to the one that is as old as the retention. By revision: every five minutes it
 * keeps the last N. Invariant: only what is older than asked for goes. The clock starts
 * anew with a new leader, so that history may live up to twice as long, and never shorter. */
#include "cli/serve/serve.h"

#define REVISION_INTERVAL_MS (5 * 60 * 1000)
#define HOURS_MAX 1000000

static void on_compacted(struct request *request, enum status status, const struct result *result)
{
    struct compactor *c = container_of(request, struct compactor, request);
    (void)status; /* the next tick tries again */
    (void)result;
    c->busy = false;
}

static void on_tick(uv_timer_t *timer)
{
    struct server *s = container_of(timer, struct server, compactor.timer);
    struct compactor *c = &s->compactor;
    const struct store *store = machine_store(replica_machine(s->replica));
    struct command command = {.kind = COMMAND_COMPACT};
    struct replica_status status;
    int64_t old = c->keep > 0 ? store_revision(store) - c->keep : c->seen[0];
    memmove(c->seen, c->seen + 1, sizeof c->seen - sizeof c->seen[0]);
    c->seen[COMPACTOR_SLOTS - 1] = store_revision(store);
    replica_status(s->replica, &status);
    if (!status.leading)
        memset(c->seen, 0, sizeof c->seen);
    if (!status.leading || c->busy || old <= 0 || old <= store_compacted(store))
        return;
    command.compact.revision = old;
    request_init(&c->request, on_compacted);
    c->busy = true;
    replica_submit(s->replica, &c->request, &command);
}

/* Hours as a plain number, or a duration; milliseconds. */
static int64_t retention_ms(const char *text)
{
    int64_t hours;
    int64_t ns;
    if (number_parse(text, &hours))
        return hours < 0 ? -1 : (int64_t)min_u64((uint64_t)hours, HOURS_MAX) * 3600 * 1000;
    if (!duration_parse(text, &ns))
        return -1;
    return ns > 0 ? (ns - 1) / 1000000 + 1 : 0;
}

/* etcd reads a duration as a number of revisions: one for each nanosecond. */
static bool read_revisions(struct server *s, const char *text, int64_t *ret_keep)
{
    if (number_parse(text, ret_keep))
        return *ret_keep >= 0;
    if (!duration_parse(text, ret_keep))
        return false;
    if (*ret_keep > 0)
        serve_warn(s, "auto-compaction-retention", text,
                   "in revision mode, each nanosecond of this duration counts as a revision, so "
                   "history may never be compacted; give a number of revisions, or use "
                   "--auto-compaction-mode periodic");
    else
        *ret_keep = 0;
    return true;
}

bool compactor_start(struct server *s)
{
    struct compactor *c = &s->compactor;
    const char *retention = options_string(s->options, "auto-compaction-retention");
    bool by_revision = flag_is(s, "auto-compaction-mode", "revision");
    int64_t ms = retention_ms(retention);
    if (!by_revision && !flag_is(s, "auto-compaction-mode", "periodic"))
        return text_fail(&s->error, "--auto-compaction-mode must be periodic or revision");
    if (by_revision && !read_revisions(s, retention, &c->keep))
        return text_fail(&s->error,
                         "--auto-compaction-retention must be a number of revisions in this mode");
    if (!by_revision && ms < 0)
        return text_fail(&s->error,
                         "--auto-compaction-retention must be hours or a duration, as in 8 or 30m");
    uint64_t interval =
        by_revision ? REVISION_INTERVAL_MS : max_u64((uint64_t)ms / COMPACTOR_SLOTS, 1);
    request_init(&c->request, on_compacted);
    uv_timer_init(&s->loop, &c->timer);
    if ((by_revision ? c->keep : ms) != 0)
        uv_timer_start(&c->timer, on_tick, interval, interval);
    return true;
}
