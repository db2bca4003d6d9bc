/* The engine interface of Fast Paxos. Inputs that concern fast rounds are handled here. All others
 * go to the Multi-Paxos state that struct fastpaxos embeds. */
#include "consensus/fastpaxos/fastpaxos.h"

static size_t fastpaxos_size(const struct engine_config *config)
{
    return sizeof(struct fastpaxos) + config->window_slots * sizeof(struct tally) +
           window_size(config, 0);
}

static void fastpaxos_init(void *engine, const struct engine_config *config)
{
    static const struct multipaxos_variant variant = {
        .messages = &fastpaxos_messages, .records = &fastpaxos_records, .report = fastpaxos_report};
    struct fastpaxos *f = memset(engine, 0, fastpaxos_size(config));
    multipaxos_setup(&f->classic, config, &variant, (void *)&f->tallies[config->window_slots]);
    f->absent_max = fastpaxos_absent_max(&config->configuration->quorums);
}

/* A vote in a fast ballot records the promise of both ballots. */
static void on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    multipaxos_on_record(p, input, fx);
    if (!ballot_is_zero(p->recorded))
        p->promised.kind = p->recorded.kind = BALLOT_CLASSIC;
}

/* Draws a new id, so that messages to an earlier incarnation of this member, or about its values,
 * do not apply to this one. */
static void begin_incarnation(struct fastpaxos *f, const struct effects *fx)
{
    const struct local *my = &f->classic.my;
    uint64_t who = hash_fold(my->config.seed, my->config.self);
    f->id = hash_fold(hash_fold(who, my->now), fx->lsn_last.value) | 1;
    f->member = (struct fastpaxos_member){0};
}

static void on_start(void *engine, const struct input *input, struct effects *fx)
{
    multipaxos_on_start(engine, input, fx);
    begin_incarnation(engine, fx);
}

static void on_recover(void *engine, const struct input *input, struct effects *fx)
{
    multipaxos_on_recover(engine, input, fx);
    begin_incarnation(engine, fx);
}

static void on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct fastpaxos *f = engine;
    if (f->classic.my.now >= f->classic.election.tick_at)
        f->member.asked = false;
    multipaxos_on_time(engine, input, fx);
}

static void on_peer(void *engine, const struct input *input, struct effects *fx)
{
    struct fastpaxos *f = engine;
    const struct peer *peer = local_peer(&f->classic.my, input->from);
    if (input->lost_state)
        fastpaxos_peer_lost(f, peer);
    multipaxos_on_peer(engine, input, fx);
}

/* The coordinator's own values take classic rounds: one round trip too, and to a smaller quorum. */
static void on_propose(void *engine, const struct input *input, struct effects *fx)
{
    struct fastpaxos *f = engine;
    if (f->member.proposes)
        fastpaxos_propose(f, input->entry, fx);
    else
        multipaxos_on_propose(engine, input, fx);
}

static void dispatch(struct fastpaxos *f, const struct peer *peer,
                     const struct multipaxos_message *message, struct blob *entry,
                     struct effects *fx)
{
    bool leads = multipaxos_leads(&f->classic);
    bool of_coordinator = peer->node == f->ballot.node;
    if (ballot_compare(message->ballot, f->ballot) != 0 || !multipaxos_may_vote(&f->classic))
        return;
    if (!leads && f->ballot.node == f->classic.my.config.self)
        return; /* a coordinator votes only while it leads */
    if (message->kind == MESSAGE_ASK && leads)
        fastpaxos_on_ask(f, peer, message->id, fx);
    else if (message->kind == MESSAGE_ANY && of_coordinator)
        fastpaxos_on_any(f, message);
    else if (message->kind == MESSAGE_PROPOSE && leads)
        fastpaxos_coordinate(f, peer, message, entry, fx);
    else if (message->kind == MESSAGE_PROPOSE)
        fastpaxos_on_proposal(f, peer->node, message, entry, fx);
    else if (message->kind == MESSAGE_VOTE)
        fastpaxos_on_vote(f, peer, message);
    else if (message->kind == MESSAGE_CHOSEN && of_coordinator)
        fastpaxos_on_chosen(f, message);
    else
        f->classic.my.counters.dropped++;
}

static void on_message(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos_message message;
    struct peer *peer = multipaxos_receive(engine, input, &message, fx);
    if (peer == NULL)
        return;
    if (message.kind < MESSAGE_ASK)
        multipaxos_dispatch(engine, peer, &message, input->entry, fx);
    else
        dispatch(engine, peer, &message, input->entry, fx);
}

/* Resets the "any" permission and all vote counts when the promised ballot changes. */
static void follow_promise(struct fastpaxos *f)
{
    if (ballot_compare(f->ballot, f->classic.promised) == 0)
        return;
    f->ballot = f->classic.promised;
    f->member = (struct fastpaxos_member){0};
    f->coordinator = (struct fastpaxos_coordinator){0};
    memset(f->tallies, 0, f->classic.my.config.window_slots * sizeof(struct tally));
}

static void fastpaxos_settle(void *engine, struct effects *fx)
{
    struct fastpaxos *f = engine;
    struct multipaxos *p = &f->classic;
    if (multipaxos_leads(p))
        fastpaxos_pump_rounds(f, fx);
    else if (multipaxos_may_vote(p))
        fastpaxos_pump_learner(f);
    multipaxos_settle(p, fx);
    follow_promise(f);
    if (multipaxos_leads(p))
        fastpaxos_pump_mode(f, fx);
    fastpaxos_pump_member(f, fx);
}

static uint16_t fastpaxos_proposer(const void *engine)
{
    const struct fastpaxos *f = engine;
    return f->member.proposes ? f->classic.my.config.self : multipaxos_proposer(engine);
}

static uint32_t fastpaxos_capacity(const void *engine)
{
    const struct fastpaxos *f = engine;
    return f->member.proposes ? fastpaxos_space(f) : multipaxos_capacity(engine);
}

const struct engine_ops engine_fastpaxos = {
    .name = "fastpaxos",
    .id = 5,
    .size = fastpaxos_size,
    .init = fastpaxos_init,
    .release = multipaxos_release,
    .extends = &engine_multipaxos,
    .on = {[INPUT_RECORD] = on_record,
           [INPUT_START] = on_start,
           [INPUT_TIME] = on_time,
           [INPUT_MESSAGE] = on_message,
           [INPUT_PROPOSE] = on_propose,
           [INPUT_PEER] = on_peer,
           [INPUT_RECOVER] = on_recover},
    .settle = fastpaxos_settle,
    .wake = multipaxos_wake,
    .proposer = fastpaxos_proposer,
    .capacity = fastpaxos_capacity,
    .status = multipaxos_status,
    .undelivered = multipaxos_undelivered,
    .check = fastpaxos_check,
    .fingerprint = fastpaxos_fingerprint,
    .messages = &fastpaxos_messages,
    .records = &fastpaxos_records,
};
