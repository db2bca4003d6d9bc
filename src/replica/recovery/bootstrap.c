/* Bootstrap. A cluster begins by agreeing on its initial disks: the ID of the data directory with
 * which each initial member votes from the first slot on. Members that were told to start without
 * different peers would propose different lists, so single-decree Paxos (consensus/paxos.c) chooses
 * one. This file hosts it.
 *
 * In both phases a proposer's quorum is every member that it waits for, and at least a majority.
 * Any two such quorums intersect. A member that knows of a cluster no longer answers, so one
 * initial member with data prevents a second bootstrap, however many acceptors have lost their
 * disks.
 *
 * Invariant: only members that may bootstrap (vote.h) take part, and their messages pass through
 * the durability gate. */
#include "replica/recovery/state.h"

struct bootstrap {
    void *paxos; /* NULL until it is needed, and once the cluster is known to exist */
    size_t paxos_size;
    struct configuration initial_members;
    bool proposed;
};

void bootstrap_init(struct replica *r)
{
    r->bootstrap = arena_zero(&r->parts, sizeof *r->bootstrap);
}

void bootstrap_release(struct replica *r)
{
    struct bootstrap *f = r->bootstrap;
    if (f->paxos != NULL)
        engine_paxos.release(f->paxos);
    mem_free(r->mem, f->paxos, f->paxos_size);
    f->paxos = NULL;
}

static void paxos_make(struct replica *r)
{
    struct bootstrap *f = r->bootstrap;
    if (f->paxos != NULL)
        return;
    f->initial_members = identity_era(r->config.identity).configuration;
    struct engine_config config = {.self = r->self,
                                   .configuration = &f->initial_members,
                                   .heartbeat_ns = r->config.heartbeat_ns,
                                   .election_ns = r->config.election_ns,
                                   .window_slots = 1,
                                   .seed = replica_random(r)};
    f->paxos_size = engine_paxos.size(&config);
    f->paxos = mem_zero(r->mem, f->paxos_size);
    engine_paxos.init(f->paxos, &config);
    engine_step(&engine_paxos, f->paxos, &(struct input){.kind = INPUT_START}, r->effects);
}

/* Returns a reference to the initial disks if this step has chosen them. */
static struct blob *step(struct replica *r, struct input input)
{
    struct effects *fx = r->effects;
    struct blob *chosen = NULL;
    ensure(fx->count == 0);
    paxos_make(r);
    input.now = replica_now(r);
    if (!r->booting)
        fx->lsn_last.value = journal_last(r->journal);
    engine_step(&engine_paxos, r->bootstrap->paxos, &input, fx);
    for (const struct effect *e = fx->items; e < fx->items + fx->count; e++) {
        if (e->kind == EFFECT_PERSIST) {
            uint64_t lsn = replica_record(r, RECORD_BOOTSTRAP, e->header, e->entry);
            ensure(lsn == e->lsn.value);
        } else if (e->kind == EFFECT_SEND) {
            gate_send(r, MESSAGE_BOOTSTRAP, e->to, e->header, e->entry);
        } else if (e->kind == EFFECT_DELIVER) {
            chosen = blob_keep(e->entry);
        }
    }
    effects_clear(fx);
    return chosen;
}

void bootstrap_replay(struct replica *r, const struct journal_record *record)
{
    if (record->type != RECORD_BOOTSTRAP)
        return;
    struct blob *chosen =
        step(r, (struct input){.kind = INPUT_RECORD,
                               .type = record->entry != NULL ? RECORD_ENTRY : RECORD_HARD,
                               .lsn = {record->lsn},
                               .header = record->header,
                               .entry = record->entry});
    ensure(chosen == NULL); /* records hold promises and acceptances, never the decision */
}

/* At most once per incarnation. All of `needed` must agree. Another list may be chosen. */
static struct blob *propose_disks(struct replica *r, struct bytes disks, member_set needed)
{
    struct bootstrap *f = r->bootstrap;
    ensure(vote_may_bootstrap(r->metadata->vote));
    ensure((others(r) & ~r->config.absent & ~needed) == 0);
    ensure(quorum_phase2(&r->era.configuration.quorums, needed));
    if (f->proposed)
        return NULL;
    f->proposed = true;
    paxos_make(r);
    f->initial_members.quorums = quorum_all_of(needed);
    struct blob *value = blob_copy(r->mem, disks);
    struct blob *chosen = step(r, (struct input){.kind = INPUT_PROPOSE, .entry = value});
    blob_drop(value);
    return chosen;
}

struct blob *bootstrap_on_message(struct replica *r, uint16_t from, struct bytes header,
                                  struct blob *disks)
{
    if (disks != NULL && disks->size != 8 * (size_t)r->config.identity->initial_members)
        return NULL;
    if (!vote_may_bootstrap(r->metadata->vote))
        return NULL;
    return step(
        r, (struct input){.kind = INPUT_MESSAGE, .from = from, .header = header, .entry = disks});
}

member_set bootstrap_foreign(const struct replica *r)
{
    member_set set = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set |= (member_set)links_state(r, r->era.configuration.members[i].node).foreign << i;
    return set;
}

/* The first initial member proposes once all others have reported that they are new. Members that
 * it was told to start without are included if they answer in time. If one of those runs in
 * another cluster, it may have the data, so only a restored member starts without it. */
struct blob *bootstrap_propose(struct replica *r)
{
    member_set foreign =
        voter_is_new(r) && machine_slot(r->machine) == 0 ? bootstrap_foreign(r) : 0;
    if ((foreign & r->config.absent) != 0)
        recovery_on_cluster_sign(r);
    if (!vote_may_bootstrap(r->metadata->vote) || foreign != 0)
        return NULL;
    const struct configuration *initial_members = &r->era.configuration;
    member_set self = (member_set)1 << self_index(r);
    member_set expected = (others(r) & ~r->config.absent) | self;
    member_set present = reported(r, VOTER_NEW) | self;
    bool listens = r->config.absent != 0 || others(r) == 0;
    if ((expected & (self - 1)) != 0 || (listens && replica_now(r) < r->voter->listen_ns))
        return NULL;
    if ((expected & ~present) != 0 || !quorum_phase2(&initial_members->quorums, present))
        return NULL;
    uint8_t disks[8 * MEMBERS_MAX];
    struct writer w = writer_of(disks, sizeof disks);
    for (uint32_t i = 0; i < initial_members->count; i++) {
        uint64_t disk = i == self_index(r) ? r->config.identity->disk : r->handshakes->of[i].disk;
        write_u64(&w, present >> i & 1 ? disk : 0);
    }
    return propose_disks(r, writer_bytes(&w),
                         quorum_phase2(&initial_members->quorums, expected) ? expected : present);
}

bool bootstrap_continues(struct replica *r)
{
    if (r->bootstrap->paxos != NULL && !voter_is_new(r))
        bootstrap_release(r);
    return r->bootstrap->paxos != NULL && vote_may_bootstrap(r->metadata->vote);
}

bool replica_is_blank(const struct replica *r)
{
    bool unstarted = journal_last(r->journal) == 0 && r->config.identity->log == 0;
    return (unstarted || voter_is_new(r)) && !r->metadata->gap && machine_slot(r->machine) == 0 &&
           r->bootstrap->paxos == NULL;
}

struct blob *bootstrap_on_durable(struct replica *r)
{
    return step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {journal_durable(r->journal)}});
}

struct blob *bootstrap_on_time(struct replica *r)
{
    return step(r, (struct input){.kind = INPUT_TIME});
}

bool bootstrap_needs(const struct replica *r, struct bytes disks)
{
    uint8_t buffer[8 * MEMBERS_MAX];
    return handshake_initial_disks(r, buffer).size == 0 &&
           disks.size == 8 * (size_t)r->config.identity->initial_members;
}

bool bootstrap_admits(struct replica *r, const struct message *handshake)
{
    const struct identity *identity = r->config.identity;
    int index = identity_initial_index(identity, r->self);
    if (index >= 0 && bootstrap_needs(r, handshake->inner)) {
        uint64_t disk = load_u64(handshake->inner.data + 8 * (size_t)index);
        struct evidence evidence = {EVIDENCE_CLUSTER_DISKS, .listed = disk == identity->disk,
                                    .skipped = disk == 0, .forgotten = handshake->voted != 0};
        (void)recovery_report(r, &evidence, NO_WITNESS);
    }
    return !r->metadata->vote.refuses;
}

struct evidence bootstrap_adopt(struct replica *r, struct bytes disks)
{
    const struct identity *identity = r->config.identity;
    struct reader reader = reader_of(disks);
    int index = identity_initial_index(identity, r->self);
    for (uint32_t i = 0; i < identity->initial_members; i++)
        r->metadata->disks[i] = read_u64(&reader);
    ensure(reader_done(&reader));
    r->voter->patience_ns = replica_now(r) + PATIENCE * r->config.heartbeat_ns;
    bool unanswered = false;
    members_each (i, others(r))
        unanswered |= !r->handshakes->of[i].known;
    return (struct evidence){EVIDENCE_INITIAL_DISKS, .unanswered = unanswered,
                             .restarted = r->incarnation >> 32 > 1,
                             .has_state = machine_slot(r->machine) > 0,
                             .listed = index >= 0 && r->metadata->disks[index] == identity->disk};
}
