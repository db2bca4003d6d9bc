/* From the replica's counters to this member's report, and from all reports to a view. */
#include "monitor/internal.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define TICK_MS 100
#define BUCKET_FIRST_US UINT64_C(100)
#define MEDIAN_S 10

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t ms_since(const struct monitor *m, uint64_t then_ns)
{
    return (replica_now(m->config.replica) - then_ns) / MILLISECOND;
}

static void copy(char *to, size_t capacity, struct bytes from)
{
    struct text text = text_of(to, capacity);
    text_bytes(&text, from);
}

const struct sample *monitor_sample(const struct monitor *m, uint64_t back)
{
    return back < m->samples_count && back < HISTORY_S
               ? &m->samples[(m->samples_count - 1 - back) % HISTORY_S]
               : NULL;
}

/* --- This member ------------------------------------------------------------------------------*/

static bool is_older(const struct replica_peer *peer)
{
    return peer->level != 0 && peer->level < REPORT_LEVEL;
}

/* An older member speaks only when its engine has to: between followers, silence means nothing. */
static struct report_peer observe_peer(const struct monitor *m, const struct replica_peer *peer)
{
    struct report_peer seen = {peer->node, peer->link.incoming_ns != 0, SILENT_EVER};
    if (is_older(peer) && peer->link.up && !m->status.leading && m->status.leader != peer->id)
        seen.silent_ms = 0;
    else if (peer->link.heard_ns != 0)
        seen.silent_ms = ms_since(m, peer->link.heard_ns);
    return seen;
}

static void observe(struct monitor *m)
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
    own->slot = status->slot_applied;
    own->revision = (uint64_t)store_revision(machine_store(machine));
    own->votes = status->votes;
    own->diverged = status->diverged;
    own->disk_full = status->journal.full;
    own->disk_wait_ms = status->disk_wait_ns / MILLISECOND;
    own->stalled_ms = ms_since(m, m->progress_ns);
    own->store_bytes = store_size(machine_store(machine));
    own->quota_bytes = status->quota_bytes;
    own->uptime_s = ms_since(m, m->opened_ns) / 1000;
    own->state_age_ms = replica_age(replica, &age_ns) ? age_ns / MILLISECOND + 1 : 0;
    own->peers_count = status->peers_count;
    for (uint32_t i = 0; i < status->peers_count; i++)
        own->peers[i] = observe_peer(m, &status->peers[i]);
}

/* Of what a histogram has counted since it was `before`, interpolated in its bucket; 0: nothing. */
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

static void measure(struct monitor *m, uint64_t elapsed_ms)
{
    const struct replica_status *status = &m->status;
    const uint64_t *syncs = status->journal.sync_buckets;
    uint64_t *oldest = m->syncs[m->samples_count % SYNCS_S];
    uint64_t p99 = percentile_us(syncs, oldest, 99);
    struct report *own = &m->own;
    own->sync_p99_us = p99 != 0 ? p99 : own->sync_p99_us;
    own->sync_median_us =
        percentile_us(syncs, m->syncs[(m->samples_count + SYNCS_S - MEDIAN_S) % SYNCS_S], 50);
    own->write_p99_us = percentile_us(status->counts.commit_ns.buckets, m->commits, 99);
    own->writes = ((status->counts.commands - m->commands) * 1000 + elapsed_ms / 2) / elapsed_ms;
    /* Asked every second, the kernel answers from its cache of names, however slow the disk is. */
    own->directory_lost = access(m->identity_path, F_OK) != 0 && errno == ENOENT;
    memcpy(oldest, syncs, sizeof m->syncs[0]);
    memcpy(m->commits, status->counts.commit_ns.buckets, sizeof m->commits);
    m->commands = status->counts.commands;
}

/* --- All members ------------------------------------------------------------------------------*/

static void view_peer(const struct monitor *m, const struct replica_peer *peer,
                      struct view_member *member)
{
    const struct replica_contact *contact = peer->contact;
    const struct world_link *link = &peer->link;
    member->older = is_older(peer);
    member->trouble = link->trouble;
    member->reason = link->reason;
    if (contact == NULL ||
        !report_decode(bytes_of(contact->report, contact->report_size), &member->report))
        return;
    /* What came on an earlier connection may be of an earlier start. */
    member->reported = link->incoming_ns != 0 && contact->report_ns >= link->incoming_ns &&
                       ms_since(m, link->heard_ns) < SILENT_MS;
    member->report_age_ms = ms_since(m, contact->report_ns);
    member->round_trip_us = contact->round_trip_ns / 1000;
    member->clock_ahead_ms = contact->clock_ahead_ms;
    member->lag_slots = larger(contact->applied_here, member->report.slot) - member->report.slot;
}

/* A report is compared with how far the cluster was when it came, not with how far it is now. */
static void view_lag(const struct monitor *m, struct view_member *member)
{
    const struct sample *sample;
    for (uint64_t back = 0;
         (sample = monitor_sample(m, back)) != NULL && sample->slot > member->report.slot; back++) {
        uint64_t age_ms = ms_since(m, sample->at_ns);
        if (age_ms < member->report_age_ms)
            continue;
        member->lag_s = (age_ms - member->report_age_ms) / 1000;
        member->lag_slots = larger(member->lag_slots, sample->slot - member->report.slot);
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
        if (name.size == 0)
            text_hex(&name, known->id);
        if (known->client_urls_count > 0)
            copy(member->client_url, sizeof member->client_url, known->client_urls[0]);
        if (known->peer_urls_count > 0)
            copy(member->peer_url, sizeof member->peer_url, known->peer_urls[0]);
    }
    arena_release(&arena);
}

/* A member that is still to come, or has left, has no place: then `self` is behind all. */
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
        view->members[i].report = m->own;
    }
    for (uint32_t i = 0; i < m->status.peers_count; i++) {
        int place = configuration_place(configuration, m->status.peers[i].node);
        if (place >= 0)
            view_peer(m, &m->status.peers[i], &view->members[place]);
    }
}

void monitor_judge(struct monitor *m, const struct monitor_question *question)
{
    struct machine *machine = replica_machine(m->config.replica);
    struct view *view = &m->view;
    uint32_t count;
    const struct alarm *alarms = machine_alarms(machine, &count);
    observe(m);
    view_reports(m);
    view_addresses(m);
    view->no_space = false;
    view->corrupt = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported)
            view_lag(m, &view->members[i]);
        for (uint32_t a = 0; a < count; a++) {
            view->no_space |= alarms[a].kind == ALARM_NO_SPACE;
            if (alarms[a].kind == ALARM_CORRUPT &&
                alarms[a].member == view->configuration->members[i].id)
                view->corrupt |= PLACE(i);
        }
    }
    view->running = question->era == machine_era(machine)->number ? question->running : 0;
    view->wall_ms = m->config.world->ops->wall_ms(m->config.world);
    view->zoned = question->zoned;
    view->zone_minutes = question->zone_minutes;
    verdict_reach(view, &m->verdict);
}

unsigned monitor_health(struct monitor *m, uint32_t *ret_failures_tolerated)
{
    monitor_judge(m, &(struct monitor_question){0});
    *ret_failures_tolerated = m->verdict.tolerated;
    return m->verdict.health;
}

/* --- Time -------------------------------------------------------------------------------------*/

static void take_sample(struct monitor *m)
{
    struct sample sample = {.at_ns = replica_now(m->config.replica), .leader = m->own.leader};
    view_reports(m);
    for (uint32_t i = 0; i < m->view.configuration->count; i++) {
        const struct report *report = &m->view.members[i].report;
        if (!m->view.members[i].reported)
            continue;
        sample.slot = larger(sample.slot, report->slot);
        sample.writes += report->writes;
        sample.write_p99_us = larger(sample.write_p99_us, report->write_p99_us);
    }
    m->samples[m->samples_count++ % HISTORY_S] = sample;
}

/* Differs when something has happened that the others should not learn a second late. */
static uint64_t gist(const struct monitor *m)
{
    uint64_t sum = m->own.leader * 2 + m->own.votes;
    for (uint32_t i = 0; i < m->status.peers_count; i++) {
        const struct replica_peer *peer = &m->status.peers[i];
        sum = sum * 31 + peer->link.incoming_ns + peer->link.connects + peer->level +
              (m->own.peers[i].silent_ms < CUT_MS);
    }
    return sum;
}

static void on_tick(uv_timer_t *timer)
{
    struct monitor *m = container_of(timer, struct monitor, timer);
    const struct sample *last = monitor_sample(m, 0);
    uint64_t elapsed_ms = ms_since(m, last != NULL ? last->at_ns : m->opened_ns);
    observe(m);
    if (elapsed_ms >= 1000) {
        measure(m, elapsed_ms);
        take_sample(m);
    } else if (gist(m) == m->gist) {
        return;
    }
    uint8_t raw[REPORT_SIZE_MAX];
    struct writer w = writer_of(raw, sizeof raw);
    report_encode(&w, &m->own);
    ensure(!w.failed);
    replica_report(m->config.replica, writer_bytes(&w));
    m->gist = gist(m);
}

struct monitor *monitor_open(const struct monitor_config *config)
{
    struct monitor *m = mem_zero(config->mem, sizeof *m);
    m->config = *config;
    m->opened_ns = m->progress_ns = replica_now(config->replica);
    (void)snprintf(m->identity_path, sizeof m->identity_path, "%s/identity", config->directory);
    copy(m->own.version, sizeof m->own.version, bytes_text(SYNOD_VERSION));
    copy(m->own.metrics_url, sizeof m->own.metrics_url, bytes_text(config->metrics_url));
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
    uv_close((uv_handle_t *)&m->timer, on_closed);
}
