/* Creates and frees the consensus engine. Each configuration (era) gets a new one, so an engine
 * never sees its members or quorums change. */
#include "replica/loop/loop.h"

#include "replica/reads/reads.h"

/* A member outside the configuration still learns. It gets an index after all others, in no quorum,
 * of which only it knows. A member that recovers alone is every quorum by itself. */
static void adopt(struct replica *r)
{
    struct configuration *configuration = &r->era.configuration;
    uint16_t self = r->self;
    r->era = *machine_era(r->machine);
    r->removed = members_removed(r, self);
    if (configuration_index(configuration, self) < 0) {
        ensure(configuration->count < MEMBERS_MAX);
        configuration->members[configuration->count++] =
            (struct member){.id = identity_member(r->config.identity, self)->id, .node = self};
    }
    if (r->config.alone)
        configuration->quorums =
            quorum_majority_of((member_set)1 << configuration_index(configuration, self));
}

static const struct engine_ops *engine_of(const struct replica *r, const struct era *era)
{
    const struct engine_ops *given = r->config.engine;
    if (era->cluster_version > r->config.cluster_version)
        return NULL;
    return given != NULL && given->id == era->engine ? given : engine_by_id(era->engine);
}

bool host_supports(const struct replica *r)
{
    return engine_of(r, machine_era(r->machine)) != NULL;
}

void host_create_engine(struct replica *r)
{
    const struct replica_config *c = &r->config;
    ensure(r->engine == NULL && host_supports(r));
    adopt(r);
    struct engine_config config = {.self = c->identity->self,
                                   .begin_slot = r->era.slot,
                                   .begin_round = r->era.round,
                                   .first = r->booting ? NODE_NONE : r->era.first,
                                   .alive_ns = r->era.number > 1 ? r->alive_ns : 0,
                                   .configuration = &r->era.configuration,
                                   .heartbeat_ns = c->heartbeat_ns,
                                   .election_ns = c->election_ns,
                                   .adaptive = c->adaptive,
                                   .window_slots = 1024,
                                   .window_bytes = 32 * 1024 * 1024,
                                   .tail_slots = 256,
                                   .tail_bytes = 1024 * 1024,
                                   .lease_ns = c->lease_ns,
                                   .lease_max_ns = c->lease_max_ns,
                                   .lease_drift = LEASE_DRIFT,
                                   .lease_reads = c->lease_reads,
                                   .local_reads = c->local_reads,
                                   .lease_scope = reads_scope(r),
                                   .seed = replica_random(r)};
    r->ops = engine_of(r, &r->era);
    config.direct_acks = r->era.direct_acks && r->ops->direct_acks;
    if (config.direct_acks && config.local_reads)
        replica_log(r, LOG_WARN,
                    "followers cannot read locally (--read-mode local, --local-read-prefix) while "
                    "acknowledgements are direct; to read locally, run `synod member acks leader`");
    r->loop->engine_size = r->ops->size(&config);
    r->engine = mem_zero(r->mem, r->loop->engine_size);
    r->ops->init(r->engine, &config);
    if (r->observer.on_era != NULL)
        r->observer.on_era(r->observer.owner, machine_era(r->machine));
}

void host_free_engine(struct replica *r)
{
    if (r->engine == NULL)
        return;
    struct engine_status status = replica_engine(r);
    r->loop->counters.leader_changes += status.counters.leader_changes;
    r->loop->counters.elections += status.counters.elections;
    r->loop->counters.ballots_burned += status.counters.ballots_burned;
    r->ops->release(r->engine);
    mem_free(r->mem, r->engine, r->loop->engine_size);
    r->engine = NULL;
}
