/* Eras: the log passes from one engine to the next, of which each has members, quorums and an
 * algorithm for good (quorum/quorum.h).
 *
 * The engine delivers an entry with the command ERA, and the machine says that the next one begins
 * behind it. The rules, each of them needed (tried out in all orders of steps of small clusters):
 *
 *  - What the old engine delivers, answers or tells behind that entry is void. Clients are told
 *    when their own member applies, so nobody knows of it; its batches are sent again.
 *  - No engine sees a message or a record of another era.
 *  - A member takes part in an era only when it has applied all that came before. Its log is one,
 *    so a vote that is durable proves that the past is.
 *  - Reads that were asked in the old era and are not answered are asked again.
 *  - What an earlier life of this member granted counts, whatever eras it enters meanwhile.
 *
 * Invariant: the engine is that of r->era, and at the end of every step the machine is in it. */
#include "replica/internal.h"

/* A member that is not in its era, not yet or no more, learns all the same: it gets a place behind
 * the others, in no quorum, that nobody else knows of. One that gives the others up is in all
 * quorums. */
static void adopt(struct replica *r)
{
    struct configuration *configuration = &r->era.configuration;
    uint16_t self = r->self;
    r->era = *machine_era(r->machine);
    if (configuration_place(configuration, self) < 0) {
        ensure(configuration->count < MEMBERS_MAX);
        configuration->members[configuration->count++] =
            (struct member){.id = identity_member(r->config.identity, self)->id, .node = self};
    }
    if (r->config.alone)
        configuration->quorums =
            quorum_majority_of((member_set)1 << configuration_place(configuration, self));
}

static const struct engine_ops *engine_of(const struct replica *r, const struct era *era)
{
    const struct engine_ops *given = r->config.engine;
    if (era->level > r->config.level)
        return NULL;
    return given != NULL && given->id == era->engine ? given : engine_by_id(era->engine);
}

static void engine_make(struct replica *r)
{
    const struct replica_config *c = &r->config;
    struct engine_config config = {.self = c->identity->self,
                                   .begin_slot = r->era.slot,
                                   .begin_round = r->era.round,
                                   .first = r->booting ? NODE_NONE : r->era.first,
                                   .alive_ns = r->era.number > 1 ? r->alive_ns : 0,
                                   .configuration = &r->era.configuration,
                                   .heartbeat_ns = c->heartbeat_ns,
                                   .election_ns = c->election_ns,
                                   .window_slots = 1024,
                                   .window_bytes = 32 * 1024 * 1024,
                                   .tail_slots = 256,
                                   .tail_bytes = 1024 * 1024,
                                   .lease_ns = c->lease_ns,
                                   .lease_drift = LEASE_DRIFT,
                                   .lease_reads = c->lease_reads,
                                   .local_reads = c->local_reads,
                                   .seed = replica_random(r)};
    r->ops = engine_of(r, &r->era);
    config.direct_acks = r->era.direct_acks && r->ops->direct_acks;
    if (config.direct_acks && config.local_reads)
        replica_log(r, LOG_WARN,
                    "--read-mode local works as lease while acknowledgements are direct; to read "
                    "locally: synod member acks leader");
    r->engine_size = r->ops->size(&config);
    r->engine = mem_zero(r->mem, r->engine_size);
    r->ops->init(r->engine, &config);
    if (r->observer.on_era != NULL)
        r->observer.on_era(r->observer.owner, machine_era(r->machine));
}

static void engine_end(struct replica *r)
{
    struct engine_status status = replica_engine(r);
    r->counters.leader_changes += status.counters.leader_changes;
    r->counters.elections += status.counters.elections;
    r->counters.ballots_burned += status.counters.ballots_burned;
    r->ops->release(r->engine);
    mem_free(r->mem, r->engine, r->engine_size);
}

enum status eras_boot(struct replica *r, struct text *error)
{
    r->alive_ns = replica_now(r);
    adopt(r);
    if (engine_of(r, &r->era) == NULL) {
        text_add(error, "the cluster uses a consensus engine that this version of synod does not "
                        "have: use a newer one");
        return STATUS_UNSUPPORTED;
    }
    engine_make(r);
    return STATUS_OK;
}

/* --- Replay ---------------------------------------------------------------------------------- */

static void replay_end(struct replica *r, struct bytes head)
{
    struct reader reader = reader_of(head);
    uint32_t number = read_u32(&reader);
    uint64_t slot = read_u64(&reader);
    uint64_t applied = TIME_NEVER;
    while (number == r->era.number + 1 && applied != machine_slot(r->machine)) {
        applied = machine_slot(r->machine);
        replica_step(r, (struct input){.kind = INPUT_END, .slot = slot});
    }
}

bool eras_replay(struct replica *r, const struct journal_record *record)
{
    if (record->type == RECORD_ERA)
        replay_end(r, record->head);
    if (record->type >= RECORD_HOST)
        return false;
    /* The way there is lost: a snapshot led this member into that era, and cannot be read. */
    if (record->era > r->era.number)
        metadata_lose(r);
    return record->era == r->era.number;
}

/* --- The switch ------------------------------------------------------------------------------ */

bool eras_over(const struct replica *r)
{
    return machine_era(r->machine)->number != r->era.number;
}

/* The log says where the old engine ended: what it had accepted up to there was chosen. */
static void write_end(struct replica *r)
{
    uint8_t raw[12];
    store_u32(raw, r->era.number);
    store_u64(raw + 4, r->era.slot);
    replica_record(r, RECORD_ERA, bytes_of(raw, sizeof raw), NULL);
}

void eras_enter(struct replica *r, bool delivered)
{
    ensure(!r->stepping && machine_era(r->machine)->number > r->era.number); /* none comes back */
    if (engine_of(r, machine_era(r->machine)) == NULL) {
        replica_fail(
            r,
            "the cluster has changed to what this version of synod does not know: use a newer one");
        return;
    }
    struct configuration before = r->era.configuration;
    engine_end(r);
    adopt(r);
    engine_make(r);
    members_on_era(r, &before);
    if (r->booting)
        return;
    if (delivered)
        write_end(r);
    replica_log_with(r, LOG_INFO, "the cluster has changed its members, quorums, engine or level",
                     ",\"era\":%u,\"engine\":\"%s\",\"voters\":%d", r->era.number, r->ops->name,
                     __builtin_popcountll(configuration_voters(&r->era.configuration)));
    r->role = ROLE_FOLLOWER;
    r->leader = NODE_NONE;
    r->leaderless_since = replica_now(r);
    standing_on_era(r);
    reads_ask_again(r);
    replica_notify(r, NOTICE_ROUTE_CHANGED);
}

bool eras_accept(struct replica *r, uint16_t from, const struct message *message)
{
    if (message->era > r->era.number)
        standing_on_elder(r);
    if (message->era > r->era.number && !journal_starves(r->journal))
        catchup_from(r, from, machine_slot(r->machine) + 1);
    return message->era == r->era.number;
}
