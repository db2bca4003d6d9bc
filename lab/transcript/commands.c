/* Parses and runs the commands of a transcript (a scripted engine test). README.md lists them.
 *
 * Invariant: a command that cannot be executed as written is an error, never a no-op, so a
 * transcript cannot pass by accident. */
#include "transcript/commands.h"

#include "transcript/words.h"

#define SLOTS_MAX 1024
#define DURATION_MS_MAX 86400000
#define CAMPAIGN_TICKS_MAX 200
#define SETTLE_MAX 20000

/* The value of "name=value" among the words, or NULL. */
static const char *option(struct command *c, const char *name)
{
    size_t size = strlen(name);
    for (uint32_t i = 1; i < c->count; i++)
        if (strncmp(c->words[i], name, size) == 0 && c->words[i][size] == '=')
            return take(c, i) + size + 1;
    return NULL;
}

static uint64_t option_number(struct command *c, const char *name, uint64_t otherwise)
{
    const char *value = option(c, name);
    uint64_t result = otherwise;
    if (value != NULL && !number_of(value, &result))
        wrong(c, "an option wants a number");
    return result;
}

/* "+150ms" */
static uint64_t duration(struct command *c, uint32_t at)
{
    char *end = NULL;
    if (take(c, at)[0] != '+') {
        wrong(c, "a duration like +150ms is missing");
        return 0;
    }
    uint64_t value = strtoull(c->words[at] + 1, &end, 10);
    if (strcmp(end, "ms") != 0 || value > DURATION_MS_MAX)
        wrong(c, "durations are in ms, and at most a day");
    else if (value >= 120000)
        host_draw(host_of(c), STORY_NOTE, 0, 0,
                  "over the next %u minutes:", (unsigned)(value / 60000));
    else
        host_draw(host_of(c), STORY_NOTE, 0, 0, "over the next %u ms:", (unsigned)value);
    return c->wrong == NULL ? value * MS : 0;
}

/* Picks this scene's engine from "engine=A,B,...". NULL if the name is unknown. */
static const struct engine_ops *engine_of(struct command *c)
{
    static const struct engine_ops *const others[] = {&engine_paxos, &engine_naive, &engine_manual};
    const char *names = option(c, "engine");
    char *rest = story_text(c->stage->story, "%s", names == NULL ? "multipaxos" : names);
    const char *name = "";
    for (c->stage->scenes = 0; rest != NULL && c->stage->scenes < STORY_SCENES_MAX;) {
        const char *next = strsep(&rest, ",");
        if (c->stage->scenes++ == c->stage->index)
            name = next;
    }
    if (rest != NULL)
        wrong(c, "too many engines");
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
        if (strcmp(name, others[i]->name) == 0)
            return others[i];
    return engine_by_name(name);
}

static bool do_cluster(struct command *c)
{
    const struct engine_ops *ops = engine_of(c);
    uint64_t members = option_number(c, "members", 3);
    if (ops == NULL)
        return wrong(c, "no such engine");
    if (members == 0 || members > HOST_MEMBERS_MAX)
        return wrong(c, "a cluster has 1 to 7 members");
    if (*c->host != NULL)
        host_free(*c->host);
    struct host *h = host_new(ops, (uint16_t)members, c->stage);
    host_enter(h);
    *c->host = h;
    h->quiet = c->quiet;
    const char *hidden = option(c, "hide");
    if (hidden != NULL)
        snprintf(h->hidden[h->hidden_count++], sizeof h->hidden[0], "%s", hidden);
    h->config.window_slots = (uint32_t)option_number(c, "window", h->config.window_slots);
    h->config.tail_slots = (uint32_t)option_number(c, "tail", h->config.tail_slots);
    h->config.direct_acks = option_number(c, "direct-acks", 0) != 0 && ops->direct_acks;
    h->config.seed = option_number(c, "seed", h->config.seed);
    h->config.lease_ns = option_number(c, "lease", 0) * MS;
    h->config.lease_reads = h->config.lease_ns > 0;
    h->config.local_reads = option_number(c, "local-reads", 0) != 0;
    if (__builtin_popcount(h->config.window_slots) != 1 || h->config.window_slots > SLOTS_MAX ||
        h->config.tail_slots > SLOTS_MAX)
        return wrong(c, "window is a power of two; window and tail are at most 1024");
    uint64_t phase1 = option_number(c, "phase1", 0);
    uint64_t phase2 = option_number(c, "phase2", 0);
    if (phase1 != 0 || phase2 != 0)
        h->configuration.quorums =
            quorum_flexible((uint32_t)members, (uint32_t)phase1, (uint32_t)phase2);
    if (!quorum_system_valid(&h->configuration.quorums, (uint32_t)members))
        return wrong(c, "these quorums do not meet");
    for (uint16_t i = 1; i <= h->count; i++)
        host_start(h, i);
    return true;
}

static bool do_hide(struct command *c)
{
    struct host *h = host_of(c);
    for (uint32_t i = 1; i < c->count; i++) {
        if (h->hidden_count == HOST_HIDDEN_MAX)
            return wrong(c, "too much is hidden");
        snprintf(h->hidden[h->hidden_count++], sizeof h->hidden[0], "%s", take(c, i));
    }
    return true;
}

static bool do_show(struct command *c)
{
    host_of(c)->hidden_count = 0;
    return true;
}

static bool do_time(struct command *c)
{
    struct host *h = host_of(c);
    h->now += duration(c, 1);
    for (uint32_t i = 2; i < c->count; i++)
        host_fire(h, live(c, i));
    for (uint16_t i = 1; c->count == 2 && i <= h->count; i++)
        host_fire(h, i);
    return true;
}

static void tick(struct host *h, uint16_t which)
{
    uint64_t wake = host_wake(h, which);
    if (wake != TIME_NEVER && wake > h->now)
        h->now = wake;
    host_step(h, which, (struct input){.kind = INPUT_TIME});
}

static bool do_tick(struct command *c)
{
    uint16_t which = live(c, 1);
    if (c->wrong == NULL)
        tick(host_of(c), which);
    return true;
}

/* Delivers the hidden messages to and from that member. */
static void settle_hidden(struct host *h, uint16_t which)
{
    for (struct host_message **at = &h->network; *at != NULL;) {
        char words[HOST_WORDS_MAX];
        host_words(h, *at, words, sizeof words);
        if (!(*at)->delayed && host_hides(h, words) &&
            ((*at)->from == which || (*at)->to == which)) {
            host_deliver(h, at, false);
            at = &h->network;
        } else {
            at = &(*at)->next;
        }
    }
}

/* Runs the member's timers and delivers hidden messages, until it sends a visible message. */
static bool do_campaign(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    uint64_t before = h->shown;
    for (uint32_t i = 0; c->wrong == NULL && h->shown == before; i++) {
        if (i == CAMPAIGN_TICKS_MAX)
            return wrong(c, "it does not campaign");
        tick(h, which);
        if (h->shown == before)
            settle_hidden(h, which);
    }
    return true;
}

/* Timers run as they are due, and hidden messages arrive at once. */
static bool do_run(struct command *c)
{
    struct host *h = host_of(c);
    uint64_t end = h->now + duration(c, 1);
    bool included[HOST_MEMBERS_MAX + 1] = {false};
    for (uint32_t i = 2; i < c->count; i++)
        included[live(c, i)] = true;
    for (uint16_t i = 1; c->count == 2 && i <= h->count; i++)
        included[i] = true;
    for (uint32_t done = 0; c->wrong == NULL && done < SETTLE_MAX; done++) {
        uint16_t next = 0;
        uint64_t first = end + 1;
        for (uint16_t i = 1; i <= h->count; i++) {
            if (!included[i] || host_wake(h, i) >= first)
                continue;
            next = i;
            first = host_wake(h, i);
        }
        if (next == 0) {
            h->now = end;
            return true;
        }
        tick(h, next);
        for (uint16_t i = 1; i <= h->count; i++)
            if (included[i])
                settle_hidden(h, i);
    }
    return wrong(c, "time does not pass");
}

static bool do_deliver(struct command *c)
{
    struct host_message **at = named_message(c);
    if (at == NULL)
        return false;
    char words[HOST_WORDS_MAX];
    host_words(host_of(c), *at, words, sizeof words);
    if (host_hides(host_of(c), words)) /* draw a hidden message if it is named */
        host_draw(host_of(c), STORY_ARRIVED, (*at)->from, (*at)->to, "%s", words);
    host_deliver(host_of(c), at, strcmp(c->words[0], "repeat") == 0);
    return true;
}

static bool do_delay(struct command *c)
{
    struct host_message **at = named_message(c);
    if (at != NULL)
        (*at)->delayed = true;
    return at != NULL;
}

static bool do_drop(struct command *c)
{
    struct host *h = host_of(c);
    if (c->count > 3) {
        struct host_message **at = named_message(c);
        if (at != NULL)
            host_lose(h, at);
        return at != NULL;
    }
    uint16_t from = c->count > 1 ? node(c, 1) : 0;
    uint16_t to = c->count > 1 ? node(c, 2) : 0;
    for (struct host_message **at = &h->network; c->wrong == NULL && *at != NULL;) {
        bool meant = from == 0 || ((*at)->from == from && (*at)->to == to);
        if (meant && !(*at)->delayed)
            host_lose(h, at);
        else
            at = &(*at)->next;
    }
    return true;
}

/* True if the command names the message's kind, or names no kinds. */
static bool has_name(const struct host *h, const struct host_message *message,
                     const struct command *c)
{
    bool any = false;
    char words[HOST_WORDS_MAX];
    host_words(h, message, words, sizeof words);
    words[strcspn(words, " ")] = '\0';
    for (uint32_t i = 1; i < c->count; i++) {
        uint64_t ignored;
        if (number_of(c->words[i], &ignored))
            continue;
        any = true;
        if (strcmp(words, c->words[i]) == 0)
            return true;
    }
    return !any;
}

static bool do_settle(struct command *c)
{
    struct host *h = host_of(c);
    bool included[HOST_MEMBERS_MAX + 1] = {false};
    bool all = true;
    for (uint32_t i = 1; i < c->count; i++) {
        uint64_t member;
        if (!number_of(take(c, i), &member))
            continue;
        included[node(c, i)] = true;
        all = false;
    }
    for (uint32_t done = 0; c->wrong == NULL; done++) {
        if (done == SETTLE_MAX)
            return wrong(c, "it does not settle");
        struct host_message **at = &h->network;
        while (*at != NULL && ((*at)->delayed || !has_name(h, *at, c) ||
                               (!all && (!included[(*at)->from] || !included[(*at)->to]))))
            at = &(*at)->next;
        if (*at == NULL)
            return true;
        host_deliver(h, at, false);
    }
    return true;
}

/* It campaigns, and all messages arrive, until it leads. */
static bool do_elect(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    struct command settle = {.host = c->host, .stage = c->stage, .count = 1};
    for (uint32_t i = 0; c->wrong == NULL && do_settle(&settle); i++) {
        struct engine_status status = host_status(h, which);
        if (status.role == ROLE_LEADER) {
            h->quiet = false; /* a leader change is always drawn, at least as this note */
            if (c->quiet)
                host_draw(h, STORY_NOTE, which, 0, "wins an election (not drawn)");
            return true;
        }
        if (i == CAMPAIGN_TICKS_MAX)
            return wrong(c, "it does not get to lead");
        tick(h, which);
    }
    return wrong(c, settle.wrong);
}

static bool do_hops(struct command *c)
{
    uint64_t hops = number(c, 1);
    if (hops > SETTLE_MAX)
        return wrong(c, "too many hops");
    while (hops-- > 0)
        host_hop(host_of(c));
    return true;
}

static bool do_cut(struct command *c)
{
    uint16_t from = node(c, 1);
    uint16_t to = node(c, 2);
    host_of(c)->cut[from][to] = true;
    host_draw(host_of(c), STORY_FAULT, from, 0, "no longer reaches %u", to);
    return true;
}

static bool do_isolate(struct command *c)
{
    struct host *h = host_of(c);
    bool inside[HOST_MEMBERS_MAX + 1] = {false};
    char names[HOST_WORDS_MAX];
    struct text text = text_of(names, sizeof names);
    for (uint32_t i = 1; i == 1 || i < c->count; i++) {
        inside[node(c, i)] = true;
        text_add(&text, i > 1 ? " and " : "");
        text_u64(&text, node(c, i));
    }
    for (uint16_t a = 1; a <= h->count; a++)
        for (uint16_t b = 1; b <= h->count; b++)
            h->cut[a][b] |= inside[a] != inside[b];
    host_draw(h, STORY_FAULT, 0, 0, "the network cuts off %s", names);
    return true;
}

static bool do_heal(struct command *c)
{
    memset(host_of(c)->cut, 0, sizeof host_of(c)->cut);
    host_draw(host_of(c), STORY_NOTE, 0, 0, "the network heals");
    return true;
}

static bool do_sync(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    bool off = strcmp(take(c, 2), "off") == 0;
    if (!off && strcmp(take(c, 2), "on") != 0)
        return wrong(c, "sync N on|off");
    h->members[which].manual = off;
    if (!h->members[which].manual &&
        h->members[which].host.durable < h->members[which].host.written)
        host_sync(h, which, h->members[which].host.written);
    return true;
}

static bool do_durable(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    uint64_t lsn = c->count > 2 ? number(c, 2) : h->members[which].host.written;
    if (c->wrong == NULL &&
        (lsn > h->members[which].host.written || lsn <= h->members[which].host.durable))
        wrong(c, "nothing becomes durable by this");
    if (c->wrong != NULL)
        return false;
    host_draw(h, STORY_DISK, which, 0, "has it on its disk");
    host_sync(h, which, lsn);
    host_settle(h, which);
    return true;
}

static bool do_crash(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    const struct engine_host *m = &h->members[which].host;
    uint64_t keep = option_number(c, "keep", m->durable);
    if (c->wrong == NULL && (keep < m->durable || keep > m->written))
        return wrong(c, "it keeps what is durable, and at most what is written");
    if (c->wrong == NULL)
        host_crash(h, which, keep);
    return true;
}

static bool do_restart(struct command *c)
{
    uint16_t which = node(c, 1);
    if (c->wrong == NULL && host_up(host_of(c), which))
        return wrong(c, "that member is up");
    host_draw(host_of(c), STORY_NOTE, which, 0, "starts again");
    if (c->wrong == NULL)
        host_start(host_of(c), which);
    return true;
}

static bool do_transfer(struct command *c)
{
    uint16_t which = live(c, 1);
    uint16_t to = c->count > 2 ? node(c, 2) : NODE_NONE;
    host_draw(host_of(c), STORY_CLIENT, which, 0, "is told by an operator to %s",
              host_of(c)->eras[0] == &engine_manual ? "lead" : "hand over");
    if (c->wrong == NULL)
        host_step(host_of(c), which, (struct input){.kind = INPUT_TRANSFER, .node = to});
    return true;
}

static bool do_peer(struct command *c)
{
    uint16_t which = live(c, 1);
    uint16_t from = node(c, 2);
    bool up = strcmp(take(c, 3), "up") == 0;
    if (!up && strcmp(take(c, 3), "down") != 0)
        return wrong(c, "peer N M up|down");
    if (c->wrong == NULL)
        host_step(host_of(c), which, (struct input){.kind = INPUT_PEER, .from = from, .up = up});
    return true;
}

static bool do_snapshot(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    struct engine_host *m = &h->members[which].host;
    if (c->wrong == NULL && m->applied.slot == 0)
        return wrong(c, "there is nothing to take a snapshot of");
    if (c->wrong != NULL)
        return false;
    host_tell(h, STORY_NOTE, which, "has a snapshot at %llu", (unsigned long long)m->applied.slot);
    engine_host_snapshot(m, m->applied, host_clock(h, which));
    host_settle(h, which);
    return true;
}

/* Drops the leading records that concern only the snapshot's slots, and precede the hard state that
 * the engine rewrote for it. */
static bool do_trim(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = node(c, 1);
    struct engine_host *m = &h->members[which].host;
    if (c->wrong == NULL && (m->snapshots_count == 0 || m->restated == 0))
        return wrong(c, "there is no snapshot since the start");
    if (c->wrong != NULL)
        return false;
    uint32_t gone = engine_host_trim(m, m->restated, engine_host_newest(m)->slot);
    host_tell(h, STORY_NOTE, which, "drops %u records", gone);
    return true;
}

static bool do_install(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t to = live(c, 1);
    uint16_t from = node(c, 2);
    const struct host_mark *snapshot = engine_host_newest(&h->members[from].host);
    if (c->wrong == NULL && snapshot == NULL)
        return wrong(c, "there is no snapshot to install");
    if (c->wrong != NULL)
        return false;
    host_tell(h, STORY_NOTE, to, "has the snapshot at %llu", (unsigned long long)snapshot->slot);
    engine_host_snapshot(&h->members[to].host, *snapshot, host_clock(h, to));
    host_settle(h, to);
    return true;
}

/* A snapshot file is damaged: the one before it counts. */
static bool do_forget(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = node(c, 1);
    struct engine_host *m = &h->members[which].host;
    if (c->wrong == NULL && (m->snapshots_count == 0 || m->engine != NULL))
        return wrong(c, "only a member that is down loses a snapshot");
    if (c->wrong == NULL)
        m->snapshots_count--;
    return true;
}

/* All that a member had on its disk is gone. */
static bool do_wipe(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = node(c, 1);
    if (c->wrong == NULL && host_up(h, which))
        return wrong(c, "only a member that is down loses its disk");
    if (c->wrong == NULL)
        host_wipe(h, which);
    return true;
}

/* Vote recovery, as the replica does it once all peers have accepted the member that lost its disk:
 * they discard its old replies, and it learns what it may have promised. */
static bool do_recover(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    struct input recovery = {.kind = INPUT_RECOVER};
    for (uint16_t i = 1; c->wrong == NULL && i <= h->count; i++) {
        if (i == which)
            continue;
        if (!host_up(h, i))
            return wrong(c, "all others must be up");
        host_step(
            h, i,
            (struct input){.kind = INPUT_PEER, .from = which, .up = true, .lost_state = true});
        struct engine_status status = host_status(h, i);
        if (ballot_compare(status.ballot, recovery.ballot) > 0)
            recovery.ballot = status.ballot;
        if (status.next_slot > recovery.slot + 1)
            recovery.slot = status.next_slot - 1;
        if (status.next_slot > h->members[which].host.applied.slot + 1)
            return wrong(c, "it has to fetch what the others have in their logs");
    }
    if (c->wrong == NULL) {
        h->members[which].lost = false;
        host_draw(h, STORY_NOTE, which, 0, "may vote again");
        host_step(h, which, recovery);
    }
    return true;
}

static bool do_fetch(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t to = live(c, 1);
    uint16_t from = node(c, 2);
    uint64_t first = number(c, 3);
    uint64_t last = c->count > 4 ? number(c, 4) : first;
    for (uint64_t slot = first; c->wrong == NULL && slot <= last; slot++) {
        const struct host_record *record = engine_host_entry(&h->members[from].host, slot);
        if (record == NULL || h->members[from].era != h->members[to].era ||
            slot > h->members[from].host.applied.slot)
            return wrong(c, "it does not have that");
        char value[HOST_VALUE_MAX];
        host_draw(h, STORY_ARRIVED, from, to, "LOG slot=%llu %s", (unsigned long long)slot,
                  host_value(record->entry, value));
        host_step(h, to,
                  (struct input){.kind = INPUT_CHOSEN,
                                 .slot = slot,
                                 .header = bytes_of(record->header, record->header_size),
                                 .entry = record->entry});
    }
    return true;
}

static bool do_status(struct command *c)
{
    static const char *const roles[] = {"follower", "candidate", "leader"};
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    if (c->wrong != NULL)
        return false;
    struct engine_status s = host_status(h, which);
    host_tell(h, STORY_NOTE, which, "%s leader=%u ballot=%llu.%u delivered=%llu next=%llu room=%u",
              roles[s.role], s.leader, (unsigned long long)s.ballot.round, s.ballot.node,
              (unsigned long long)s.delivered_upto, (unsigned long long)s.next_slot,
              h->members[which].host.ops->capacity(h->members[which].host.engine));
    return true;
}

static bool do_pending(struct command *c)
{
    struct host *h = host_of(c);
    for (const struct host_message *at = h->network; at != NULL; at = at->next) {
        char words[HOST_WORDS_MAX];
        host_words(h, at, words, sizeof words);
        if (!host_hides(h, words))
            host_tell(h, STORY_NOTE, at->from, "to %u: %s", at->to, words);
    }
    return true;
}

static bool do_log(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = node(c, 1);
    const struct engine_host *m = &h->members[which].host;
    for (uint32_t i = 0; c->wrong == NULL && i < m->log_count; i++) {
        char words[HOST_WORDS_MAX];
        host_record_words(m->ops, &m->log[i], words, sizeof words);
        host_tell(h, STORY_NOTE, which, "has #%llu: %s", (unsigned long long)m->log[i].lsn, words);
    }
    return true;
}

static const struct verb commands[] = {
    {"cluster", do_cluster},
    {"hide", do_hide},
    {"show", do_show},
    {"time", do_time},
    {"run", do_run},
    {"tick", do_tick},
    {"campaign", do_campaign},
    {"deliver", do_deliver},
    {"repeat", do_deliver},
    {"drop", do_drop},
    {"delay", do_delay},
    {"settle", do_settle},
    {"elect", do_elect},
    {"cut", do_cut},
    {"isolate", do_isolate},
    {"heal", do_heal},
    {"sync", do_sync},
    {"durable", do_durable},
    {"crash", do_crash},
    {"restart", do_restart},
    {"propose", command_propose},
    {"read", command_read},
    {"transfer", do_transfer},
    {"peer", do_peer},
    {"snapshot", do_snapshot},
    {"trim", do_trim},
    {"install", do_install},
    {"forget", do_forget},
    {"fetch", do_fetch},
    {"status", do_status},
    {"pending", do_pending},
    {"log", do_log},
    {"wipe", do_wipe},
    {"recall", do_recover},
    {"hops", do_hops},
    {"write", command_propose},
    {"era", command_era},
    {"verdict", command_verdict},
    {"break", command_break},
    {NULL, NULL},
};

const char *command_run(struct host **host, struct stage *stage, const char *line)
{
    char *copy = story_text(stage->story, "%s", line);
    struct command c = {.host = host, .stage = stage};
    char *save = NULL;
    for (char *word = strtok_r(copy, " ", &save); word != NULL; word = strtok_r(NULL, " ", &save)) {
        if (c.count == 0 && strcmp(word, "quiet") == 0)
            c.quiet = true;
        else if (c.count < WORDS_MAX)
            c.words[c.count++] = word;
        else
            return "too many words for one command";
    }
    if (c.count == 0)
        return NULL;
    if (*host == NULL && strcmp(c.words[0], "cluster") != 0)
        return "a transcript begins with a cluster";
    if (*host != NULL) {
        (*host)->quiet = false;
        if (c.quiet && stage->story->summary == NULL) /* a lesson narrates what it skips */
            host_draw(*host, STORY_NOTE, 0, 0, "(%s)", line);
        (*host)->quiet = c.quiet;
    }
    bool done = dispatch(&c, commands);
    ensure(done || c.wrong != NULL);
    for (uint32_t i = 1; c.wrong == NULL && i < c.count; i++)
        if (!c.taken[i])
            return story_text(stage->story,
                              "\"%s\" means nothing here: see lab/transcript/README.md",
                              c.words[i]);
    return c.wrong;
}
