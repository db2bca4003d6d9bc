/* Standing: has this member a vote, and how does it get one?
 *
 * A vote rests on memory. Who has forgotten a promise, or a value that it accepted, may undo what
 * was decided; and disks are lost, wiped, damaged, and put back as they were last week. So members
 * greet each other at every start, and tell what they remember of one another.
 *
 * LOST is whom a peer remembers in a later start with a vote, or with a longer log than it found;
 * whose log was damaged; a founder whose disk is not the one with which the cluster began; and who
 * joins later, until the log gives it its first vote (change.c). It learns what is chosen and
 * serves its clients, without a vote.
 *
 * The log gives it a vote as well, where one of the others is gone for good (change.c). Otherwise
 * it gets the vote back when every other member with a vote has met its new start, so that nothing
 * that it said before is heard any more, and has told the highest ballot that it promised and the
 * last slot of its log. What was forgotten lies below: any candidate that had its promise, and any
 * leader that had its acceptance, is among them. So it promises that ballot, and votes once it has
 * delivered up to that slot. (As in Viewstamped Replication Revisited, Liskov and Cowling 2012;
 * that words of before must be void first, is from Michael et al. 2017.)
 *
 * A member whose directory is a file-level copy (origin.c) does not start its engine, and tells the
 * others not to rely on its memory, until recall_judge_copy() has decided.
 *
 * NEW is a founder with an empty directory. It makes a cluster only together with all others, once
 * each has said that it is new as well, and with which disk: on that they agree (founding.c).
 *
 * Invariant: a member votes only while no answer that it may have given is missing in its
 * memory. */
#include "replica/internal.h"

#include "journal/journal.h"

/* How long a start waits for members that may know better, in heartbeats. */
#define PATIENCE 2
#define ABSENT_NS (1200 * MILLISECOND) /* for those said to have no data, or not to be */
#define MARKS_NS SECOND                /* between two records of how far the logs of others reach */

static uint32_t self_place(const struct replica *r)
{
    return (uint32_t)members_place(r, r->self);
}

static member_set others(const struct replica *r)
{
    return configuration_all(&r->era.configuration) & ~((member_set)1 << self_place(r));
}

static bool is_whole(const struct replica *r)
{
    return r->metadata.standing == STANDING_WHOLE && !origin_unconfirmed(r);
}

static member_set told(const struct replica *r, enum standing standing)
{
    return recall_told(r->greetings.of, r->era.configuration.count, standing);
}

static member_set ready(const struct replica *r)
{
    return recall_ready(r->greetings.of, r->era.configuration.count);
}

/* Nobody starts so often, and no engine gets that far: a greeting beyond is damaged, or a lie. */
#define START_JUMP_MAX (UINT64_C(1) << 56)
#define ROUND_MAX (UINT64_MAX >> 2)

static bool plausible(const struct replica *r, int place, const struct message *m)
{
    return m->start != 0 && m->start >> 1 <= r->metadata.met[place].start / 2 + START_JUMP_MAX &&
           m->met >> 1 <= r->metadata.start / 2 + START_JUMP_MAX && m->round <= ROUND_MAX &&
           m->standing >= STANDING_NEW && m->standing <= STANDING_WHOLE;
}

/* --- Telling --------------------------------------------------------------------------------- */

static void say(const struct replica *r, enum log_level level, const char *what, member_set whom)
{
    char room[256];
    char line[6 * sizeof room + 16]; /* if every byte is escaped */
    struct text names = text_of(room, sizeof room);
    struct text fields = text_of(line, sizeof line);
    members_names(r, whom, &names);
    text_add(&fields, ",\"members\":");
    text_json(&fields, bytes_text(room));
    r->world->ops->log(r->world, level, what, whom != 0 ? line : "");
}

/* The life that the peer holds for our last with a vote: it has said so, or it is the one before
 * this. One that is older than all that are remembered here is old news for certain. */
static struct life last_held(const struct replica *r, uint32_t place)
{
    const struct metadata *metadata = &r->metadata;
    uint64_t holds = r->greetings.of[place].holds;
    const struct life *life = metadata_life(r, holds);
    if (life != NULL)
        return *life;
    if (holds != 0 || metadata->lives_count < 2)
        return (struct life){holds, UINT64_MAX};
    return metadata->lives[metadata->lives_count - 2];
}

/* The disks with which the cluster began, as they travel; empty if they are not known here. */
static struct bytes first_disks(const struct replica *r, uint8_t into[8 * MEMBERS_MAX])
{
    struct writer w = writer_of(into, 8 * MEMBERS_MAX);
    bool known = false;
    for (uint32_t i = 0; i < r->config.identity->founders; i++) {
        write_u64(&w, r->metadata.disks[i]);
        known |= r->metadata.disks[i] != 0;
    }
    return known ? writer_bytes(&w) : (struct bytes){0};
}

/* It has a vote on record, but the others must not rely on its memory yet. */
static bool is_behind(const struct replica *r)
{
    return machine_slot(r->machine) < r->metadata.reach ||
           (origin_unconfirmed(r) && r->metadata.standing == STANDING_WHOLE);
}

static void greet(struct replica *r, uint32_t place, bool ask)
{
    struct metadata *metadata = &r->metadata;
    struct engine_status engine = replica_engine(r);
    uint8_t disks[8 * MEMBERS_MAX];
    bool behind = is_behind(r);
    r->greetings.told_behind |= behind;
    struct life held = last_held(r, place);
    struct message m = {.kind = MESSAGE_GREET,
                        .ask = ask,
                        .standing = (uint8_t)metadata->standing,
                        .behind = behind,
                        .disk = r->config.identity->disk,
                        .previous = held.start,
                        .records = held.records,
                        .recall = r->greetings.recalling,
                        .met = metadata->met[place].start,
                        .voted = metadata->met[place].voted,
                        .met_log = metadata->met[place].log,
                        .round = engine.ballot.round,
                        .node = engine.ballot.node,
                        .level = r->config.level,
                        .slot = engine.next_slot > 0 ? engine.next_slot - 1 : 0,
                        .inner = first_disks(r, disks)};
    replica_send(r, r->era.configuration.members[place].node, &m, NULL);
}

/* What a greeting says has to be durable first. */
void standing_greet(struct replica *r)
{
    struct greetings *g = &r->greetings;
    if (g->owed == 0 || journal_durable(r->journal) < r->metadata.lsn)
        return;
    member_set owed = g->owed;
    member_set asks = g->asks;
    g->owed = g->asks = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (owed >> i & 1)
            greet(r, i, asks >> i & 1);
    }
}

static void ask(struct replica *r, member_set whom)
{
    r->greetings.owed |= whom;
    r->greetings.asks |= whom;
}

/* --- Having a vote, and not ------------------------------------------------------------------ */

static void engine_begin(struct replica *r)
{
    r->greetings.engine_runs = true;
    if (!standing_votes(r))
        replica_step(r, (struct input){.kind = INPUT_FORGET});
    replica_step(r, (struct input){.kind = INPUT_START});
}

/* This start goes on under a new number, above all that anybody has met, so that the others can
 * tell what it says from now on from what was said before. */
static void renumber(struct replica *r, uint64_t seen)
{
    metadata_end_life(r);
    metadata_begin(r, seen);
    gate_clear(r);
    proposals_renew(r);
    replica_listen(r);
    memset(r->greetings.of, 0, sizeof r->greetings.of);
    r->greetings.recalling = false;
    ask(r, others(r));
}

static void say_lost(const struct replica *r, member_set witness)
{
    const char *what = r->metadata.lives_count < 2
                           ? "the cluster exists, and this member's data directory is new"
                           : "this member's data directory is older than what another one has seen "
                             "of it";
    say(r, LOG_WARN, what, witness);
    say(r, LOG_WARN,
        "it learns what is missing from the others, and has no vote until they give it back", 0);
}

static void give_up_vote(struct replica *r, uint64_t seen)
{
    r->metadata.standing = STANDING_LOST;
    r->greetings.joined = false;
    renumber(r, seen);
    if (r->greetings.engine_runs)
        replica_step(r, (struct input){.kind = INPUT_FORGET});
}

/* A part of what this member said is missing here, as it hears from a peer. */
static void lose(struct replica *r, int place, uint64_t seen)
{
    say_lost(r, place < 0 ? 0 : (member_set)1 << place);
    give_up_vote(r, seen);
}

/* A copy from a time with fewer members may be a quorum by itself, with no voter to ask. */
static bool copy_may_be_outdated(const struct replica *r, uint64_t now)
{
    const struct configuration *configuration = &r->era.configuration;
    bool sole_voter = (configuration_voters(configuration) & others(r)) == 0;
    return now < r->greetings.found_ns || /* members that were added later get time to call */
           discovery_called(r) ||
           r->greetings.engine_runs || /* it is learning a later configuration */
           (sole_voter && r->config.seeds_count > configuration->count);
}

static void judge_copy(struct replica *r, uint64_t now)
{
    if (!origin_unconfirmed(r) || r->metadata.standing == STANDING_NEW)
        return;
    if (r->metadata.standing == STANDING_LOST || members_removed(r, r->self)) {
        r->metadata.standing = STANDING_LOST;
        metadata_write(r);
        origin_confirm(r);
        return;
    }
    const struct configuration *configuration = &r->era.configuration;
    enum copy_verdict verdict = recall_judge_copy(configuration, self_place(r), r->greetings.of);
    if (verdict == COPY_RECOVERS) {
        say(r, LOG_INFO,
            "the data directory was copied or moved; this member votes again as soon as it has "
            "caught up with the others",
            0);
        give_up_vote(r, 0);
        origin_confirm(r);
    } else if (verdict == COPY_CURRENT && !copy_may_be_outdated(r, now)) {
        say(r, LOG_INFO,
            "the data directory was copied or moved, and no other voter has seen a later state of "
            "this member; it votes",
            0);
        origin_confirm(r);
    }
}

/* Nobody may rely on its memory before it has delivered slot `reach`. */
static void become_whole(struct replica *r, uint64_t reach)
{
    struct metadata *metadata = &r->metadata;
    metadata->standing = STANDING_WHOLE;
    metadata->reach = reach;
    metadata->lives[0] = metadata->lives[metadata->lives_count - 1]; /* older ones were given up */
    metadata->lives_count = 1;
    r->greetings.recalling = false;
    metadata_write(r);
    ask(r, others(r)); /* they count on it from now on */
}

static void vote_again(struct replica *r, const struct recall *recall)
{
    uint32_t era = r->era.number;
    replica_step(
        r, (struct input){.kind = INPUT_RECALL, .ballot = recall->ballot, .slot = recall->slot});
    if (r->era.number != era)
        return; /* it has no vote there yet */
    become_whole(r, recall->slot);
    say(r, LOG_INFO, "this member knows again all that it may have promised: it has its vote back",
        0);
}

static void recover_vote(struct replica *r)
{
    struct greetings *g = &r->greetings;
    g->awaited = 0;
    if (r->metadata.standing != STANDING_LOST || !r->metadata.founded || !members_vote(r) ||
        replica_now(r) < g->quiet_ns)
        return;
    struct recall recall = recall_judge(&r->era.configuration, self_place(r), g->of);
    if (recall.prepares && !g->recalling) {
        g->recalling = true;
        ask(r, others(r));
    }
    if (!recall.complete)
        return;
    if (recall.at_once || machine_slot(r->machine) >= recall.slot)
        vote_again(r, &recall);
    else
        g->awaited = recall.slot;
}

/* --- The beginning of a cluster -------------------------------------------------------------- */

/* The first founder proposes a charter when all others have said that they are new, and with which
 * disks. Those that it was told to begin without count if they answer in time. */
static void found(struct replica *r)
{
    if (r->metadata.standing != STANDING_NEW)
        return;
    const struct configuration *founders = &r->era.configuration;
    member_set self = (member_set)1 << self_place(r);
    member_set expected = (others(r) & ~r->config.absent) | self;
    member_set present = told(r, STANDING_NEW) | self;
    bool listens = r->config.absent != 0 || others(r) == 0;
    if ((expected & (self - 1)) != 0 || (listens && replica_now(r) < r->greetings.found_ns))
        return;
    if ((expected & ~present) != 0 || !quorum_phase2(&founders->quorums, present))
        return;
    uint8_t charter[8 * MEMBERS_MAX];
    struct writer w = writer_of(charter, sizeof charter);
    for (uint32_t i = 0; i < founders->count; i++) {
        uint64_t disk = i == self_place(r) ? r->config.identity->disk : r->greetings.of[i].disk;
        write_u64(&w, present >> i & 1 ? disk : 0);
    }
    founding_propose(r, writer_bytes(&w),
                     quorum_phase2(&founders->quorums, expected) ? expected : present);
}

/* With these disks the cluster began, as the peer at that place says; -1: as was just chosen. */
static void take_charter(struct replica *r, int place, struct bytes charter)
{
    struct metadata *metadata = &r->metadata;
    struct reader reader = reader_of(charter);
    int founder = identity_founder(r->config.identity, r->self);
    for (uint32_t i = 0; i < r->config.identity->founders; i++)
        metadata->disks[i] = read_u64(&reader);
    ensure(reader_done(&reader));
    metadata->founded = true;
    if (metadata->standing != STANDING_NEW) {
        metadata_write(r);
    } else if (founder >= 0 && metadata->disks[founder] == r->config.identity->disk) {
        metadata->standing = STANDING_WHOLE;
        r->greetings.joined = true;
        r->greetings.patience_ns = replica_now(r) + PATIENCE * r->config.heartbeat_ns;
        metadata_write(r);
        ask(r, others(r));
    } else {
        lose(r, place, 0);
    }
}

void standing_on_charter(struct replica *r, struct bytes charter)
{
    ensure(standing_is_new(r));
    say(r, LOG_INFO, "the founders have agreed: the cluster begins", 0);
    take_charter(r, -1, charter);
}

/* Two clusters of the same members: some of them were told that others never had data, and they
 * had. */
static bool founded_apart(struct replica *r, int place, struct bytes disks, const struct message *m)
{
    if (disks.size == 0 || m->inner.size == 0 || bytes_equal(m->inner, disks))
        return false;
    if (time_for(&r->greetings.complain_ns, replica_now(r), COMPLAINT_NS))
        say(r, LOG_ERROR,
            "this member and another one belong to clusters that began apart: stop the one that is "
            "not to be kept, move its data directory away, and start it again",
            (member_set)1 << place);
    return true;
}

/* --- Greetings ------------------------------------------------------------------------------- */

/* Somebody remembers that this member had a vote in that start, and so long a log. Is that more
 * than it knows itself: a start that it does not know, or a longer log? What is older than all that
 * is remembered here is old news, but for one that began this start as new: it never had a vote
 * before, unless its directory is a copy from before the cluster began. */
static bool has_forgotten(const struct replica *r, uint64_t voted, uint64_t log)
{
    const struct life *life = metadata_life(r, voted);
    bool began_new = r->metadata.standing == STANDING_NEW || r->greetings.joined;
    uint64_t oldest = r->metadata.lives[0].start;
    if (r->metadata.standing == STANDING_LOST || voted == 0 ||
        (voted < oldest && !began_new && !legacy_is_start(oldest)))
        return false;
    return life == NULL || log > life->records;
}

/* Does this start of the peer know the last one with a vote that is remembered here, and all of its
 * log? Or does it say itself that it has no vote? Otherwise it is an old one, or one from an old
 * disk, and is told what is remembered. */
static bool continues(const struct meeting *met, const struct message *m)
{
    return m->start > met->start && (m->standing != STANDING_WHOLE || met->voted == 0 ||
                                     (m->previous == met->voted && m->records >= met->log));
}

static void meet(struct replica *r, int place, const struct message *m)
{
    struct meeting *met = &r->metadata.met[place];
    bool next = continues(met, m);
    if (next)
        met->start = m->start;
    bool votes = m->start == met->start && met->voted != m->start &&
                 (m->standing == STANDING_WHOLE || m->recall);
    bool upgraded = m->start == met->start && met->level != m->level;
    if (upgraded)
        met->level = m->level;
    if (votes) {
        met->voted = m->start;
        met->log = m->log;
    }
    if (next || votes || upgraded)
        met->lsn = metadata_write(r);
    if (!next)
        return;
    r->greetings.of[place] = (struct greeting){0};
    if (m->standing == STANDING_LOST && r->greetings.engine_runs)
        replica_step(r, (struct input){.kind = INPUT_PEER,
                                       .from = r->era.configuration.members[place].node,
                                       .up = true,
                                       .anew = true});
}

/* What it says of itself counts from when it has met this start; to get a vote back, from when it
 * holds it for one with a vote. */
static void note(struct replica *r, int place, const struct message *m)
{
    struct greeting *greeting = &r->greetings.of[place];
    uint64_t start = r->metadata.start;
    bool current =
        r->metadata.met[place].start == m->start && m->met == start && m->era == r->era.number;
    if (!current || recall_settled(greeting))
        return;
    *greeting = (struct greeting){.known = true,
                                  .ready = m->voted == start,
                                  .lost = m->standing == STANDING_LOST,
                                  .disk = m->disk,
                                  .slot = m->slot,
                                  .holds = m->voted};
    greeting->standing = m->behind ? STANDING_LOST : (enum standing)m->standing;
    if (m->round != 0)
        greeting->ballot = (struct ballot){m->round, m->node, BALLOT_CLASSIC};
}

/* Which of our lives the peer holds for the last with a vote. If it was not told that one, it has
 * not taken this start for its successor: it is told again. */
static void hear(struct replica *r, int place, const struct message *m)
{
    const struct life *life = metadata_life(r, m->voted);
    struct greeting *greeting = &r->greetings.of[place];
    if (greeting->holds == m->voted)
        return;
    bool told = last_held(r, (uint32_t)place).start == m->voted;
    greeting->holds = m->voted;
    if (life != NULL)
        metadata_holds(r, place, life);
    if (!told && m->met != r->metadata.start)
        ask(r, (member_set)1 << place);
}

void standing_on_greet(struct replica *r, int place, const struct message *m)
{
    uint8_t room[8 * MEMBERS_MAX];
    struct bytes disks = first_disks(r, room);
    if (!plausible(r, place, m) || founded_apart(r, place, disks, m))
        return;
    if (has_forgotten(r, m->voted, m->met_log))
        lose(r, place, m->met);
    else if (m->met > r->metadata.start)
        renumber(r, m->met);
    hear(r, place, m);
    meet(r, place, m);
    note(r, place, m);
    /* It may know with which disks the cluster began, or at least that it is there. */
    if (disks.size == 0 && m->inner.size == 8 * (size_t)r->config.identity->founders)
        take_charter(r, place, m->inner);
    if (m->era > r->era.number)
        standing_on_elder(r);
    if (m->ask)
        r->greetings.owed |= (member_set)1 << place;
    standing_tick(r, replica_now(r));
}

/* --- Time ------------------------------------------------------------------------------------ */

/* Who has to be asked (again)? Without a vote everybody is, until it is there. And so is a voter
 * that has none: it says only once that it has it back. */
static member_set wanted(const struct replica *r)
{
    member_set lost = told(r, STANDING_LOST) & configuration_voters(&r->era.configuration);
    return r->metadata.standing == STANDING_WHOLE ? others(r) & (~ready(r) | lost) : others(r);
}

/* Peers that say so. Others count as lost only while they are behind, or unconfirmed copies. */
static member_set without_data(const struct replica *r)
{
    member_set set = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set |= (member_set)r->greetings.of[i].lost << i;
    return set;
}

static const char *complaint(const struct replica *r, member_set *ret_whom)
{
    bool is_new = r->metadata.standing == STANDING_NEW;
    *ret_whom = others(r) & ~told(r, STANDING_NONE) & ~(is_new ? r->config.absent : 0);
    if (r->metadata.standing == STANDING_WHOLE) {
        *ret_whom |= without_data(r);
        return "the data directory was copied or moved, and may be out of date: this member does "
               "not vote until every other voter has confirmed it, and these are unreachable or "
               "have lost their own data. If this directory is the member's latest state, restart "
               "it once with --data-dir-moved; with an old copy that flag can lose acknowledged "
               "writes";
    }
    if (*ret_whom != 0 && is_new)
        return "this member is new, and waits for others to say whether there is a cluster; start "
               "them, or name those that never had data in --initial-cluster-without";
    if (*ret_whom != 0)
        return "this member has lost data, and has no vote before these others have answered, or "
               "those that remember have decided without them";
    *ret_whom = told(r, STANDING_LOST);
    if (is_new && *ret_whom != 0)
        return "nobody remembers how this cluster began, and these members have lost their data: "
               "if it never served anybody, start them with empty directories";
    member_set present = told(r, STANDING_NEW) | (member_set)1 << self_place(r);
    if (is_new && !quorum_phase2(&r->era.configuration.quorums, present))
        return "a cluster begins with more than half of its members: start some of those that "
               "--initial-cluster-without names";
    if (is_new && replica_now(r) < r->greetings.found_ns + COMPLAINT_NS)
        return NULL;
    if (is_new)
        return "this member is new, and so are the others that it hears, but one of them waits for "
               "somebody: see their logs, and give all the same --initial-cluster-without";
    if ((*ret_whom & ~without_data(r)) != 0) {
        *ret_whom &= ~without_data(r);
        return "this member has lost data, and cannot recover from these members yet: they are "
               "catching up, or their data directories are unconfirmed copies; see their logs";
    }
    if (!recall_possible(&r->era.configuration, r->greetings.of))
        return "so many members have lost their data that none of them can vote again; what is "
               "left can still be read and saved: see doc/operations/disks.md";
    return NULL;
}

static void complain(struct replica *r, uint64_t now)
{
    member_set whom;
    const char *what = NULL;
    if (!is_whole(r) && now >= r->greetings.complain_ns &&
        (members_vote(r) || r->metadata.standing == STANDING_NEW))
        what = complaint(r, &whom);
    if (what == NULL)
        return;
    r->greetings.complain_ns = now + COMPLAINT_NS;
    say(r, LOG_WARN, what, whom);
}

void standing_tick(struct replica *r, uint64_t now)
{
    struct greetings *g = &r->greetings;
    if (now >= g->quiet_ns)
        r->metadata.lease_ns = r->config.lease_ns;
    /* The log remembers starts too, when all who met them have left. Under a lower number every
     * batch of this member would pass for a duplicate. */
    uint64_t logged = machine_incarnation(r->machine, r->self);
    if (logged > r->metadata.start && !r->config.alone)
        lose(r, -1, logged);
    found(r);
    founding_tick(r);
    judge_copy(r, now);
    recover_vote(r);
    bool whole = is_whole(r);
    if (!g->engine_runs &&
        (r->metadata.standing == STANDING_LOST ||
         (whole && now >= g->quiet_ns && (ready(r) == others(r) || now >= g->patience_ns))))
        engine_begin(r);
    if (time_for(&g->ask_ns, now, r->config.heartbeat_ns)) {
        ask(r, wanted(r));
        complain(r, now);
        if (g->awaited != 0 && !replica_crowded(r))
            members_nudge(r); /* in case that nobody else writes */
    }
    if (r->metadata.grown && now >= r->metadata.written_ns + MARKS_NS)
        metadata_write(r);
    if (g->told_behind && !is_behind(r)) {
        g->told_behind = false;
        ask(r, others(r));
    }
    if (!g->tidy && r->metadata.standing == STANDING_WHOLE &&
        machine_slot(r->machine) >= r->metadata.reach) {
        g->tidy = true;
        damaged_discard(r->world, r->mem);
    }
    standing_greet(r);
}

uint64_t standing_wake(const struct replica *r)
{
    const struct greetings *g = &r->greetings;
    uint64_t wake = TIME_NEVER;
    if (wanted(r) != 0 || !is_whole(r))
        wake = g->ask_ns;
    if (!g->engine_runs && is_whole(r))
        wake = min_u64(wake, max_u64(g->patience_ns, g->quiet_ns));
    return r->metadata.grown ? min_u64(wake, r->metadata.written_ns + MARKS_NS) : wake;
}

void standing_on_peer(struct replica *r, int place)
{
    if (wanted(r) >> place & 1)
        ask(r, (member_set)1 << place);
    standing_greet(r);
}

void standing_on_elder(struct replica *r)
{
    /* Its configuration is over. An unconfirmed copy learns the rest of it, without a vote. */
    if (origin_unconfirmed(r) && r->metadata.standing == STANDING_WHOLE &&
        !r->greetings.engine_runs)
        engine_begin(r);
    if (r->metadata.founded)
        return;
    r->metadata.founded = true;
    if (r->metadata.standing == STANDING_NEW)
        lose(r, -1, 0);
}

/* The start to which the log gave this member's vote last; 0: it was there from the beginning. */
static uint64_t named(const struct replica *r)
{
    return r->era.configuration.members[self_place(r)].start;
}

/* A vote that was given back in an earlier era is none here, if this one began within what the
 * others had in their logs then. What this member forgot may lie here, and who has a vote since
 * this era may have counted it: he has not been asked. Nor has it one if the log gave it to a start
 * of which this disk knows nothing: that one may have voted here. */
static void outlive_vote(struct replica *r)
{
    const struct metadata *metadata = &r->metadata;
    bool outlived = metadata->era < r->era.number && r->era.slot <= metadata->reach;
    if (metadata->standing == STANDING_WHOLE && (outlived || has_forgotten(r, named(r), 0)))
        r->metadata.standing = STANDING_LOST;
}

/* The log gives this member its vote, in this very start: it has said nothing in this era, so it
 * has forgotten nothing of it. */
static void take_vote(struct replica *r)
{
    if (r->metadata.standing != STANDING_LOST || !members_vote(r) || named(r) != r->metadata.start)
        return;
    become_whole(r, 0);
    say(r, LOG_INFO, "the log gives this member its vote: it votes from now on", 0);
}

/* What others said of their promises was about the old era: whoever has no vote asks again. */
void standing_on_era(struct replica *r)
{
    outlive_vote(r);
    memset(r->greetings.of, 0, sizeof r->greetings.of);
    r->greetings.recalling = false;
    r->greetings.owed = r->greetings.asks = 0;
    ask(r, others(r));
    take_vote(r);
    if (origin_unconfirmed(r))
        r->greetings.engine_runs = false; /* the new voters have to confirm it first */
    if (r->greetings.engine_runs)
        engine_begin(r);
}

bool standing_is_new(const struct replica *r)
{
    return r->metadata.standing == STANDING_NEW;
}

bool standing_bootstrapped(const struct replica *r)
{
    return r->greetings.joined;
}

bool standing_engine_runs(const struct replica *r)
{
    return r->greetings.engine_runs;
}

bool standing_is_lost(const struct replica *r)
{
    return r->metadata.standing == STANDING_LOST;
}

bool standing_votes(const struct replica *r)
{
    return is_whole(r) && members_vote(r);
}

bool standing_has_vote(const struct replica *r, uint16_t node)
{
    int place = members_place(r, node);
    if (place < 0)
        return false;
    if ((configuration_voters(&r->era.configuration) >> place & 1) == 0)
        return true;
    const struct greeting *greeting = &r->greetings.of[place];
    return greeting->known && greeting->standing == STANDING_WHOLE;
}

bool standing_has_lost(const struct replica *r, uint16_t node)
{
    int place = members_place(r, node);
    return place >= 0 && r->greetings.of[place].known && r->greetings.of[place].lost;
}

/* Engines hold to what an earlier life may have granted for as long as a lease lasts now. If it was
 * longer then, this member waits for its end before it votes. So it does if the engine has found no
 * ballot, and takes this life for the first: granting waits for no disk. */
static void keep_leases(struct replica *r, uint64_t now, struct ballot ballot)
{
    uint64_t before = r->metadata.lease_ns;
    if (before > r->config.lease_ns || (before != 0 && ballot.round == 0))
        r->greetings.quiet_ns = now + before + before / 1000000 * LEASE_DRIFT + LEASE_DRIFT;
    r->metadata.lease_ns = max_u64(before, r->config.lease_ns);
}

void standing_begin(struct replica *r)
{
    struct greetings *g = &r->greetings;
    uint64_t now = replica_now(r);
    /* Nothing was ever decided. It may have a state all the same, with which the cluster begins. */
    bool fresh = r->config.identity->log == 0 && journal_last(r->journal) == 0 &&
                 r->era.number == r->config.identity->era &&
                 machine_slot(r->machine) == r->era.slot;
    bool founds = identity_founder(r->config.identity, r->self) >= 0;
    if (r->metadata.standing == STANDING_NONE)
        r->metadata.standing = fresh && founds ? STANDING_NEW : STANDING_LOST;
    if (r->metadata.standing == STANDING_LOST && journal_last(r->journal) == 0)
        say_lost(r, 0);
    r->metadata.founded |= !founds || r->era.number > 1;
    outlive_vote(r);
    struct engine_status engine = replica_engine(r);
    if (engine.forgot)
        metadata_lose(r);
    if (r->config.alone) { /* what it has forgotten, nobody remembers */
        r->metadata.standing = STANDING_WHOLE;
        r->metadata.founded = true;
        r->metadata.reach = 0;
    }
    keep_leases(r, now, engine.ballot);
    metadata_end_life(r);
    legacy_end_repair(r);
    metadata_begin(r, 0);
    change_begin(r);
    g->patience_ns = now + PATIENCE * r->config.heartbeat_ns;
    g->complain_ns = now + (origin_unconfirmed(r) ? 2 * SECOND : SECOND);
    g->found_ns = now + ABSENT_NS;
    ask(r, others(r));
    standing_tick(r, now);
}
