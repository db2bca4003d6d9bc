/* Makes the membership follow the server lines of zoo.cfg, or reports that the two differ.
 *
 * Files go stale when members are changed by command, so a difference alone proves no intent. Each
 * member records its lines on disk, and reports their digest and whether they have changed.
 *
 * Invariant: the file is followed only while a majority of the current voters run without reconfig
 * and with identical lines, which are new to all of them and have changed for at least one. */
#include "member/internal.h"

#include "front/zookeeper/front.h"
#include "monitor/monitor.h"
#include "replica/small_file.h"

#define RECORD_NAME "server-lines"
#define RECORD_SIZE 21 /* member ID, digest, age, and a CRC-32C of them */
#define TICK_MS 500
#define LEADERLESS_NS (5 * SECOND) /* before a member without a quorum uses its own log */

bool zoo_lines_is_observer(const struct local_member *m)
{
    const struct zookeeper_config *config = &m->config.zookeeper;
    for (uint32_t i = 0; i < config->lines_count; i++) {
        if (config->lines[i].number == config->id)
            return config->lines[i].observer;
    }
    return false;
}

/* --- The record ------------------------------------------------------------------------------- */

/* Ignores the order of the lines, and the scheme, which comes from sslQuorum. */
static uint64_t digest_of(const struct zookeeper_config *config)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < config->lines_count; i++) {
        const struct zookeeper_line *line = &config->lines[i];
        sum += hash_fold(hash_fold(line->number, line->observer),
                         crc32c(0, bytes_text(strchr(line->peer_url, ':'))));
    }
    return sum >> 16;
}

static uint64_t own_id(const struct local_member *m)
{
    return identity_member(&m->identity, m->identity.self)->id;
}

static struct small_file record_of(const struct local_member *m, uint8_t raw[RECORD_SIZE])
{
    struct buffer out = buffer_over(raw, RECORD_SIZE);
    buffer_u64(&out, own_id(m));
    buffer_u64(&out, m->zoo_lines.digest);
    buffer_u8(&out, (uint8_t)m->zoo_lines.age);
    buffer_u32(&out, crc32c(0, buffer_bytes(&out)));
    return (struct small_file){RECORD_NAME, .contents = buffer_bytes(&out)};
}

static void on_recorded(void *owner, enum status status)
{
    if (status != STATUS_OK)
        member_warn(owner, "error", status_text(status),
                    "cannot write the file \"" RECORD_NAME "\" in the data directory, so changed "
                    "server lines may go unnoticed; check the disk and its free space");
}

/* An existing directory without a usable record comes from an earlier release. */
static enum lines_age age_of(const struct local_member *m, struct bytes record)
{
    if (m->fresh)
        return LINES_FIRST;
    if (record.size != RECORD_SIZE || record.data[16] > LINES_CHANGED ||
        load_u32(record.data + 17) != crc32c(0, bytes_of(record.data, 17)))
        return LINES_SETTLED;
    if (load_u64(record.data) != own_id(m))
        return LINES_FIRST;
    return load_u64(record.data + 8) != m->zoo_lines.digest ? LINES_CHANGED : record.data[16];
}

static struct bytes record_read(struct local_member *m, uint8_t raw[RECORD_SIZE])
{
    struct bytes found;
    if (small_file_read(real_world_world(m->real), RECORD_NAME, raw, RECORD_SIZE, &found, NULL) !=
        STATUS_OK)
        found = BYTES_EMPTY;
    m->zoo_lines.digest = digest_of(&m->config.zookeeper);
    m->zoo_lines.age = age_of(m, found);
    return found;
}

enum status zoo_lines_record(struct local_member *m)
{
    uint8_t raw[2][RECORD_SIZE];
    struct bytes found = record_read(m, raw[0]);
    struct small_file file = record_of(m, raw[1]);
    return bytes_equal(file.contents, found)
               ? STATUS_OK
               : small_file_write(real_world_world(m->real), mem_system(), &file);
}

bool zoo_lines_grow_from_one(struct local_member *m)
{
    const struct zookeeper_config *config = &m->config.zookeeper;
    uint8_t raw[RECORD_SIZE];
    uint32_t others = 0;
    for (uint32_t i = 0; i < config->lines_count; i++)
        others += !config->lines[i].observer && config->lines[i].number != config->id;
    if (others == 0 || m->identity.members_count > 1)
        return false;
    struct bytes found = record_read(m, raw);
    bool just_changed = m->zoo_lines.age == LINES_CHANGED && found.size == RECORD_SIZE &&
                        load_u64(found.data + 8) != m->zoo_lines.digest;
    bool renamed = identity_is_standalone(m) && !m->identity.outdated &&
                   bytes_begin(bytes_text(m->config.bootstrap.name), bytes_text("server."));
    return renamed || (just_changed && !config->reconfig);
}

/* From now on, a difference means that the membership was changed by command. */
static void settle(struct local_member *m)
{
    uint8_t raw[RECORD_SIZE];
    if (m->zoo_lines.age == LINES_SETTLED)
        return;
    m->zoo_lines.age = LINES_SETTLED;
    struct small_file file = record_of(m, raw);
    small_file_write_later(real_world_world(m->real), mem_system(), &file, on_recorded, m);
}

/* --- Following and reporting ------------------------------------------------------------------ */

static bool majority_agrees(struct local_member *m)
{
    const struct report *reports[MEMBERS_MAX];
    uint32_t voters = monitor_voter_reports(m->monitor, reports);
    uint32_t agreeing = 0;
    bool changed = false;
    for (uint32_t i = 0; i < voters; i++) {
        const struct report *report = reports[i];
        if (report != NULL && report->server_lines == m->zoo_lines.digest &&
            report->server_lines_age != LINES_SETTLED) {
            agreeing++;
            changed |= report->server_lines_age == LINES_CHANGED;
        }
    }
    return changed && agreeing > voters / 2;
}

static const char *advice_for(const struct local_member *m, enum zookeeper_comparison result,
                              bool led)
{
    if (result == ZOOKEEPER_LINES_CONFLICT)
        return "If the file is out of date, correct it and restart the member. Otherwise compare "
               "it with `synod member list`: a line calls a voter an observer, or has the address "
               "or number of another member. Remove that member first";
    if (!led)
        return "Membership changes need a quorum. Start the former members again, or see `synod "
               "help "
               "recover` if they are lost. With a quorum, run ";
    if (result == ZOOKEEPER_LINES_FOLLOWED)
        return "The member keeps trying to apply them. To see why that fails, run ";
    if (m->zoo_lines.age == LINES_CHANGED && !m->config.zookeeper.reconfig)
        return "They are applied once a majority of the voters have restarted with the same "
               "changed "
               "lines. To apply them now, run ";
    return "If the file is out of date, correct it and restart the member. If it is right, run ";
}

static bool needs_socket(const struct local_member *m)
{
    return m->config.status_only && m->socket.url[0] != '\0';
}

/* The next two complete the commands in the advice. */
static const char *endpoint_of(const struct local_member *m)
{
    if (needs_socket(m))
        return m->socket.indirect ? API_SOCKET_RELATIVE_URL : m->socket.url;
    return m->config.client_urls.count > 0 ? m->config.client_urls.of[0] : "";
}

static const char *place_of(const struct local_member *m)
{
    if (!needs_socket(m))
        return "";
    return m->socket.indirect ? " in this member's data directory" : " on this member's host";
}

static void warn(struct local_member *m, const char *advice)
{
    uint32_t checksum = crc32c(0, bytes_text(advice));
    if (advice[0] != '\0' && checksum != m->zoo_lines.logged)
        member_warn(m, "advice", advice, "the server lines in zoo.cfg differ from the membership");
    m->zoo_lines.logged = checksum;
}

static void on_tick(uv_timer_t *timer);

static void on_changed(struct request *request, enum status status, const struct result *result)
{
    struct zoo_lines *z = container_of(request, struct zoo_lines, request);
    z->busy = false;
    if (status == STATUS_OK && result->refusal == REFUSAL_NONE)
        z->failures = 0;
    else if (status != STATUS_OK || result->refusal != REFUSAL_ERA_OVER)
        z->failures++;
    if (z->failures == 0)
        uv_timer_start(&z->timer, on_tick, 0, TICK_MS);
}

/* Observers are not among the initial members, so a new ensemble has yet to add them. */
static bool has_observers(const struct zookeeper_config *config)
{
    for (uint32_t i = 0; i < config->lines_count; i++) {
        if (config->lines[i].observer)
            return true;
    }
    return false;
}

static void on_tick(uv_timer_t *timer)
{
    struct local_member *m = timer->data;
    struct zoo_lines *z = &m->zoo_lines;
    struct replica_status status;
    struct monitor_lines lines = {.digest = z->digest};
    char buffer[sizeof lines.advice];
    struct text commands = text_of(buffer, sizeof buffer);
    struct text advice = text_of(lines.advice, sizeof lines.advice);
    enum zookeeper_comparison result = ZOOKEEPER_LINES_UNKNOWN;
    if (z->busy || m->stopping)
        return;
    replica_status(m->replica, &status);
    if (status.bootstrapped && z->age == LINES_FIRST && has_observers(&m->config.zookeeper))
        z->age = LINES_CHANGED;
    bool led = status.leaderless_ns < LEADERLESS_NS;
    if (status.serving && (z->ready || !led)) {
        bool follows =
            led && z->age != LINES_SETTLED && !m->config.zookeeper.reconfig && majority_agrees(m);
        z->busy = follows; /* the request may complete at once */
        result = zookeeper_front_compare(m->zookeeper, m->front, endpoint_of(m), &commands,
                                         follows ? &z->request : NULL, z->failures);
        z->busy &= result == ZOOKEEPER_LINES_FOLLOWED;
    }
    if (result == ZOOKEEPER_LINES_MATCH && led)
        settle(m);
    if (result == ZOOKEEPER_LINES_FOLLOWED && z->failures == 0 && commands.size > 0)
        member_log(m, LOG_INFO, "changing the membership to match the server lines in zoo.cfg", "");
    else if (commands.size > 0 || result == ZOOKEEPER_LINES_CONFLICT)
        text_print(&advice, "%s%s%s.", advice_for(m, result, led), buffer,
                   commands.size > 0 ? place_of(m) : "");
    warn(m, lines.advice);
    lines.age = m->config.zookeeper.reconfig ? LINES_SETTLED : z->age;
    monitor_set_lines(m->monitor, &lines);
}

void zoo_lines_start(struct local_member *m)
{
    /* With --initial-cluster, the file's lines are unused, and unknown here. */
    if (!m->config.zoo_cfg ||
        (m->config.zookeeper.lines_count == 0 && m->config.bootstrap.cluster != NULL))
        return;
    on_recorded(m, zoo_lines_record(m));
    request_init(&m->zoo_lines.request, on_changed);
    if (m->config.zookeeper.lines_count > 0 && m->zookeeper != NULL)
        uv_timer_start(&m->zoo_lines.timer, on_tick, 0, TICK_MS);
}
