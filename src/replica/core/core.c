/* Logging, engine queries and the other small services that every part of the replica uses. */
#include "replica/internal.h"

#define UNCERTAINTY_MS_ASSUMED 250u /* if neither the operator nor the kernel gives a bound */

/* --- Time ------------------------------------------------------------------------------------ */

uint64_t replica_now(const struct replica *r)
{
    return r->world->ops->now(r->world);
}

bool time_for(uint64_t *next_ns, uint64_t now, uint64_t pause_ns)
{
    if (now < *next_ns)
        return false;
    *next_ns = now + pause_ns;
    return true;
}

uint16_t replica_uncertainty(const struct replica *r)
{
    uint16_t ms = r->config.uncertainty_ms;
    if (ms == 0 && r->world->ops->wall_error_ms != NULL)
        ms = r->world->ops->wall_error_ms(r->world);
    return ms != 0 ? ms : UNCERTAINTY_MS_ASSUMED;
}

uint64_t replica_random(struct replica *r)
{
    return r->world->ops->random(r->world);
}

/* --- Logging and metrics --------------------------------------------------------------------- */

void replica_log(const struct replica *r, enum log_level level, const char *message)
{
    r->world->ops->log(r->world, level, message, "");
}

void replica_log_with(const struct replica *r, enum log_level level, const char *message,
                      const char *format, ...)
{
    char line[256];
    struct text fields = text_of(line, sizeof line);
    va_list values;
    va_start(values, format);
    text_vprint(&fields, format, values);
    va_end(values);
    r->world->ops->log(r->world, level, message, line);
}

void replica_fail(struct replica *r, const char *what)
{
    if (r->failed)
        return;
    r->failed = true;
    replica_log(r, LOG_ERROR, what);
    r->config.on_fatal(r->config.owner, what);
}

void histogram_add(struct histogram *histogram, uint64_t first, uint64_t value)
{
    uint32_t bucket = 0;
    for (uint64_t bound = first; bucket < HISTOGRAM_BUCKETS - 1 && value >= bound; bound *= 2)
        bucket++;
    histogram->buckets[bucket]++;
    histogram->count++;
    histogram->sum += value;
}

/* --- State ----------------------------------------------------------------------------------- */

enum status replica_serving(const struct replica *r)
{
    if (r->diverged || r->rival != RIVAL_NONE)
        return STATUS_CORRUPT;
    if (r->failed || r->stopping)
        return STATUS_STOPPED;
    return r->installing ? STATUS_INSTALLING : STATUS_OK;
}

bool replica_installing(const struct replica *r)
{
    return r->installing;
}

struct machine *replica_machine(const struct replica *r)
{
    return r->machine;
}

uint64_t replica_record(struct replica *r, uint8_t type, struct bytes header, struct blob *entry)
{
    struct journal_record record = {
        .type = type, .era = r->era.number, .header = header, .entry = entry};
    return journal_append(r->journal, &record);
}

uint64_t replica_backlog_max(const struct replica *r)
{
    uint64_t part = r->config.quota_bytes / 8;
    if (r->config.quota_bytes == 0 || part > BACKLOG_BYTES_MAX)
        return BACKLOG_BYTES_MAX;
    return part < BACKLOG_BYTES_MIN ? BACKLOG_BYTES_MIN : part;
}

bool replica_disk_lags(const struct replica *r)
{
    uint64_t max = r->config.pending_bytes;
    return journal_low_on_space(r->journal) ||
           journal_pending_bytes(r->journal) > (max != 0 ? max : replica_backlog_max(r));
}

/* --- The engine ------------------------------------------------------------------------------ */

struct engine_status replica_engine(const struct replica *r)
{
    struct engine_status status;
    r->ops->status(r->engine, &status);
    return status;
}

uint64_t replica_unapplied(const struct replica *r, uint64_t *ret_term)
{
    uint64_t applied = machine_slot(r->machine);
    struct undelivered found = {0, machine_term(r->machine)};
    if (r->ops->undelivered != NULL)
        found = r->ops->undelivered(r->engine, found.round);
    *ret_term = found.round;
    return max_u64(replica_engine(r).delivered_upto, applied) - applied + found.count;
}

struct engine_peer replica_peer(const struct replica *r, uint16_t node)
{
    struct engine_status status = replica_engine(r);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        if (status.peers[i].node == node)
            return status.peers[i];
    }
    return (struct engine_peer){0};
}

uint16_t replica_proposer(const struct replica *r)
{
    return r->failed ? NODE_NONE : r->ops->proposer(r->engine);
}

bool replica_proposes(const struct replica *r)
{
    return replica_proposer(r) == r->self;
}

uint64_t replica_cut_off_at(const struct replica *r, uint64_t patience_ns)
{
    bool alone = r->leaderless_since != 0 && replica_proposer(r) == NODE_NONE;
    return alone ? r->leaderless_since + patience_ns : TIME_NEVER;
}

uint16_t replica_coordinator(const struct replica *r)
{
    bool by_design = r->leader == NODE_NONE && replica_proposes(r);
    return by_design ? r->lessor_node : r->leader;
}
