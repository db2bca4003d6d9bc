/* The monitor (monitor.h). A timer turns the replica's counters into this member's report and sends
 * it to the peers. On request, the reports of all members are combined into a view, from which the
 * health status and /status.json are computed. */
#include "monitor/described.h"
#include "monitor/internal.h"
#include "service/shard/command.h"
#include "store/import_leases.h"

#include <stdio.h>
#include <stdlib.h>

#define TICK_MS 100
#define BUCKET_FIRST_US UINT64_C(100)
#define MEDIAN_S 10
#define LOG_AGAIN_MS 60000
#define TAKEOVER_MS 5000 /* longer than the time between an archiver's reports */

static uint64_t ms_since(const struct monitor *m, uint64_t then_ns)
{
    return (replica_now(m->config.replica) - then_ns) / MILLISECOND;
}

const struct sample *monitor_sample(const struct monitor *m, uint64_t back)
{
    return back < m->samples_count && back < HISTORY_S
               ? &m->samples[(m->samples_count - 1 - back) % HISTORY_S]
               : NULL;
}

/* --- This member ------------------------------------------------------------------------------*/

static struct report_peer observe_peer(const struct monitor *m, const struct replica_peer *peer)
{
    struct report_peer seen = {peer->node, peer->link.incoming_ns != 0, SILENT_EVER};
    if (peer->link.heard_ns != 0)
        seen.silent_ms = ms_since(m, peer->link.heard_ns);
    return seen;
}

static void observe_size(struct monitor *m)
{
    struct machine *machine = replica_machine(m->config.replica);
    const struct store *store = machine_store(machine);
    struct state_size size = m->status.vacated;
    if (!m->status.installing) {
        size = (struct state_size){store_size(store), store_logical_size(store),
                                   machine_keyspaces_size(machine)};
        m->own.history_bytes = size.store - store_size_in_use(store);
    }
    m->own.store_bytes = size.store + size.keyspaces;
    m->own.logical_bytes = size.logical + size.keyspaces;
    m->own.quota_bytes = m->status.quota_bytes;
}

static void observe_limits(struct monitor *m)
{
    uint32_t hit = m->config.limits_hit != NULL ? m->config.limits_hit(m->config.owner) : 0;
    m->own.limits_hit = 0;
    for (unsigned i = 0; i < HIT_KINDS; i++) {
        if (hit >> i & 1)
            m->hit_ns[i] = replica_now(m->config.replica);
        if (m->hit_ns[i] != 0 && ms_since(m, m->hit_ns[i]) / 1000 < LIMIT_RECENT_S)
            m->own.limits_hit |= 1U << i;
    }
}

static void age_backups(struct monitor *m)
{
    uint64_t *const times[] = {&m->own.archive_clock_ms, &m->own.archive_age_ms,
                               &m->own.snapshot_age_ms};
    uint64_t uptime_ms = ms_since(m, m->opened_ns);
    for (size_t i = 0; i < COUNT_OF(times); i++)
        *times[i] += *times[i] != 0 ? uptime_ms - m->backups_aged_ms : 0;
    m->backups_aged_ms = uptime_ms;
}

static void observe_replica(struct monitor *m)
{
    struct replica *replica = m->config.replica;
    struct machine *machine = replica_machine(replica);
    const struct replica_status *status = &m->status;
    struct report *own = &m->own;
    uint64_t age_ns;
    replica_status(replica, &m->status);
    const struct member *leader =
        configuration_member(&machine_era(machine)->configuration, status->leader);
    if (status->slot_applied != own->slot || status->proposals_pending == 0)
        m->progress_ns = replica_now(replica);
    own->leader = leader != NULL ? leader->node : 0;
    own->term = status->term;
    own->revision = (uint64_t)store_revision(machine_store(machine));
    own->votes = status->votes && !status->installing;
    own->era = machine_era(machine)->number;
    own->lost = status->lost;
    own->set_aside &= !status->votes;
    own->unknown_caller = status->unknown_caller;
    own->bootstrapping = status->bootstrapping;
    own->applied_term = machine_term(machine);
    own->unapplied = replica_unapplied(replica, &own->accepted_term);
    own->installing = status->installing;
    own->catching_up = status->catching_up;
    own->diverged = status->diverged || status->quarantined;
    own->rival = status->rival;
    own->starved = status->starved;
    own->abandoned = status->abandoned;
    own->rolled_back = status->rolled_back;
    own->doubtful_slot = status->doubtful_slot;
    own->disk_full = status->journal.full;
    own->disk_wait_ms = max_u64(status->disk_wait_ns / MILLISECOND, disk_check_wait_ms(m));
    own->stalled_ms = ms_since(m, m->progress_ns);
    observe_size(m);
    observe_limits(m);
    age_backups(m);
    own->backup_refused = refused_backups_remain(m);
    own->uptime_s = ms_since(m, m->opened_ns) / 1000;
    own->state_age_ms = replica_age(replica, &age_ns) ? age_ns / MILLISECOND + 1 : 0;
    if (!status->installing)
        own->peers_count = status->peers_count;
    own->failed_trials = own->failed_tls_links = 0;
    for (uint32_t i = 0; i < status->peers_count; i++) {
        own->peers[i] = observe_peer(m, &status->peers[i]);
        own->failed_tls_links |= (uint64_t)(status->peers[i].link.trouble == LINK_TLS) << i;
        for (uint32_t k = 0; k < m->failed_trials_count; k++)
            own->failed_trials |= (uint64_t)(m->failed_trials[k] == own->peers[i].node) << i;
    }
}

/* Call it only between slots: the digests of a half-applied slot match no other member's. */
static void observe(struct monitor *m)
{
    struct replica *replica = m->config.replica;
    observe_replica(m);
    comparison_update(&m->comparison, replica_machine(replica), &m->status, replica_now(replica),
                      &m->own);
    if (m->comparison.outvoted_slot != 0)
        replica_diverge(replica, m->comparison.outvoted_slot);
    quarantine_update(m);
}

/* A percentile of the histogram's samples since `before`, interpolated in its bucket; 0 if there
 * are none. */
static uint64_t percentile_us(const uint64_t *buckets, const uint64_t *before, uint64_t percent)
{
    uint64_t rank = 0; /* in hundredths */
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++)
        rank += (buckets[i] - before[i]) * percent;
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
        uint64_t count = (buckets[i] - before[i]) * 100;
        uint64_t high = BUCKET_FIRST_US << i;
        uint64_t low = i == 0 ? 0 : high / 2;
        if (count > 0 && rank <= count)
            return low + (high - low) * rank / count;
        rank -= count;
    }
    return 0;
}

static uint64_t sync_median_us(const struct monitor *m, uint32_t seconds)
{
    return percentile_us(m->status.journal.sync_buckets,
                         m->syncs[(m->samples_count + SYNCS_S - seconds) % SYNCS_S], 50);
}

static void measure_growth(struct monitor *m)
{
    struct report *own = &m->own;
    const struct store *store = machine_store(replica_machine(m->config.replica));
    if (m->status.installing || m->status.catching_up)
        m->forecast.count = 0;
    else
        forecast_sample(&m->forecast, own, store_compacted(store));
    own->quota_full_in_s = forecast_full_in_s(&m->forecast, own);
}

static void measure(struct monitor *m, uint64_t elapsed_ms)
{
    const struct replica_status *status = &m->status;
    const uint64_t *syncs = status->journal.sync_buckets;
    uint64_t *oldest = m->syncs[m->samples_count % SYNCS_S];
    uint64_t p99 = percentile_us(syncs, oldest, 99);
    struct report *own = &m->own;
    own->sync_p99_us = p99 != 0 ? p99 : own->sync_p99_us;
    /* Slow syncs are few, so the fast ones before them would hide them for the whole window. */
    own->sync_median_us = max_u64(sync_median_us(m, MEDIAN_S), sync_median_us(m, MEDIAN_S / 2));
    uint64_t writes = status->counts.writes - m->writes;
    own->write_p99_us =
        writes > 0 ? percentile_us(status->counts.commit_ns.buckets, m->commits, 99) : 0;
    own->writes = (writes * 1000 + elapsed_ms / 2) / elapsed_ms;
    disk_check_start(m);
    uint64_t dropped = m->config.log_lines_dropped();
    if (dropped != m->log_dropped)
        m->log_dropped_ns = replica_now(m->config.replica);
    m->log_dropped = dropped;
    own->log_blocked = dropped > 0 && ms_since(m, m->log_dropped_ns) < LOG_AGAIN_MS;
    memcpy(oldest, syncs, sizeof m->syncs[0]);
    memcpy(m->commits, status->counts.commit_ns.buckets, sizeof m->commits);
    m->writes = status->counts.writes;
}

/* --- All members ------------------------------------------------------------------------------*/

static void view_peer(const struct monitor *m, const struct replica_peer *peer,
                      struct view_member *member)
{
    const struct replica_contact *contact = peer->contact;
    const struct world_link *link = &peer->link;
    member->slow_ms = peer->slow_ns / MILLISECOND;
    member->restarts = peer->restarts >= RESTART_LOOP ? peer->restarts : 0;
    member->linked = link->up && link->incoming_ns != 0;
    member->trouble = link->trouble;
    member->distrust = link->distrust;
    member->foreign = link->foreign;
    member->reason = link->reason;
    if (contact == NULL ||
        !report_decode(bytes_of(contact->report, contact->report_size), &member->report))
        return;
    /* A report from an earlier connection may predate a restart. */
    member->reported = link->incoming_ns != 0 && contact->report_ns >= link->incoming_ns &&
                       ms_since(m, link->heard_ns) < SILENT_MS;
    member->report_age_ms = ms_since(m, contact->report_ns);
    member->round_trip_us = contact->round_trip_ns / 1000;
    member->clock_ahead_ms = contact->clock_ahead_ms;
    member->lag_slots = max_u64(contact->applied_here, member->report.slot) - member->report.slot;
}

/* Lag is measured against the cluster's slot when the report arrived, not its current slot. */
static void view_lag(const struct monitor *m, struct view_member *member)
{
    const struct sample *sample;
    for (uint64_t back = 0;
         (sample = monitor_sample(m, back)) != NULL && sample->slot > member->report.slot; back++) {
        uint64_t age_ms = ms_since(m, sample->at_ns);
        if (age_ms < member->report_age_ms)
            continue;
        member->lag_s = (age_ms - member->report_age_ms) / 1000;
        member->lag_slots = max_u64(member->lag_slots, sample->slot - member->report.slot);
    }
}

static void view_addresses(struct monitor *m)
{
    struct arena arena;
    uint32_t count;
    arena_init(&arena, m->config.mem);
    const struct command_member *known = replica_members(m->config.replica, &arena, &count);
    for (uint32_t i = 0; i < count; i++, known++) {
        struct view_member *member = &m->view.members[i];
        struct text name = text_of(member->name, sizeof member->name);
        text_bytes(&name, known->name);
        member->unnamed = name.size == 0;
        if (member->unnamed)
            text_hex(&name, known->id);
        if (known->client_urls_count > 0)
            (void)bytes_to_string(known->client_urls[0], member->client_url,
                                  sizeof member->client_url);
        if (known->peer_urls_count > 0)
            (void)bytes_to_string(known->peer_urls[0], member->peer_url, sizeof member->peer_url);
    }
    arena_release(&arena);
}

/* At least 1, unless nothing is covered. */
static uint64_t backup_age(uint64_t covered_ms, uint64_t now_ms)
{
    return covered_ms == 0 ? 0 : now_ms > covered_ms ? now_ms - covered_ms : 1;
}

/* The present value of a figure that advances with time. It stays 0 if it is not set. */
static uint64_t advanced(const struct view_member *member, uint64_t figure_ms)
{
    return figure_ms != 0 ? figure_ms + member->report_age_ms : 0;
}

/* Takes over the backup reports that a peer has, if they are newer. */
static void adopt_backups(struct monitor *m, const struct view_member *member)
{
    struct report *own = &m->own;
    const struct report *peer = &member->report;
    if (peer->archive_sequence > own->archive_sequence) {
        own->archive_sequence = peer->archive_sequence;
        own->archive_state = peer->archive_state;
        own->archive_covered_ms = peer->archive_covered_ms;
        own->archive_due_ms = peer->archive_due_ms;
        own->archive_clock_ms = advanced(member, peer->archive_clock_ms);
        own->archive_age_ms = advanced(member, peer->archive_age_ms);
        own->retention_stalled = peer->retention_stalled;
        own->archive_fault = peer->archive_fault;
        own->archiver_tls = peer->archiver_tls;
        own->archive_id = 0;
    }
    if (peer->archive_retired > own->archive_retired) {
        own->archive_retired = peer->archive_retired;
        own->archive_id = 0;
    }
    if (peer->archive_sequence == own->archive_sequence &&
        peer->archive_retired == own->archive_retired)
        own->archive_id = max_u64(own->archive_id, peer->archive_id);
    if (peer->snapshot_sequence > own->snapshot_sequence) {
        own->snapshot_sequence = peer->snapshot_sequence;
        own->snapshot_covered_ms = peer->snapshot_covered_ms;
        own->snapshot_age_ms = advanced(member, peer->snapshot_age_ms);
    }
}

/* If this member has not joined yet, or was removed, `self` is set to the member count. */
static void view_reports(struct monitor *m)
{
    const struct configuration *configuration =
        &machine_era(replica_machine(m->config.replica))->configuration;
    struct view *view = &m->view;
    view->configuration = configuration;
    view->self = configuration->count;
    for (uint32_t i = 0; i < configuration->count; i++) {
        view->members[i] = (struct view_member){0};
        if (configuration->members[i].id != m->status.member)
            continue;
        view->self = i;
        view->members[i].reported = true;
        view->members[i].slow_ms = m->status.slow_ns / MILLISECOND;
    }
    for (uint32_t i = 0; i < m->status.peers_count; i++) {
        int index = configuration_index(configuration, m->status.peers[i].node);
        if (index < 0)
            continue;
        view_peer(m, &m->status.peers[i], &view->members[index]);
        adopt_backups(m, &view->members[index]);
    }
    if (m->own.archive_state == ARCHIVE_STOPPED || m->own.archive_covered_ms != 0)
        m->archiver_since_ns = 0;
    if (view->self < configuration->count)
        view->members[view->self].report = m->own;
}

void monitor_refresh_links(struct monitor *m)
{
    observe_replica(m);
    view_reports(m);
    view_addresses(m);
}

void monitor_refresh(struct monitor *m, const struct monitor_query *query)
{
    struct machine *machine = replica_machine(m->config.replica);
    struct view *view = &m->view;
    observe(m);
    view_reports(m);
    view_addresses(m);
    view->no_space = machine_alarmed(machine, ALARM_NO_SPACE, 0);
    view->in_setup = setup_pending(machine);
    for (size_t i = 0; i < COUNT_OF(view->imports); i++)
        view->imports[i] = store_import_lease(machine_store(machine), (enum import_record)i);
    struct shard own;
    view->receives = fence_receiving(machine);
    view->receives_etcd = view->receives && shard_own(machine, &own) && own.from_etcd;
    view->awaits_import =
        m->config.awaits_import != NULL && m->config.awaits_import(m->config.owner);
    view->corrupt = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        struct view_member *member = &view->members[i];
        member->fresh = member->reported
                            ? member->report.uptime_s < CUT_MS / 1000
                            : m->absent_ns[i] != 0 && ms_since(m, m->absent_ns[i]) < CUT_MS;
        if (m->status.diverged) /* its slots belong to another history */
            view->members[i].lag_slots = 0;
        else if (view->members[i].reported)
            view_lag(m, &view->members[i]);
        if (machine_alarmed(machine, ALARM_CORRUPT, view->configuration->members[i].id))
            view->corrupt |= MEMBER_BIT(i);
    }
    view->running = query->era == machine_era(machine)->number ? query->running : 0;
    replica_wait(m->config.replica, &view->wait);
    monitor_adapt_wait(m, &view->wait);
    view->serving_ms = m->first_served_ns != 0 ? ms_since(m, m->first_served_ns) : 0;
    view->grown = m->config.grown;
    view->set_aside = m->own.set_aside && m->status.lost && m->status.slot_applied == 0;
    /* Silence is noticed after SILENT_MS, and an election takes up to two timeouts. */
    view->long_outage =
        ms_since(m, m->served_ns) > SILENT_MS + 2 * m->status.election_ns / MILLISECOND;
    view->waiting = m->status.waiting;
    view->bootstrapping = m->status.bootstrapping;
    view->wall_ms = m->config.world->ops->wall_ms(m->config.world);
    view->zoned = query->zoned;
    view->zone_minutes = query->zone_minutes;
    health_compute(view, &m->health);
}

void monitor_set_lines(struct monitor *m, const struct monitor_lines *lines)
{
    m->lines = *lines;
    m->own.server_lines = lines->digest;
    m->own.server_lines_age = lines->age;
    m->own.server_lines_differ = lines->advice[0] != '\0';
}

uint32_t monitor_voter_reports(struct monitor *m, const struct report *ret_reports[MEMBERS_MAX])
{
    uint32_t count = 0;
    observe_replica(m);
    view_reports(m);
    for (uint32_t i = 0; i < m->view.configuration->count; i++) {
        const struct view_member *member = &m->view.members[i];
        if (configuration_voters(m->view.configuration) & MEMBER_BIT(i))
            ret_reports[count++] = member->reported ? &member->report : NULL;
    }
    return count;
}

struct monitor_health monitor_health(struct monitor *m)
{
    monitor_refresh(m, &(struct monitor_query){0});
    return (struct monitor_health){.health = m->health.health,
                                   .failures_tolerated = m->health.tolerated,
                                   .members_differing =
                                       (uint32_t)__builtin_popcountll(m->health.differing),
                                   .quota_full_in_s = view_quota(&m->view).full_in_s,
                                   .archive_covered_ms = m->own.archive_covered_ms,
                                   .snapshot_covered_ms = m->own.snapshot_covered_ms};
}

bool monitor_found(const struct monitor *m, bool notice, const char *kind)
{
    const struct warning *all = notice ? m->health.notices : m->health.warnings;
    uint32_t count = notice ? m->health.notices_count : m->health.warnings_count;
    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(all[i].kind, kind) == 0)
            return true;
    }
    return false;
}

uint64_t monitor_locks_without_expiry(const struct monitor *m)
{
    return m->consul.counts.locks_without_expiry;
}

uint64_t monitor_peer_lag(const struct monitor *m, const struct replica_peer *peer, uint64_t chosen)
{
    struct view_member member = {0};
    view_peer(m, peer, &member);
    uint64_t reached = max_u64(peer->slot, member.report.slot);
    return member.reported ? member.lag_slots : max_u64(chosen, reached) - reached;
}

/* --- Time -------------------------------------------------------------------------------------*/

static void take_sample(struct monitor *m)
{
    struct sample sample = {.at_ns = replica_now(m->config.replica), .leader = m->own.leader};
    view_reports(m);
    disk_peaks_sample(&m->disk_peaks, &m->view);
    member_set alive = m->view.self < m->view.configuration->count ? health_alive(&m->view) : 0;
    if (alive != 0 && health_serves(&m->view)) {
        m->served_ns = sample.at_ns;
        if (m->first_served_ns == 0)
            m->first_served_ns = sample.at_ns;
    }
    for (uint32_t i = 0; i < m->view.configuration->count; i++) {
        const struct report *report = &m->view.members[i].report;
        if (!(alive & MEMBER_BIT(i)))
            m->absent_ns[i] = sample.at_ns;
        if (!m->view.members[i].reported)
            continue;
        if (!report->diverged)
            sample.slot = max_u64(sample.slot, report->slot);
        sample.writes += report->writes;
        sample.write_p99_us = max_u64(sample.write_p99_us, report->write_p99_us);
    }
    m->samples[m->samples_count++ % HISTORY_S] = sample;
}

/* A hash of the facts that peers should learn at once. A change triggers an early report. */
static uint64_t summary_hash(const struct monitor *m)
{
    uint64_t sum = hash_fold(m->own.differing_peers, m->own.leader * 2 + m->own.votes);
    sum = hash_fold(sum, m->own.installing * 4 + m->own.catching_up * 2 + m->own.diverged);
    sum = hash_fold(sum, m->own.rival);
    sum = hash_fold(sum, m->own.limits_digest * 4 + m->own.lost * 2 + m->own.bootstrapping);
    sum = hash_fold(sum, m->own.directory_lost * 2 + m->own.backup_refused);
    sum = hash_fold(hash_fold(sum, m->own.limits_hit), m->own.failed_trials);
    sum = hash_fold(sum, m->own.snapshot_sequence * 4 + m->own.archive_state);
    for (enum port port = 0; port < PORTS; port++)
        sum = hash_fold(sum, m->own.tls[port].expires_s * 4 + m->own.tls[port].files);
    for (uint32_t i = 0; i < m->status.peers_count; i++) {
        const struct replica_peer *peer = &m->status.peers[i];
        sum = sum * 31 + peer->link.incoming_ns + peer->link.connects +
              (m->own.peers[i].silent_ms < CUT_MS);
    }
    return sum;
}

/* A snapshot may replace the differing state before an operator looks, so the log records it
 * too. */
static void log_difference(struct monitor *m)
{
    if (m->own.differing_peers == 0 ||
        (m->logged_ns != 0 && ms_since(m, m->logged_ns) < LOG_AGAIN_MS))
        return;
    for (uint32_t i = 0; i < m->status.peers_count; i++) {
        const struct replica_peer *peer = &m->status.peers[i];
        uint64_t slot = m->comparison.peers[i].mismatch.slot;
        char fields[80];
        if (slot == 0 || ms_since(m, m->comparison.peers[i].report_ns) >= SILENT_MS)
            continue;
        (void)snprintf(fields, sizeof fields, ",\"peer\":\"%" PRIx64 "\",\"slot\":%" PRIu64,
                       peer->id, slot);
        m->config.world->ops->log(m->config.world, LOG_ERROR,
                                  "this member and a peer have different states at the same slot; "
                                  "run `synod status` to see which one to replace",
                                  fields);
        m->logged_ns = replica_now(m->config.replica);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct monitor *m = container_of(timer, struct monitor, timer);
    const struct sample *last = monitor_sample(m, 0);
    uint64_t elapsed_ms = ms_since(m, last != NULL ? last->at_ns : m->opened_ns);
    observe(m);
    log_difference(m);
    archives_update(m);
    ready_tick(m);
    /* At most one pass per second. */
    if (!m->status.installing && (elapsed_ms >= 1000 || m->consul.position > 0))
        consul_census_step(&m->consul, replica_machine(m->config.replica));
    if (elapsed_ms >= 1000) {
        measure(m, elapsed_ms);
        measure_growth(m);
        regions_measure(m);
        take_sample(m);
    } else if (summary_hash(m) == m->summary_hash) {
        return;
    }
    uint8_t raw[REPORT_SIZE_MAX];
    struct buffer w = buffer_over(raw, sizeof raw);
    report_encode(&w, &m->own);
    ensure(!w.failed);
    replica_report(m->config.replica, buffer_bytes(&w));
    m->summary_hash = summary_hash(m);
}

void monitor_set_zookeeper(struct monitor *m, const struct monitor_zookeeper *zookeeper)
{
    m->own.zookeeper_files = zookeeper->has_files;
    m->own.zookeeper_epoch = zookeeper->zxid >> 32;
    m->own.zookeeper_counter = (uint32_t)zookeeper->zxid;
    m->own.etcd_port = zookeeper->etcd_port_closed ? 1 : 2;
}

void monitor_set_limits(struct monitor *m, uint32_t count, uint32_t checksum)
{
    m->own.limits = count;
    m->own.limits_digest = count == 0 ? LIMITS_NONE : max_u64(checksum, LIMITS_NONE + 1);
    /* Reports at once, so that the next status shows no difference that has ended. */
    if (m->samples_count > 0)
        (void)uv_timer_start(&m->timer, on_tick, 0, TICK_MS);
}

/* The replica is in the middle of a slot, so the rest is left to an immediate tick. */
void monitor_await_links(struct monitor *m, void (*on_linked)(void *owner))
{
    m->link_wait.caught_up = true;
    m->on_linked = on_linked;
    (void)uv_timer_start(&m->timer, on_tick, 0, TICK_MS);
}

void monitor_set_tls(struct monitor *m, enum port port, const struct report_tls *tls)
{
    m->own.tls[port] = *tls;
}

const char *monitor_stamp(const struct monitor *m)
{
    return m->stamp;
}

void monitor_adapt_wait(const struct monitor *m, struct replica_wait *wait)
{
    if (m != NULL && m->view.described)
        described_wait(wait);
}

void monitor_set_failed_trials(struct monitor *m, const uint16_t *nodes, uint32_t count)
{
    m->failed_trials_count = count;
    memcpy(m->failed_trials, nodes, count * sizeof *nodes);
}

/* A standby that cannot read the bucket reports what it last saw. That counts only once the
 * writer's report is almost overdue. */
static bool is_outdated(const struct report *own, uint64_t covered_ms, uint64_t age_ms)
{
    return covered_ms != 0 && covered_ms < own->archive_covered_ms &&
           age_ms > own->archive_age_ms && !archive_is_overdue(own, TAKEOVER_MS);
}

void monitor_report_backup(struct monitor *m, const struct monitor_backup *backup)
{
    struct report *own = &m->own;
    uint64_t now = m->config.world->ops->wall_ms(m->config.world);
    uint64_t covered = min_u64(backup->covered_ms, now);
    uint64_t age = backup_age(backup->covered_ms, backup->sent_ms != 0 ? backup->sent_ms : now);
    uint64_t overdue = min_u64(backup->overdue_ms, ARCHIVE_INTERVAL_MAX_S * UINT64_C(1000));
    observe_replica(m);
    view_reports(m);
    /* A sequence number exceeds the last one even if a clock was ahead. */
    if (backup->kind == BACKUP_SNAPSHOT) {
        own->snapshot_sequence = max_u64(now, own->snapshot_sequence + 1);
        own->snapshot_covered_ms = covered != 0 ? covered : own->snapshot_covered_ms;
        own->snapshot_age_ms = covered != 0 ? age : own->snapshot_age_ms;
        return;
    }
    if (backup->lost || (own->archive_state == ARCHIVE_STOPPED && !backup->stopped))
        own->archive_covered_ms = own->archive_age_ms = 0;
    if (!backup->stopped && is_outdated(own, covered, age))
        return;
    own->archive_sequence = max_u64(now, own->archive_sequence + 1);
    own->archive_fault = backup->fault;
    own->archiver_tls = backup->tls;
    if (backup->stopped || covered != 0)
        own->archive_id = backup->archive_id;
    if (backup->stopped) {
        own->archive_state = ARCHIVE_STOPPED;
        own->archive_retired = own->archive_sequence;
        archives_update(m);
    }
    if (backup->stopped && own->archive_due_ms == 0)
        return; /* none has reported, but one may be expected */
    own->archive_covered_ms = covered != 0 ? covered : own->archive_covered_ms;
    own->archive_age_ms = covered != 0 ? age : own->archive_age_ms;
    own->archive_clock_ms = now;
    own->archive_due_ms = now + overdue;
    own->retention_stalled = backup->retention_stalled;
    if (m->archiver_since_ns == 0)
        m->archiver_since_ns = replica_now(m->config.replica);
    uint64_t lag_ms =
        own->archive_covered_ms != 0 ? own->archive_age_ms : ms_since(m, m->archiver_since_ns);
    bool behind = backup->lost || lag_ms > ARCHIVE_BEHIND_S * UINT64_C(1000);
    own->archive_state = backup->stopped ? ARCHIVE_STOPPED
                         : behind        ? ARCHIVE_BEHIND
                                         : ARCHIVE_RUNNING;
}

struct monitor *monitor_open(const struct monitor_config *config)
{
    struct monitor *m = mem_zero(config->mem, sizeof *m);
    m->config = *config;
    m->own.retention_s = (config->retention_ms + 999) / 1000;
    m->own.retention_revisions = config->retention_revisions;
    m->opened_ns = m->progress_ns = m->served_ns = replica_now(config->replica);
    m->stamp = config->stamp != NULL ? config->stamp : "";
    m->view.described =
        m->stamp[0] != '\0' && !bytes_begin(bytes_text(m->stamp), bytes_text("helm-"));
    m->view.expects_archiver = config->expects_archiver;
    m->own.set_aside = config->set_aside;
    disk_check_open(m);
    m->view.directory = realpath(config->directory, m->directory);
    m->process = config->world->ops->random(config->world);
    (void)bytes_to_string(bytes_text(SYNOD_VERSION), m->own.version, sizeof m->own.version);
    (void)bytes_to_string(bytes_text(config->metrics_url), m->own.metrics_url,
                          sizeof m->own.metrics_url);
    archives_open(m);
    quarantine_open(m);
    (void)uv_timer_init(config->loop, &m->timer);
    (void)uv_timer_start(&m->timer, on_tick, TICK_MS, TICK_MS);
    return m;
}

static void on_closed(uv_handle_t *timer)
{
    struct monitor *m = container_of((uv_timer_t *)timer, struct monitor, timer);
    mem_free(m->config.mem, m, sizeof *m);
}

void monitor_close(struct monitor *m)
{
    archives_close(m);
    quarantine_close(m);
    disk_check_close(m);
    uv_close((uv_handle_t *)&m->timer, on_closed);
}
