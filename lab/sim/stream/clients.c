/*
 * The roles of the simulated stream clients (actor.h): the requests of each, and its checks of the
 * answers. The roles are operator, expirer, publisher, worker, reader, subscriber and historian.
 */
#include "machine/service.h"
#include "sim/stream/actor.h"

static bool chance(struct actor *a, uint32_t percent)
{
    return draw_percent(&a->all->prng, percent);
}

static uint32_t between(struct actor *a, uint32_t first, uint32_t last)
{
    return (uint32_t)draw_between(&a->all->prng, first, last);
}

static struct stream_command *begin(struct actor *a, enum command_kind kind)
{
    a->command = (struct command){
        .kind = kind,
        .payload = STREAM_PAYLOAD(.name = model_name(a->stream), .group = model_name(a->group))};
    return STREAM_COMMAND(&a->command);
}

/* Whether to use a command of CLUSTER_VERSION_JOBS. */
static bool chance_of_new(struct actor *a, uint32_t percent)
{
    return machine_era(replica_machine(a->replica))->cluster_version >= CLUSTER_VERSION_JOBS &&
           chance(a, percent);
}

static const struct compare *draw_guard(struct actor *a)
{
    a->guard = (struct compare){.range.key = workload_key(a->all->w, 1),
                                .result = COMPARE_GREATER,
                                .target = COMPARE_VERSION};
    return &a->guard;
}

/* May restrict a CUT, a REMOVE or a CHANGE to one kind of stream, which is sometimes the wrong one.
 */
static void perhaps_restrict(struct actor *a)
{
    enum command_kind kind = stream_base_kind(a->command.kind);
    if ((kind != COMMAND_STREAM_CUT && kind != COMMAND_STREAM_CHANGE) ||
        machine_era(replica_machine(a->replica))->cluster_version < CLUSTER_VERSION_STREAM_KINDS ||
        !chance(a, 50))
        return;
    bool for_queue = a->all->settings[a->stream].queue == chance(a, 70);
    STREAM_COMMAND(&a->command)->meant_for = for_queue ? STREAM_TYPE_QUEUE : STREAM_TYPE_TOPIC;
    a->command.kind =
        kind == COMMAND_STREAM_CUT ? COMMAND_STREAM_TYPED_REMOVE : COMMAND_STREAM_TYPED_CHANGE;
}

static void submit(struct actor *a)
{
    perhaps_restrict(a);
    replica_submit(a->replica, actor_request(a), &a->command);
}

/* Sets a->id to a random entry of its stream, as if it had learned the id elsewhere. */
static void pick_entry(struct actor *a)
{
    const struct stream_state *s = a->all->oracle->states[a->stream];
    a->id = s->count == 0 ? s->last : s->items[between(a, 0, (uint32_t)s->count - 1)].id;
}

/* Builds a put in a->put. The history records it as a write whose answer was lost. */
static void draw_put(struct actor *a)
{
    struct workload *w = a->all->w;
    a->put = (struct command){.kind = COMMAND_PUT, .put.key = workload_key(w, 0)};
    a->put.put.value = workload_value(w);
    struct ask ask = {.workload = w,
                      .kind = ASK_WRITE,
                      .client = w->options->clients + a->index,
                      .command = a->put};
    history_note(&ask);
    answer_lost(&ask);
}

/* --- The operator creates the streams, then interferes --------------------------------------- */

static void change_group(struct actor *a, enum group_verb verb)
{
    struct stream_group *change = &begin(a, COMMAND_STREAM_GROUP)->group_change;
    change->verb = verb;
    change->entries_read = -1;
    change->settings = a->all->groups[a->stream][a->group];
    change->consumer = model_name(between(a, 2, 3));
}

static void create_stream(struct actor *a)
{
    begin(a, COMMAND_STREAM_CHANGE)->change =
        (struct stream_change){.verb = STREAM_CREATE, .settings = a->all->settings[a->stream]};
}

static void operate(struct actor *a)
{
    struct stream_clients *c = a->all;
    a->stream = between(a, JOBS, TOPIC);
    a->group = 1;
    pick_entry(a);
    if (c->made < STREAMS) {
        a->stream = c->made;
        create_stream(a);
    } else if (c->made_ns == 0) {
        a->stream = JOBS;
        a->group = 0;
        change_group(a, GROUP_CREATE);
    } else if (c->oracle->states[a->stream]->groups != 3 && chance(a, 70)) {
        a->group = c->oracle->states[a->stream]->groups & 1;
        change_group(a, GROUP_CREATE);
    } else if (chance(a, 30)) {
        begin(a, COMMAND_STREAM_CUT)->cut = (struct stream_cut){.ids = &a->id, .ids_count = 1};
        fact_set(c->oracle->model, FACT(FACT_CUT, a->stream, a->id.ms, a->id.seq), 1);
    } else if (a->stream == TOPIC && chance_of_new(a, 30)) {
        struct stream_cut *cut = &begin(a, COMMAND_STREAM_REMOVE)->cut;
        *cut = (struct stream_cut){.trim = {.by = TRIM_LEAST_ID, .least = a->id},
                                   .guards = draw_guard(a)};
        cut->guards_count = chance(a, 70);
        cut->delayed = chance(a, 50);
    } else if (a->stream == TOPIC && chance(a, 30)) {
        begin(a, COMMAND_STREAM_CUT)->cut =
            (struct stream_cut){.trim = {.by = TRIM_LEAST_ID, .least = a->id}};
    } else if (chance(a, 30)) {
        a->group = between(a, 0, 1);
        change_group(a, GROUP_DROP_CONSUMER);
    } else {
        change_group(a, chance(a, 70) ? GROUP_REVIVE : GROUP_DESTROY);
    }
    submit(a);
}

static void operated(struct actor *a, struct machine *machine, const struct result *result)
{
    (void)machine;
    (void)result;
    if (a->all->made++ == STREAMS)
        a->all->made_ns = sim_now(a->all->w->sim);
}

const struct actor_role operator_role = {operate, operated};

/* --- The expirer sets, changes and clears expiries, and recreates the topic ------------------ */

#define DAY_MS UINT64_C(86400000)

/* Only the topic reaches its expiry. The other streams get one that is later than the end of any
 * run, so the oracles of jobs need no exception. */
static void draw_expire(struct actor *a)
{
    static const uint32_t conditions[] = {EXPIRE_IF_UNSET, EXPIRE_IF_SET, EXPIRE_IF_LATER,
                                          EXPIRE_IF_EARLIER, EXPIRE_IF_SET | EXPIRE_IF_EARLIER};
    struct stream_oracle *o = a->all->oracle;
    struct stream_expire *what = &begin(a, COMMAND_STREAM_EXPIRE)->expire;
    if (chance(a, 40))
        what->conditions = conditions[between(a, 0, COUNT_OF(conditions) - 1)];
    if (chance(a, 25))
        what->ms = STREAM_NEVER;
    else if (a->stream != TOPIC)
        what->ms = DAY_MS + between(a, 0, 2000);
    else
        what->ms = chance(a, 3) ? 0 : draw_logarithmic(&a->all->prng, 20, 3000);
    fact_set(o->model, FACT(FACT_TTL, a->stream, what->ms), sim_now(o->sim));
}

static void expire(struct actor *a)
{
    a->stream = chance(a, 60) ? TOPIC : between(a, 0, STREAMS - 1);
    if (!a->all->oracle->states[a->stream]->exists && chance(a, 80))
        create_stream(a);
    else
        draw_expire(a);
    submit(a);
}

const struct actor_role expirer_role = {expire, NULL};

/* --- Publishers ------------------------------------------------------------------------------ */

/* A publisher resends its request with the same date, like a member that was frozen. Few runs have
 * a pause beyond STREAM_LATE_MS, so some dates are moved back. */
static const struct stream_arrival *draw_arrival(struct actor *a)
{
    a->arrival = *stream_arrival(a->replica, &a->all->w->arena);
    if (chance(a, 20))
        a->arrival.applied_ms -= min_u64(a->arrival.applied_ms, between(a, 0, 2 * STREAM_LATE_MS));
    return &a->arrival;
}

static void draw_add(struct actor *a)
{
    struct stream_clients *c = a->all;
    a->stream = chance(a, 65) ? JOBS : TOPIC;
    a->unsure = chance(a, 70);
    struct stream_add *add = &begin(a, COMMAND_STREAM_ADD)->add;
    *add = (struct stream_add){
        .entries = a->entries, .producer = model_name(a->index), .guards = draw_guard(a)};
    add->no_create = c->expiry; /* the expirer recreates the topic, with its settings */
    add->entries_count = between(a, 1, ACTOR_BATCH);
    for (uint32_t i = 0; i < add->entries_count; i++) {
        a->entries[i].fields = job_fields(&c->w->arena, ++c->jobs);
        a->entries[i].repeat_id = a->unsure ? a->entries[i].fields.encoded : BYTES_EMPTY;
    }
    add->delay_ms = chance(a, 25) ? between(a, 1, 800) : 0;
    add->guards_count = chance(a, 10);
    if (chance_of_new(a, 50)) {
        a->command.kind = COMMAND_STREAM_PUBLISH;
        add->if_last = add->delay_ms == 0 && chance(a, 50);
        add->last = c->oracle->states[a->stream]->last;
        add->arrival = a->unsure ? draw_arrival(a) : NULL;
    }
    if (chance(a, 10))
        add->trim = (struct stream_trim){.by = TRIM_LENGTH, .length = between(a, 1, 5)};
}

/* A publisher that uses repeat ids resends the same request until it is answered. */
static void publish(struct actor *a)
{
    struct stream_clients *c = a->all;
    if (c->sent + ACTOR_BATCH > ITEMS_MAX)
        return;
    if (!a->unsure && chance(a, 30)) {
        a->stream = TOPIC;
        begin(a, COMMAND_STREAM_BROADCAST)->payload =
            job_fields(&c->w->arena, ++c->broadcasts).encoded;
    } else {
        if (!a->unsure)
            draw_add(a);
        c->sent += STREAM_COMMAND(&a->command)->add.entries_count;
    }
    submit(a);
}

static void published(struct actor *a, struct machine *machine, const struct result *result)
{
    (void)machine;
    a->unsure = a->unsure && chance(a, 25); /* the answer is lost in transit */
    for (uint32_t i = 0; a->stream == JOBS && i < STREAM_RESULT(result)->ids_count; i++)
        a->all->acknowledged[job_of(&a->entries[i].fields)] = true;
}

const struct actor_role publisher_role = {publish, published};

/* --- Workers --------------------------------------------------------------------------------- */

/* Makes the SETTLE a REPORT with errors, or a HAND_ON with one next job. */
static void extend_settle(struct actor *a, struct stream_settlement *items)
{
    struct stream_clients *c = a->all;
    struct stream_settle *what = &STREAM_COMMAND(&a->command)->settle;
    a->command.kind = COMMAND_STREAM_REPORT;
    for (struct stream_settlement *item = items; item < items + what->items_count; item++) {
        if ((item->outcome == OUTCOME_RETRY || item->outcome == OUTCOME_DEAD) && chance(a, 60))
            item->error = model_name(between(a, 0, 9));
    }
    if (what->items_count > 1 || c->w->stopped || c->sent >= ITEMS_MAX || chance(a, 50))
        return;
    c->sent++;
    a->entries[0] = (struct stream_new_entry){.fields = job_fields(&c->w->arena, ++c->jobs)};
    a->next =
        (struct stream_next){model_name(between(a, JOBS, TOPIC)),
                             {.entries = a->entries, .entries_count = 1, .no_create = c->expiry}};
    a->command.kind = COMMAND_STREAM_HAND_ON;
    what->next = &a->next;
    what->next_count = 1;
}

static void settle(struct actor *a)
{
    static const enum stream_outcome outcomes[] = {OUTCOME_DONE,   OUTCOME_DONE,   OUTCOME_DONE,
                                                   OUTCOME_DONE,   OUTCOME_RETRY,  OUTCOME_RETRY,
                                                   OUTCOME_RETURN, OUTCOME_EXTEND, OUTCOME_DEAD};
    bool last = a->all->w->stopped;
    uint32_t count = last ? a->holds : between(a, 1, a->holds);
    struct stream_settlement *items = a->items + a->holds - count;
    struct stream_settle *what = &begin(a, COMMAND_STREAM_SETTLE)->settle;
    *what = (struct stream_settle){.items = items, .items_count = count};
    for (struct stream_settlement *item = items; item < items + count; item++) {
        if (last || chance(a, 10))
            item->token = 0; /* as XACK */
        item->error = BYTES_EMPTY;
        item->outcome =
            outcomes[item->token == 0 ? 0 : between(a, 0, sizeof outcomes / sizeof *outcomes - 1)];
        item->ms = UINT64_C(100) * between(a, item->outcome == OUTCOME_EXTEND, 2);
        fact_set(a->all->oracle->model,
                 FACT(FACT_DONE, a->stream, a->group, item->id.ms, item->id.seq),
                 item->outcome == OUTCOME_DONE);
    }
    if (count == 1 && items->outcome == OUTCOME_DONE && items->token != 0 && a->stream == JOBS &&
        a->group == 0) {
        draw_put(a);
        a->txn = (struct txn){.success = &a->put, .success_count = 1};
        what->txn = &a->txn;
    }
    if (chance_of_new(a, 60))
        extend_settle(a, items);
    if (last || (items->outcome != OUTCOME_EXTEND && chance(a, 85))) /* or settle them again */
        a->holds -= count;
    submit(a);
}

static void take(struct actor *a, bool plain)
{
    struct stream_take *what = &begin(a, COMMAND_STREAM_TAKE)->take;
    *what = (struct stream_take){
        .sources = a->sources, .sources_count = 1, .takers = &a->taker, .takers_count = 1};
    a->sources[0] = (struct stream_source){.name = model_name(a->stream)};
    a->sources[1] = (struct stream_source){.name = model_name(JOBS + TOPIC - a->stream)};
    a->taker.consumer = model_name(a->index);
    a->taker.count = between(a, 1, ACTOR_BATCH);
    a->taker.total = between(a, 2, ACTOR_BATCH);
    if (!plain) {
        a->sources[0].history = chance(a, 15);
        what->sources_count += !a->sources[0].history && chance(a, 30);
        what->first_only = chance(a, 50);
        what->claim = chance(a, 50);
        what->idle_ms = 100;
    }
    uint64_t wait_ms =
        a->all->w->stopped ? STREAM_NEVER : UINT64_C(200) * between(a, 0, plain ? 4 : 1);
    a->all->oracle->takes++;
    stream_take(a->replica, actor_request(a), &a->command, wait_ms);
}

static void work(struct actor *a)
{
    bool last = a->all->w->stopped;
    if (a->holds > 0 && (last || chance(a, 85))) {
        settle(a);
        return;
    }
    bool plain = last || chance(a, 40);
    a->holds = 0; /* if it held any, this simulates a crash and restart */
    a->stream = plain ? JOBS : between(a, JOBS, TOPIC);
    a->group = !plain && chance(a, 70);
    if (plain || chance(a, 85)) {
        take(a, plain);
        return;
    }
    pick_entry(a);
    begin(a, COMMAND_STREAM_CLAIM)->claim = (struct stream_claim){.consumer = model_name(a->index),
                                                                  .idle_ms = between(a, 1, 100),
                                                                  .ids = &a->id,
                                                                  .ids_count = 1};
    submit(a);
}

static void worked(struct actor *a, struct machine *machine, const struct result *result)
{
    struct stream_oracle *o = a->all->oracle;
    if (a->command.kind == COMMAND_STREAM_HAND_ON && result->refusal == REFUSAL_NONE &&
        bytes_equal(a->next.name, model_name(JOBS)))
        a->all->acknowledged[job_of(&a->entries[0].fields)] = true;
    if (stream_base_kind(a->command.kind) == COMMAND_STREAM_SETTLE)
        stream_oracle_settled(o, machine, &STREAM_COMMAND(&a->command)->settle, result);
    for (uint32_t i = 0; i < STREAM_RESULT(result)->deliveries_count; i++) {
        const struct stream_delivery *d = &STREAM_RESULT(result)->deliveries[i];
        uint32_t stream = d->source == 0 ? a->stream : JOBS + TOPIC - a->stream;
        stream_oracle_delivered(o, machine_slot(machine) + 1, stream, a->group,
                                model_name(a->index).data[0], d);
        a->all->w->counts.stream_deliveries++;
        if (d->source == 0 && a->holds < ACTOR_BATCH)
            a->items[a->holds++] = (struct stream_settlement){.id = d->entry.id, .token = d->token};
    }
}

const struct actor_role worker_role = {work, worked};

/* --- Readers and subscribers ----------------------------------------------------------------- */

static void follow(struct actor *a)
{
    a->behind = 0;
    a->sources[0] = (struct stream_source){.name = model_name(TOPIC), .after = a->id};
    stream_await_entries(a->replica, actor_request(a), a->sources, 1, 1000, NULL);
}

static void followed(struct actor *a, struct machine *machine, const struct result *result)
{
    const struct keyspace *keys = machine_keyspace(machine, KEYSPACE_STREAMS);
    struct stream_oracle *o = a->all->oracle;
    struct stream_info stream;
    struct stream_entry entry;
    struct stream_reader reader = {.name = model_name(TOPIC), .after = a->id};
    (void)result;
    /* A topic that expires may use its ids again, which a reader without a token cannot see. */
    demand(o,
           a->all->expiry || !stream_oracle_missed(o, machine_slot(machine), a->id) ||
               reader_resume(machine, &reader, NULL) != GAP_NONE,
           "order", "a reader at member %u is not told of a removed entry", a->member + 1);
    for (uint32_t i = 0; i < ACTOR_BATCH && streams_find(keys, model_name(TOPIC), &stream); i++) {
        const struct published *next = stream_oracle_next(o, machine_slot(machine), a->id);
        bool found = streams_entry_after(keys, &stream, a->id, &entry);
        demand(o,
               next == NULL ? !found
                            : found && stream_id_compare(entry.id, next->id) == 0 &&
                                  content_of(&entry.fields, 0).hash == next->hash,
               "order", "a reader at member %u gets another entry than the next", a->member + 1);
        if (!found)
            return;
        a->id = entry.id;
    }
}

const struct actor_role reader_role = {follow, followed};

static void on_message(struct subscription *subscription, struct bytes channel,
                       struct bytes payload)
{
    struct actor *a = container_of(subscription, struct actor, subscription);
    struct stream_oracle *o = a->all->oracle;
    uint64_t number = fact_get(o->model, FACT(FACT_BROADCAST, hash_bytes(0, payload)));
    (void)channel;
    demand(o, number > a->heard, "order",
           "a subscriber at member %u hears broadcast %" PRIu64 " after %" PRIu64, a->member + 1,
           number, a->heard);
    demand(o, !a->unbroken || number == a->heard + 1, "order",
           "a subscriber at member %u misses broadcast %" PRIu64 ", and is not told", a->member + 1,
           a->heard + 1);
    a->heard = number;
    a->unbroken = true;
}

static void on_gap(struct subscription *subscription)
{
    container_of(subscription, struct actor, subscription)->unbroken = false;
}

/* A subscriber listens during its pause, and then moves to another member at once. */
static void subscribe(struct actor *a)
{
    a->subscription = (struct subscription){
        .channel = model_name(TOPIC), .on_message = on_message, .on_gap = on_gap};
    a->unbroken = false;
    a->subscribed = true;
    actor_request(a);
    stream_subscribe(a->replica, &a->subscription);
}

const struct actor_role subscriber_role = {subscribe, NULL};

/* --- The historian: a write, commit wait, and a read as of now ------------------------------- */

enum {
    STEP_WRITE,
    STEP_WAIT,
    STEP_AS_OF,
    STEPS
};

static void investigate(struct actor *a)
{
    struct stream_oracle *o = a->all->oracle;
    uint64_t error = a->all->w->options->wall_error_ms;
    struct timestamp timestamp;
    /* Members may disagree on commit timestamps from before the cluster version was raised. */
    if (error == 0 || sim_wall_ms(sim_now(o->sim)) <= sim_wall_ms(a->all->made_ns) + 2 * error)
        return;
    if (a->step == STEP_WRITE) {
        draw_put(a);
        replica_submit(a->replica, actor_request(a), &a->put);
    } else if (a->step == STEP_WAIT &&
               timestamp_of(replica_machine(a->replica), a->revision, &timestamp)) {
        demand(o,
               timestamp.ms + timestamp.uncertainty_ms >= sim_wall_ms(a->written_ns[0]) &&
                   timestamp.ms - timestamp.uncertainty_ms <= sim_wall_ms(a->written_ns[1]),
               "moment", "revision %" PRId64 " was not made within the uncertainty of its moment",
               a->revision);
        a->ms = timestamp.ms;
        demand(o, replica_commit_wait(a->replica, actor_request(a), a->ms), "moment",
               "commit wait is refused");
    } else {
        a->step = STEP_AS_OF;
        a->ms = sim_wall_ms(sim_now(o->sim));
        demand(o, replica_close_timestamp(a->replica, actor_request(a), a->ms), "moment",
               "the present is refused");
    }
}

static void investigated(struct actor *a, struct machine *machine, const struct result *result)
{
    struct stream_clients *c = a->all;
    uint64_t now = sim_now(c->w->sim);
    struct as_of answer = {.ms = a->ms};
    if (a->step == STEP_WRITE) {
        a->revision = result->revision;
        a->written_ns[0] = a->asked_ns;
        a->written_ns[1] = now;
    } else if (a->step == STEP_WAIT) {
        demand(c->oracle, sim_wall_ms(now) - c->w->options->wall_error_ms > a->ms, "moment",
               "after commit wait a clock may not have passed revision %" PRId64, a->revision);
    } else if (a->ms < timestamps_closed(machine) && c->answers_count < ITEMS_MAX &&
               timestamp_as_of(machine, a->ms, &answer.revision)) {
        c->answers[c->answers_count++] = answer;
    }
    a->step = (a->step + 1) % STEPS;
}

const struct actor_role historian_role = {investigate, investigated};
