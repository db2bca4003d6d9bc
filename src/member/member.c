/* Opens the parts of a member in order, and closes them in the opposite order.
 *
 * Invariants: nothing listens for clients before recovery has succeeded, and nothing is freed while
 * a part that is still open could call it. */
#include "member/internal.h"
#include "service/shard/command.h"

#include "compress/compress.h"
#include "front/zookeeper/front.h"
#include "member/offline/staging.h"
#include "monitor/monitor.h"
#include "replica/repack.h"
#include "service/local/part.h"
#include "world/packer.h"

_Static_assert(MEMBER_READ_PREFIXES_MAX == READ_PREFIXES_MAX &&
                   MEMBER_READ_PREFIX_SIZE_MAX == READ_PREFIX_SIZE_MAX,
               "the replica's limits");

/* With few descriptors, unauthenticated connections to the peer port must leave enough for the
 * journal. */
#define DESCRIPTORS_PER_UNKNOWN_PEER 16

void member_log(const struct local_member *m, enum log_level level, const char *message,
                const char *fields)
{
    real_world_log(m->real, level, "member", message, fields);
}

void member_warn(const struct local_member *m, const char *key, const char *value,
                 const char *message)
{
    char line[2 * LOG_LINE_MAX]; /* the log omits a field that is too long */
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, key, value);
    member_log(m, LOG_WARN, message, line);
}

/* --- Stopping --------------------------------------------------------------------------------- */

static void release(void *owner)
{
    struct local_member *m = owner;
    ensure(m->references > 0);
    if (--m->references > 0)
        return;
    enum member_outcome outcome = !m->restarts         ? MEMBER_OK
                                  : m->error.size == 0 ? MEMBER_RESTART
                                                       : MEMBER_FAILED;
    if (m->config.on_stopped != NULL)
        m->config.on_stopped(m->config.owner, outcome, m->error.data);
    if (m->next_identity != NULL)
        mem_free(mem_system(), m->next_identity, sizeof *m->next_identity);
    arena_release(&m->arena);
    mem_free(mem_system(), m, sizeof *m);
}

static void on_handle_closed(uv_handle_t *handle)
{
    release(handle->data);
}

static void on_world_drained(void *owner)
{
    struct local_member *m = owner;
    replica_close(m->replica);
    if (m->next_identity != NULL && identity_write(real_world_world(m->real), mem_system(),
                                                   m->next_identity, &m->error) != STATUS_OK)
        member_warn(m, "error", m->error.data, "cannot store the new identity");
    net_tls_close(m->client_tls.accept);
    net_tls_close(m->peer_tls.accept);
    net_tls_close(m->dial_tls);
}

/* After a failed start, any of the parts may be missing. */
static void on_fronts_closed(void *owner)
{
    struct local_member *m = owner;
    if (m->monitor != NULL)
        monitor_close(m->monitor);
    if (m->compactor.busy)
        replica_cancel(&m->compactor.request);
    uv_close((uv_handle_t *)&m->compactor.timer, on_handle_closed);
    if (m->zoo_lines.busy)
        replica_cancel(&m->zoo_lines.request);
    uv_close((uv_handle_t *)&m->zoo_lines.timer, on_handle_closed);
    uv_close((uv_handle_t *)&m->zoo_files_timer, on_handle_closed);
    uv_close((uv_handle_t *)&m->tls_timer, on_handle_closed);
    uv_close((uv_handle_t *)&m->stop_request, on_handle_closed);
    fronts_free(m);
    if (m->replica != NULL)
        replica_halt(m->replica);
    if (m->real != NULL) {
        m->references++;
        real_world_close(m->real, on_world_drained, release, m);
    }
}

static void on_replica_stopped(void *owner)
{
    fronts_close(owner, on_fronts_closed);
}

void member_stop(struct local_member *member)
{
    if (member->stopping)
        return;
    member->stopping = true;
    if (member->config.on_stopping != NULL)
        member->config.on_stopping(member->config.owner);
    data_dir_guard(member);
    front_stop(member->front);
    replica_stop(member->replica, member, on_replica_stopped);
}

static void on_stop_request(uv_async_t *handle)
{
    member_stop(handle->data);
}

/* --- The replica's callbacks ------------------------------------------------------------------ */

static void on_fatal(void *owner, const char *reason)
{
    const struct local_member *m = owner;
    m->config.on_fatal(m->config.owner, reason);
    panic("on_fatal has returned");
}

static void on_linked(void *owner)
{
    const struct local_member *m = owner;
    if (m->config.on_ready != NULL && !m->stopping)
        m->config.on_ready(m->config.owner);
}

static void on_ready(void *owner)
{
    struct local_member *m = owner;
    limits_ready(m);
    monitor_await_links(m->monitor, on_linked);
    m->zoo_lines.ready = true;
    fronts_ready(m);
    zoo_files_start(m);
}

static bool rejoins(const struct member_config *config)
{
    return config->zoo_cfg || config->bootstrap.on_request;
}

static void on_removed(void *owner)
{
    struct local_member *m = owner;
    if (rejoins(&m->config)) {
        member_log(
            m, LOG_WARN,
            "the member has been removed from the cluster, and serves no clients: stop it, or "
            "add it again, and it rejoins as a new member",
            "");
        return;
    }
    member_log(m, LOG_WARN,
               "the member has been permanently removed from the cluster; shutting down. Its data "
               "directory can be deleted",
               "");
    if (!m->stopping)
        uv_async_send(&m->stop_request);
}

/* The identity is part of every link and of every file of the log. So the member stops, stores the
 * new one, and asks to be opened again. The next start sets the old log aside. */
static void restart_with_identity(void *owner)
{
    struct local_member *m = owner;
    if (m->next_identity != NULL)
        return;
    m->next_identity = mem_alloc(mem_system(), sizeof *m->next_identity);
    *m->next_identity = m->identity;
    if (m->stopping)
        return;
    m->restarts = true;
    uv_async_send(&m->stop_request);
}

/* The cluster knows this address under another identity. */
static void on_replaced(void *owner, const struct identity *identity)
{
    struct local_member *m = owner;
    if (m->next_identity != NULL || m->stopping)
        return;
    member_log(m, LOG_WARN,
               identity_link(identity) != identity_link(&m->identity)
                   ? "this member has been added to an existing cluster; restarting to join it"
                   : "this member has the identity of a removed member that had the same address; "
                     "restarting with its own identity",
               "");
    restart_with_identity(m);
    identity_adopt(m->next_identity, identity);
}

static bool on_locate(void *owner, struct bytes name, struct buffer *answer)
{
    struct local_member *m = owner;
    return m->zookeeper != NULL && !m->stopping &&
           zookeeper_front_locate(m->zookeeper, m->front, name, answer);
}

static void on_reopen(void *owner)
{
    struct local_member *m = owner;
    if (m->stopping)
        return;
    m->restarts = true;
    uv_async_send(&m->stop_request);
}

/* --- Opening ---------------------------------------------------------------------------------- */

static bool open_world(struct local_member *m)
{
    const struct member_config *c = &m->config;
    struct real_world_config world = {
        .loop = c->loop,
        .mem = mem_system(),
        .root = c->directory,
        .events = &m->events,
        .log_level = c->log_level,
        .log_format = c->log_format,
        .unverified_max = raise_descriptor_limit() / DESCRIPTORS_PER_UNKNOWN_PEER,
    };
    if (!check_setting(m, fronts_prepare(m, &world)) || !data_dir_prepare(m) ||
        (c->force_new_cluster && !recovery_force(c->directory, &m->forced, &m->error)) ||
        real_world_open(&world, &m->error, &m->real) != STATUS_OK)
        return false;
    if (m->forced) {
        member_log(m, LOG_WARN,
                   "removed all other members permanently; remove --force-new-cluster before the "
                   "next start, and add new members",
                   "");
        member_log(m, LOG_WARN, SHARD_FORGOTTEN_WARNING, "");
    }
    if (c->on_locked != NULL)
        c->on_locked(c->owner);
    if (!data_dir_check(m) || !zoo_files_check(m))
        return false;
    return tls_open(m);
}

static void warn_of_referrals(const struct local_member *m)
{
    char warning[SHARD_REFERRALS_SIZE];
    shard_referrals(replica_machine(m->replica), warning);
    if (warning[0] != '\0')
        member_log(m, LOG_WARN, warning, "");
}

static bool open_replica(struct local_member *m)
{
    const struct member_config *c = &m->config;
    struct replica_config config = {
        .world = real_world_world(m->real),
        .mem = mem_system(),
        .identity = &m->identity,
        .client_urls = c->client_urls.of,
        .client_urls_count = (uint32_t)c->client_urls.count,
        .ranked = c->bootstrap.ranked,
        .rank = c->bootstrap.rank,
        .heartbeat_ns = c->heartbeat_ns,
        .election_ns = c->election_ns,
        .adaptive = c->adaptive,
        .lease_ns = c->lease_ns,
        .lease_max_ns = c->lease_max_ns,
        .lease_reads = c->lease_reads,
        .local_reads = c->local_reads,
        .read_prefixes = c->read_prefixes.of,
        .read_prefixes_count = (uint32_t)c->read_prefixes.count,
        .staleness_ns = c->staleness_ns,
        .uncertainty_ms = c->uncertainty_ms,
        .learners_max = c->learners_max,
        .quota_bytes = m->quota_bytes,
        .compressor = compressor_system(),
        .compression = compression_mode_of(c->compression),
        .absent = m->absent,
        .moved = c->directory_moved,
        .requires_authentication = c->root_hash != NULL,
        .rejoins = rejoins(c),
        .on_request = c->bootstrap.on_request,
        .seeds = m->seeds,
        .seeds_count = m->seeds_count,
        .has_token = m->config.bootstrap.has_token,
        .peer_url = c->bootstrap.peer_urls.count > 0 ? c->bootstrap.peer_urls.of[0] : NULL,
        .snapshot_slots = c->snapshot_slots,
        .observer = unused_observer(m),
        .owner = m,
        .on_fatal = on_fatal,
        .on_ready = on_ready,
        .on_removed = on_removed,
        .on_replaced = on_replaced,
        .on_reverted = restart_with_identity,
        .on_locate = on_locate,
        .on_reopen = on_reopen,
    };
    real_world_set_self(m->real, identity_link(&m->identity), m->identity.self);
    if (replica_open(&config, &m->error, &m->replica) != STATUS_OK)
        return false;
    if (m->forced || m->imported.revision > 0)
        warn_of_referrals(m);
    replica_use_packer(m->replica, mem_system_packer());
    local_parts_open(m->replica, &(struct local_config){.wait_bytes = m->input_bytes / 4,
                                                        .checkpoint_ns = c->checkpoint_ns});
    m->events = replica_events(m->replica);
    return true;
}

static uint32_t on_limits_hit(void *owner)
{
    static const enum limit_hit reported[] = {[FRONT_HIT_RATE] = HIT_RATE,
                                              [FRONT_HIT_SPACE] = HIT_SPACE,
                                              [FRONT_HIT_CONNECTIONS] = HIT_CONNECTIONS,
                                              [FRONT_HIT_CALLS] = HIT_CALLS,
                                              [FRONT_HIT_WATCHES] = HIT_WATCHES};
    struct local_member *m = owner;
    uint32_t taken = m->front != NULL ? front_take_hits(m->front) : 0;
    uint32_t hits = 0;
    for (size_t i = 0; i < COUNT_OF(reported); i++)
        hits |= (taken >> i & 1) << reported[i];
    return hits;
}

static bool on_awaits_import(void *owner)
{
    const struct local_member *m = owner;
    return !m->stopping && zookeeper_front_awaits_import(m->zookeeper);
}

static void open_monitor(struct local_member *m)
{
    struct string_list urls = m->config.listen[LISTEN_METRICS];
    m->monitor = monitor_open(
        &(struct monitor_config){.loop = m->config.loop,
                                 .world = real_world_world(m->real),
                                 .replica = m->replica,
                                 .mem = mem_system(),
                                 .log_lines_dropped = log_lines_dropped,
                                 .directory = m->config.directory,
                                 .metrics_url = urls.count > 0 ? urls.of[0] : "",
                                 .retention_ms = m->config.history_ms,
                                 .retention_revisions = (uint64_t)m->config.history_revisions,
                                 .owner = m,
                                 .set_aside = staging_has_damaged(m->config.directory),
                                 .grown = m->identity.members_count > m->identity.initial_members,
                                 .stamp = m->config.stamp,
                                 .expects_archiver = m->config.expects_archiver,
                                 .limits_hit = on_limits_hit,
                                 .awaits_import = on_awaits_import});
    tls_report(m);
}

/* The new name and the record keep the next start from waiting again. */
static bool prepare_growth(struct local_member *m)
{
    if (!wait_for_empty_servers(m) || !identity_take_name(m))
        return false;
    enum status status = zoo_lines_record(m);
    return status == STATUS_OK ||
           text_fail(&m->error, "cannot write to the data directory: %s", status_text(status));
}

static enum member_outcome start(struct local_member *m)
{
    if (!open_world(m))
        return MEMBER_FAILED;
    if (m->config.peer_url_file != NULL)
        return wait_for_host_name(m) ? MEMBER_RESTART : MEMBER_FAILED;
    if (!identity_establish(m))
        return MEMBER_FAILED;
    limits_choose(m);
    if (zoo_lines_grow_from_one(m))
        return prepare_growth(m) ? MEMBER_RESTART : MEMBER_FAILED;
    bool changed;
    if (!identity_take_name(m) || !open_replica(m) || !identity_follow_flags(m, &changed))
        return MEMBER_FAILED;
    if (changed)
        return MEMBER_RESTART;
    identity_warn_of_other_cluster(m);
    open_monitor(m);
    compactor_start(m);
    if (!fronts_open(m) || real_world_start_links(m->real, &m->error) != STATUS_OK)
        return MEMBER_FAILED;
    data_dir_guard(m);
    zoo_lines_start(m);
    limits_start(m);
    replica_start(m->replica);
    return MEMBER_OK;
}

static struct local_member *member_new(const struct member_config *config)
{
    struct local_member *m = mem_zero(mem_system(), sizeof *m);
    m->config = *config;
    m->error = text_of(m->error_buffer, sizeof m->error_buffer);
    arena_init(&m->arena, mem_system());
    uv_async_init(config->loop, &m->stop_request, on_stop_request);
    uv_timer_init(config->loop, &m->tls_timer);
    uv_timer_init(config->loop, &m->compactor.timer);
    uv_timer_init(config->loop, &m->zoo_lines.timer);
    uv_timer_init(config->loop, &m->zoo_files_timer);
    m->stop_request.data = m->tls_timer.data = m->compactor.timer.data = m;
    m->zoo_lines.timer.data = m->zoo_files_timer.data = m;
    m->references = 5;
    return m;
}

enum member_outcome member_open(const struct member_config *config, struct text *error,
                                struct local_member **ret_member)
{
    ensure(config->loop != NULL && config->directory != NULL && config->on_fatal != NULL);
    ensure(config->heartbeat_ns > 0 && config->election_ns > config->heartbeat_ns);
    mem_system_disable_huge_pages();
    struct local_member *m = member_new(config);
    enum member_outcome outcome = start(m);
    *ret_member = outcome == MEMBER_OK ? m : NULL;
    if (outcome == MEMBER_OK)
        return MEMBER_OK;
    if (m->bad_setting && !m->missing_resource)
        outcome = MEMBER_BAD_SETTING;
    text_add(error, m->error.data);
    m->stopping = true;
    m->config.on_stopped = NULL;
    if (m->real != NULL)
        real_world_stop(m->real);
    fronts_close(m, on_fronts_closed);
    return outcome;
}
