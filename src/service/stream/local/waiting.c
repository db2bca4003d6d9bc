/* Waiting for streams (streams.h).
 *
 * Consumers that ask for the same (streams, group, options, user) stand in one line. While the
 * local state has something for it, the line has one TAKE under way for those whose turn it is. If
 * it has nothing, newcomers pass a read round and then block. A reader is a line of its own. A
 * change of a stream costs a look for each of its lines, however many stand in them.
 *
 * Invariants: nobody hears "nothing" before a TAKE or a read round, begun after he came, has found
 * nothing. A line has at most one TAKE under way that can deliver. Lines and watches are freed only
 * by the turn, so a callback may cancel or submit whatever it likes. */
#include "service/stream/local/waiting.h"

#include "service/local/part.h"

#define PAUSE_MS_MAX 1024u

/* Refreshes of a consumer's last-seen time (see waiter_refresh). */
#define REFRESH_AGE_MS 1000u               /* a time that is more recent is left alone */
#define REFRESH_COST_NS (10 * MILLISECOND) /* 100 per second and member */
#define REFRESH_BURST_NS SECOND            /* debt up to which the required age does not rise */
#define REFRESH_DOUBLINGS 10u              /* of that age, over as much debt again */
#define REFRESH_WAIT_MS 250u               /* the longest that one delays an empty reply */
#define REFRESH_PAUSE_MS 1000u             /* after one that failed or took longer */

struct waiting {
    struct replica *replica;
    struct id_tree watches; /* by the hash of a name */
    struct list touched;    /* watches whose stream has changed, or that nobody needs any more */
    struct list lines;      /* all of them, */
    struct list restless;   /* and those to be looked at in the next turn */
    struct heap returns;    /* lines, by when a hold is over */
    struct heap deadlines;  /* blocked waiters */
    struct list patterns;   /* subscriptions */

    uint64_t refresh_paid_ns;    /* when the rate limit has paid for all refreshes sent so far */
    uint64_t refresh_resumes_ns; /* none is sent before this time */
};

static struct waiting *waiting_of(const struct replica *r)
{
    return local_state(r, SERVICE_STREAM);
}

/* Names with the same hash share one: that costs a look, no more. */
struct name_watch {
    struct id_node node;
    struct list touched;
    struct list interests;
    struct list subscriptions;
};

struct interest {
    struct list link;
    struct name_watch *watch;
    struct line *line;
};

struct line {
    struct list link;
    struct list restless;
    struct heap_item returns;
    struct replica *replica;
    size_t size;            /* of this allocation, which ends with what the fields below point to */
    struct bytes signature; /* the encoded command; empty for a reader */
    struct command command; /* a TAKE without takers */
    struct principal who;
    struct list newcomers;
    struct list confirming; /* behind `read` */
    struct list blocked;
    struct list taking; /* the takers of `take`, in order */
    struct request read;
    struct request take;
    uint64_t stood_ms; /* the log's clock at the last TAKE */
    uint64_t pause_ms; /* doubles with each that finds nothing, and that clock where it was */
    uint64_t rest_ns;  /* until then the clock is not taken to run */
    struct interest interests[]; /* in each stream, and last in the signature */
};

struct waiter {
    struct list link;
    struct heap_item deadline;
    struct line *line;
    struct request *request; /* NULL: cancelled while its TAKE is under way */
    uint64_t until_ns;
    struct request refresh;
    uint64_t
        refresh_until_ns; /* an empty reply waits for `refresh` until then; 0: none in flight */
    bool confirmed;
    bool taking;
    struct stream_taker taker;
    uint8_t consumer[];
};

static const struct keyspace *keys_of(const struct replica *r)
{
    return machine_keyspace(replica_machine(r), KEYSPACE_STREAMS);
}

/* Enough to judge names. */
static struct authority authority_of(const struct replica *r)
{
    return (struct authority){.users = machine_users(replica_machine(r))};
}

static uint64_t after_ms(const struct replica *r, uint64_t ms)
{
    return ms <= STREAM_MS_MAX ? replica_now(r) + ms * MILLISECOND : TIME_NEVER;
}

static void *waiting_open(struct replica *r, const struct local_config *config)
{
    struct waiting *w = mem_zero(replica_mem(r), sizeof *w);
    (void)config;
    w->replica = r;
    list_init(&w->touched);
    list_init(&w->lines);
    list_init(&w->restless);
    list_init(&w->patterns);
    heap_init(&w->returns, replica_mem(r));
    heap_init(&w->deadlines, replica_mem(r));
    return w;
}

/* --- Watches --------------------------------------------------------------------------------- */

static struct name_watch *watch_find(struct replica *r, struct bytes name)
{
    struct id_node *node = id_tree_find(&waiting_of(r)->watches, (int64_t)hash_bytes(0, name));
    return node != NULL ? container_of(node, struct name_watch, node) : NULL;
}

static struct name_watch *name_watch_open(struct replica *r, struct bytes name)
{
    struct name_watch *watch = watch_find(r, name);
    if (watch != NULL)
        return watch;
    watch = mem_zero(replica_mem(r), sizeof *watch);
    watch->node.id = (int64_t)hash_bytes(0, name);
    list_init(&watch->touched);
    list_init(&watch->interests);
    list_init(&watch->subscriptions);
    id_tree_add(&waiting_of(r)->watches, &watch->node);
    return watch;
}

static bool watch_unused(const struct name_watch *watch)
{
    return list_empty(&watch->interests) && list_empty(&watch->subscriptions);
}

static void watch_touch(struct replica *r, struct name_watch *watch)
{
    if (watch != NULL && list_empty(&watch->touched))
        list_push(&waiting_of(r)->touched, &watch->touched);
}

static void watch_leave(struct replica *r, struct name_watch *watch, struct list *link)
{
    list_remove(link);
    if (watch != NULL && watch_unused(watch))
        watch_touch(r, watch);
}

static void line_stir(struct line *line)
{
    if (list_empty(&line->restless))
        list_push(&waiting_of(line->replica)->restless, &line->restless);
}

static void watches_serve(struct replica *r)
{
    list_each (at, &waiting_of(r)->touched) {
        struct name_watch *watch = container_of(at, struct name_watch, touched);
        list_remove(at);
        list_each (interest, &watch->interests)
            line_stir(container_of(interest, struct interest, link)->line);
        if (watch_unused(watch)) {
            id_tree_remove(&waiting_of(r)->watches, &watch->node);
            mem_free(replica_mem(r), watch, sizeof *watch);
        }
    }
}

static void on_notice(void *state, enum replica_notice notice)
{
    struct waiting *w = state;
    if (notice != NOTICE_AFTER_SNAPSHOT)
        return;
    list_each (at, &w->lines)
        line_stir(container_of(at, struct line, link));
}

/* --- Waiters --------------------------------------------------------------------------------- */

static struct waiter *first_of(const struct list *waiters)
{
    return list_first(waiters, struct waiter, link);
}

static void waiter_unlink(struct waiter *waiter)
{
    list_remove(&waiter->link);
    heap_remove(&waiting_of(waiter->line->replica)->deadlines, &waiter->deadline);
}

static void refreshes_pause(struct replica *r)
{
    waiting_of(r)->refresh_resumes_ns = after_ms(r, REFRESH_PAUSE_MS);
}

static void waiter_end(struct waiter *waiter, enum status status, const struct result *result)
{
    struct replica *r = waiter->line->replica;
    struct request *request = waiter->request;
    if (waiter->refresh_until_ns != 0 && replica_now(r) >= waiter->refresh_until_ns)
        refreshes_pause(r);
    replica_cancel(&waiter->refresh);
    waiter_unlink(waiter);
    line_stir(waiter->line);
    mem_free(replica_mem(r), waiter, sizeof *waiter + waiter->taker.consumer.size);
    if (request == NULL)
        return;
    request->waiter = NULL;
    request->on_cancel = NULL;
    request_finish(request, status, result);
}

static void waiters_end(struct list *waiters, enum status status, const struct result *result)
{
    while (!list_empty(waiters))
        waiter_end(first_of(waiters), status, result);
}

static void waiter_cancel(struct request *request)
{
    struct waiter *waiter = request->waiter;
    request->waiter = NULL;
    request->on_cancel = NULL;
    waiter->request = NULL;
    if (!waiter->taking)
        waiter_end(waiter, STATUS_OK, NULL);
}

/* Has no effect unless the waiter is blocked. */
static void waiter_set_deadline(struct waiter *waiter)
{
    if (waiter->confirmed && !waiter->taking)
        heap_set(&waiting_of(waiter->line->replica)->deadlines, &waiter->deadline,
                 max_u64(waiter->until_ns, waiter->refresh_until_ns), 0);
}

static void on_refreshed(struct request *request, enum status status, const struct result *result)
{
    struct waiter *waiter = container_of(request, struct waiter, refresh);
    (void)result;
    if (status != STATUS_OK)
        refreshes_pause(waiter->line->replica);
    waiter->refresh_until_ns = 0;
    waiter_set_deadline(waiter);
}

static void waiter_block(struct waiter *waiter, struct list *blocked)
{
    list_move(blocked, &waiter->link);
    waiter->confirmed = true;
    waiter_set_deadline(waiter);
}

static void put_in_front(struct list *list, struct list *front)
{
    list_splice(front, list);
    list_splice(list, front);
}

static void waiter_add(struct line *line, struct request *request, const struct stream_taker *taker,
                       uint64_t wait_ms)
{
    struct waiter *waiter =
        mem_zero(replica_mem(line->replica), sizeof *waiter + taker->consumer.size);
    ensure(request->waiter == NULL && list_empty(&request->link));
    heap_item_init(&waiter->deadline);
    request_init(&waiter->refresh, on_refreshed);
    waiter->line = line;
    waiter->request = request;
    waiter->until_ns = after_ms(line->replica, wait_ms);
    waiter->taker = *taker;
    waiter->taker.consumer = bytes_copy(waiter->consumer, taker->consumer);
    request->waiter = waiter;
    request->on_cancel = waiter_cancel;
    list_push(&line->newcomers, &waiter->link);
    line_stir(line);
}

/* --- Last-seen times ------------------------------------------------------------------------- */

/* How old a last-seen time must be for a refresh now; STREAM_NEVER: none is sent. The age rises
 * with the member's debt, so the budget goes to the consumers that have waited longest, however
 * often the others poll. */
static uint64_t refresh_age_ms(const struct replica *r)
{
    const struct waiting *w = waiting_of(r);
    uint64_t now = replica_now(r);
    uint64_t excess = w->refresh_paid_ns - min_u64(w->refresh_paid_ns, now + REFRESH_BURST_NS);
    if (excess >= REFRESH_BURST_NS || now < w->refresh_resumes_ns || replica_crowded(r) ||
        !replica_writable(r))
        return STREAM_NEVER;
    return (uint64_t)REFRESH_AGE_MS << (excess * REFRESH_DOUBLINGS / REFRESH_BURST_NS);
}

/* The greatest age of the consumer's last-seen time in any of its streams. */
static uint64_t waiter_unseen_ms(const struct waiter *waiter)
{
    const struct replica *r = waiter->line->replica;
    const struct stream_command *command = STREAM_COMMAND(&waiter->line->command);
    uint64_t now_ms = replica_log_time(r);
    uint64_t seen_ms = now_ms;
    for (uint32_t i = 0; i < command->take.sources_count; i++) {
        struct stream_info stream;
        struct group_info group;
        struct consumer_info consumer;
        if (streams_find(keys_of(r), command->take.sources[i].name, &stream) &&
            streams_group(keys_of(r), &stream, command->group, &group) &&
            streams_consumer(keys_of(r), &group, waiter->taker.consumer, &consumer))
            seen_ms = min_u64(seen_ms, consumer.seen_ms);
    }
    return now_ms - seen_ms;
}

/* Records an empty poll in the log, so that other members do not report the consumer as idle. Best
 * effort: the TAKE reads the consumer's history after the greatest ID and so never delivers. Its
 * outcome does not matter to the poll, whose answer comes from the read round. */
static void waiter_refresh(struct waiter *waiter)
{
    struct replica *r = waiter->line->replica;
    uint64_t age_ms = refresh_age_ms(r);
    if (age_ms == STREAM_NEVER || waiter->refresh_until_ns != 0 ||
        waiter_unseen_ms(waiter) < age_ms)
        return;
    struct stream_source sources[STREAM_SOURCES_MAX];
    const struct stream_taker taker = {.consumer = waiter->taker.consumer};
    struct command command = waiter->line->command;
    const struct stream_take *poll = &STREAM_COMMAND(&waiter->line->command)->take;
    for (uint32_t i = 0; i < poll->sources_count; i++)
        sources[i] = (struct stream_source){poll->sources[i].name, true, STREAM_ID_MAX};
    STREAM_COMMAND(&command)->take = (struct stream_take){.sources = sources,
                                                          .sources_count = poll->sources_count,
                                                          .takers = &taker,
                                                          .takers_count = 1};
    waiting_of(r)->refresh_paid_ns =
        max_u64(waiting_of(r)->refresh_paid_ns, replica_now(r)) + REFRESH_COST_NS;
    waiter->refresh_until_ns = after_ms(r, REFRESH_WAIT_MS);
    replica_submit(r, &waiter->refresh, &command);
}

/* --- Lines of consumers ---------------------------------------------------------------------- */

/* What the local state has for a line. */
struct outlook {
    struct result result; /* without deliveries */
    uint64_t ready;
    uint64_t due_ms;
    bool creates; /* a TAKE would create the group, or the consumer of one of the waiters */
};

static struct result result_of(const struct replica *r, enum refusal refusal)
{
    return (struct result){.kind = COMMAND_STREAM_TAKE,
                           .refusal = refusal,
                           .revision = store_revision(machine_store(replica_machine(r)))};
}

/* The log's clock stands while a new leader has not applied its own first stamp, and with direct
 * acknowledgements others go on without it. A hold that seems over by then is asked for in vain. */
static void line_pace(struct line *line, bool in_vain)
{
    uint64_t clock_ms = machine_clock(replica_machine(line->replica))->now;
    if (!in_vain || clock_ms != line->stood_ms)
        line->pause_ms = 0;
    else if (line->pause_ms < PAUSE_MS_MAX)
        line->pause_ms = line->pause_ms == 0 ? 1 : 2 * line->pause_ms;
    line->stood_ms = clock_ms;
    line->rest_ns = after_ms(line->replica, line->pause_ms);
}

static bool line_rests(const struct line *line)
{
    return replica_now(line->replica) < line->rest_ns;
}

static struct outlook line_look(const struct line *line, struct list *waiters)
{
    const struct replica *r = line->replica;
    const struct stream_command *command = STREAM_COMMAND(&line->command);
    const struct authority authority = authority_of(r);
    uint64_t now_ms =
        line_rests(line) ? machine_clock(replica_machine(r))->now : replica_log_time(r);
    struct outlook o = {.result = result_of(r, authorize_command(&authority, &line->command)),
                        .due_ms = STREAM_NEVER};
    for (uint32_t i = 0; i < command->take.sources_count && o.result.refusal == REFUSAL_NONE; i++) {
        struct stream_info stream;
        struct group_info group;
        struct consumer_info consumer;
        STREAM_RESULT(&o.result)->source = i;
        if (!streams_find(keys_of(r), command->take.sources[i].name, &stream)) {
            o.result.refusal = REFUSAL_NO_STREAM;
        } else if (!streams_group(keys_of(r), &stream, command->group, &group)) {
            o.creates = command->take.make_group && list_empty(&line->blocked);
            o.result.refusal = o.creates ? REFUSAL_NONE : REFUSAL_NO_GROUP;
        } else {
            o.ready +=
                streams_takeable(keys_of(r), &stream, &group, &command->take, now_ms, &o.due_ms);
            for (struct list *at = waiters->next; at != waiters && o.ready == 0 && !o.creates;
                 at = at->next)
                o.creates = !streams_consumer(keys_of(r), &group,
                                              container_of(at, struct waiter, link)->taker.consumer,
                                              &consumer);
        }
    }
    return o;
}

/* What can reach nobody any more. If this fails, it returns when its hold is over. */
static void give_back(const struct line *line, const struct stream_result *taken)
{
    const struct stream_command *take = STREAM_COMMAND(&line->command);
    for (uint32_t i = 0; i < taken->deliveries_count; i++) {
        const struct stream_delivery *delivery = &taken->deliveries[i];
        const struct stream_settlement item = {delivery->entry.id, delivery->token, OUTCOME_RETURN,
                                               0};
        const struct command command = {
            .kind = COMMAND_STREAM_SETTLE,
            .who = line->command.who,
            .payload =
                STREAM_PAYLOAD(.name = take->take.sources[delivery->source].name,
                               .group = take->group, .settle = {.items = &item, .items_count = 1})};
        struct request request;
        request_init(&request, request_ignore);
        if (delivery->due_ms != STREAM_NEVER)
            replica_submit(line->replica, &request, &command);
        replica_cancel(&request);
    }
}

static void on_taken(struct request *request, enum status status, const struct result *result)
{
    struct line *line = container_of(request, struct line, take);
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE) {
        waiters_end(&line->taking, status, result);
        return;
    }
    const struct stream_result *all = STREAM_RESULT(result);
    struct list blocked; /* who got nothing keeps his place */
    struct list newcomers;
    line_pace(line, all->deliveries_count == 0 && !all->more);
    list_init(&blocked);
    list_init(&newcomers);
    for (uint32_t taker = 0, at = 0; !list_empty(&line->taking); taker++) {
        struct waiter *waiter = first_of(&line->taking);
        struct result own = result_of(line->replica, REFUSAL_NONE);
        for (; at < all->deliveries_count && all->deliveries[at].taker == taker; at++) {
            if (STREAM_RESULT(&own)->deliveries_count++ == 0)
                STREAM_RESULT(&own)->deliveries = &all->deliveries[at];
        }
        waiter->taking = false;
        if (waiter->request == NULL)
            give_back(line, STREAM_RESULT(&own));
        if (waiter->request == NULL || STREAM_RESULT(&own)->deliveries_count > 0) {
            waiter_end(waiter, STATUS_OK, &own);
        } else if (waiter->confirmed || !all->more) {
            waiter_block(waiter, waiter->confirmed ? &blocked : &line->blocked);
        } else {
            list_move(&newcomers, &waiter->link);
        }
    }
    put_in_front(&line->blocked, &blocked);
    put_in_front(&line->newcomers, &newcomers);
    line_stir(line);
}

/* For as many of the blocked as there are entries, and for the newcomers. */
static void line_take(struct line *line, uint64_t ready)
{
    struct stream_taker takers[STREAM_SOURCES_MAX];
    struct command command = line->command;
    struct stream_take *take = &STREAM_COMMAND(&command)->take;
    while (take->takers_count < STREAM_SOURCES_MAX / take->sources_count) {
        bool blocked = take->takers_count < ready && !list_empty(&line->blocked);
        struct waiter *waiter = first_of(blocked ? &line->blocked : &line->newcomers);
        if (waiter == NULL)
            break;
        waiter_unlink(waiter);
        list_push(&line->taking, &waiter->link);
        waiter->taking = true;
        takers[take->takers_count++] = waiter->taker;
    }
    take->takers = takers;
    if (take->takers_count > 0)
        replica_submit(line->replica, &line->take, &command);
}

static void on_confirmed(struct request *request, enum status status, const struct result *result)
{
    struct line *line = container_of(request, struct line, read);
    line_stir(line);
    if (status != STATUS_OK) {
        waiters_end(&line->confirming, status, result);
        return;
    }
    struct outlook o = line_look(line, &line->confirming);
    bool holds = replica_read_holds(line->replica, request);
    if (holds && o.result.refusal != REFUSAL_NONE)
        waiters_end(&line->confirming, STATUS_OK, &o.result);
    else if (!holds || o.ready > 0 || o.creates)
        put_in_front(&line->newcomers, &line->confirming);
    while (!list_empty(&line->confirming))
        waiter_block(first_of(&line->confirming), &line->blocked);
}

static void consumers_serve(struct line *line)
{
    struct replica *r = line->replica;
    if (!list_empty(&line->taking))
        return;
    uint64_t now_ms = replica_log_time(r);
    bool rests = line_rests(line);
    struct outlook o = line_look(line, &line->newcomers);
    if (o.result.refusal != REFUSAL_NONE) {
        waiters_end(&line->blocked, STATUS_OK, &o.result);
    } else if (o.ready > 0 || o.creates) {
        line_take(line, o.ready);
        return;
    } else {
        uint64_t again_ns = rests ? line->rest_ns : after_ms(r, o.due_ms - now_ms);
        heap_set(&waiting_of(r)->returns, &line->returns, again_ns, 0);
    }
    if (list_empty(&line->confirming) && !list_empty(&line->newcomers)) {
        list_each (at, &line->newcomers) {
            if (o.result.refusal == REFUSAL_NONE)
                waiter_refresh(container_of(at, struct waiter, link));
        }
        replica_cancel(&line->read); /* a round from before they came says nothing */
        list_splice(&line->confirming, &line->newcomers);
        replica_read(r, &line->read);
    }
}

static void reader_serve(struct line *line)
{
    const struct keyspace *keys = keys_of(line->replica);
    const struct stream_take *take = &STREAM_COMMAND(&line->command)->take;
    if (!list_empty(&line->newcomers))
        waiter_block(first_of(&line->newcomers), &line->blocked);
    for (uint32_t i = 0; i < take->sources_count; i++) {
        struct stream_info stream;
        struct stream_entry entry;
        if (streams_find(keys, take->sources[i].name, &stream) &&
            streams_entry_after(keys, &stream, take->sources[i].after, &entry))
            waiters_end(&line->blocked, STATUS_OK, NULL);
    }
}

/* --- The life of a line ---------------------------------------------------------------------- */

static struct line *line_new(struct replica *r, const struct command *command,
                             struct bytes signature)
{
    const struct stream_take *take = &STREAM_COMMAND(command)->take;
    size_t count = take->sources_count;
    size_t names = 2 * signature.size; /* it contains the group's and the user's */
    for (size_t i = 0; i < count; i++)
        names += take->sources[i].name.size;
    size_t size = sizeof(struct line) + (count + 1) * sizeof(struct interest) +
                  count * sizeof *take->sources + names;
    struct line *line = mem_zero(replica_mem(r), size);
    struct stream_source *sources = (struct stream_source *)(line->interests + count + 1);
    struct writer room = writer_of(sources + count, names);
    line->replica = r;
    line->size = size;
    line->signature = write_copy(&room, signature);
    line->command = *command;
    STREAM_COMMAND(&line->command)->group = write_copy(&room, STREAM_COMMAND(command)->group);
    STREAM_COMMAND(&line->command)->take.sources = sources;
    if (command->who != NULL) {
        line->who =
            (struct principal){write_copy(&room, command->who->name), command->who->revision};
        line->command.who = &line->who;
    }
    for (size_t i = 0; i < count; i++) {
        sources[i] = take->sources[i];
        sources[i].name = write_copy(&room, sources[i].name);
    }
    for (size_t i = 0; i <= count; i++) {
        struct interest *interest = &line->interests[i];
        interest->line = line;
        interest->watch = name_watch_open(r, i < count ? sources[i].name : signature);
        list_push(&interest->watch->interests, &interest->link);
    }
    list_push(&waiting_of(r)->lines, &line->link);
    list_init(&line->restless);
    list_init(&line->newcomers);
    list_init(&line->confirming);
    list_init(&line->blocked);
    list_init(&line->taking);
    heap_item_init(&line->returns);
    request_init(&line->read, on_confirmed);
    request_init(&line->take, on_taken);
    return line;
}

static bool line_empty(const struct line *line)
{
    return list_empty(&line->newcomers) && list_empty(&line->confirming) &&
           list_empty(&line->blocked) && list_empty(&line->taking);
}

static void line_free(struct line *line)
{
    struct replica *r = line->replica;
    ensure(line_empty(line));
    for (size_t i = 0; i <= STREAM_COMMAND(&line->command)->take.sources_count; i++)
        watch_leave(r, line->interests[i].watch, &line->interests[i].link);
    heap_remove(&waiting_of(r)->returns, &line->returns);
    replica_cancel(&line->read);
    list_remove(&line->link);
    list_remove(&line->restless);
    mem_free(replica_mem(r), line, line->size);
}

static struct line *line_open(struct replica *r, const struct command *command)
{
    struct buffer signature;
    struct line *line = NULL;
    buffer_init(&signature, replica_mem(r), SIZE_MAX / 2);
    command_encode(&signature, command);
    struct name_watch *watch = name_watch_open(r, buffer_bytes(&signature));
    list_each (at, &watch->interests) {
        struct line *other = container_of(at, struct interest, link)->line;
        if (bytes_equal(other->signature, buffer_bytes(&signature)))
            line = other;
    }
    if (line == NULL)
        line = line_new(r, command, buffer_bytes(&signature));
    buffer_release(&signature);
    return line;
}

void stream_take(struct replica *r, struct request *request, const struct command *command,
                 uint64_t wait_ms)
{
    const struct stream_take *take = &STREAM_COMMAND(command)->take;
    ensure(command->kind == COMMAND_STREAM_TAKE && take->takers_count == 1);
    bool may_wait = command_check(command, 0) == REFUSAL_NONE;
    for (uint32_t i = 0; i < take->sources_count; i++)
        may_wait &= !take->sources[i].history;
    if (!may_wait) {
        replica_submit(r, request, command);
    } else if (request_admit(r, request, REQUEST_NONE)) {
        struct command shared = *command;
        shared.who = request->who != NULL ? request->who : command->who;
        STREAM_COMMAND(&shared)->name = BYTES_EMPTY;
        STREAM_COMMAND(&shared)->take.takers_count = 0;
        waiter_add(line_open(r, &shared), request, take->takers, wait_ms);
    }
}

void stream_await_entries(struct replica *r, struct request *request,
                          const struct stream_source *sources, uint32_t count, uint64_t wait_ms)
{
    const struct command command = {
        .payload = STREAM_PAYLOAD(.take = {.sources = sources, .sources_count = count})};
    if (request_admit(r, request, REQUEST_NONE))
        waiter_add(line_new(r, &command, BYTES_EMPTY), request, &(struct stream_taker){0}, wait_ms);
}

void stream_end_wait(struct request *request)
{
    struct waiter *waiter = request->waiter;
    if (waiter == NULL)
        return;
    waiter->until_ns = replica_now(waiter->line->replica);
    waiter_set_deadline(waiter);
}

/* --- The turn -------------------------------------------------------------------------------- */

static void waiting_tick(void *state, uint64_t now)
{
    struct waiting *w = state;
    struct replica *r = w->replica;
    struct heap_item *item;
    bool cut_off =
        now >= replica_cut_off_at(r, replica_request_timeout(r)); /* others may do better */
    while ((item = heap_top(&w->deadlines)) != NULL) {
        struct waiter *waiter = container_of(item, struct waiter, deadline);
        enum status status = cut_off ? STATUS_NO_LEADER : replica_serving(r);
        if (status == STATUS_OK && item->key > now)
            break;
        const struct result nothing = result_of(r, REFUSAL_NONE);
        waiter_end(waiter, status,
                   status == STATUS_OK && waiter->line->signature.size > 0 ? &nothing : NULL);
    }
    while ((item = heap_top(&w->returns)) != NULL && item->key <= now) {
        heap_remove(&w->returns, item);
        line_stir(container_of(item, struct line, returns));
    }
    watches_serve(r);
    struct list lines; /* what callbacks add is for the next turn */
    list_init(&lines);
    list_splice(&lines, &w->restless);
    while (!list_empty(&lines)) {
        struct line *line = container_of(lines.next, struct line, restless);
        list_remove(&line->restless);
        if (!line_empty(line))
            (line->signature.size > 0 ? consumers_serve : reader_serve)(line);
        if (line_empty(line))
            line_free(line);
    }
    watches_serve(r);
}

static uint64_t waiting_deadline(const void *state)
{
    const struct waiting *w = state;
    const struct replica *r = w->replica;
    const struct heap_item *deadline = heap_top(&w->deadlines);
    const struct heap_item *returns = heap_top(&w->returns);
    if (!list_empty(&w->restless) || !list_empty(&w->touched))
        return replica_now(r);
    if (deadline == NULL)
        return TIME_NEVER;
    uint64_t wake = min_u64(deadline->key, replica_cut_off_at(r, replica_request_timeout(r)));
    return returns != NULL && returns->key < wake ? returns->key : wake;
}

/* --- Broadcasts ------------------------------------------------------------------------------ */

static enum refusal may_hear(const struct replica *r, const struct subscription *s,
                             struct bytes channel)
{
    const struct authority authority = authority_of(r);
    return authorize_range(&authority, s->request.who, &(struct key_range){.key = channel},
                           PERMISSION_READ);
}

/* Without the read round, a member that lags would repeat what its client heard elsewhere. */
static void subscription_begin(struct replica *r, struct request *request)
{
    struct subscription *s = container_of(request, struct subscription, request);
    const struct authority authority = authority_of(r);
    if (!replica_read_holds(r, request)) {
        replica_confirm(r, request, subscription_begin);
        return;
    }
    struct result result =
        result_of(r, s->matches != NULL ? authorize_user(&authority, request->who)
                                        : may_hear(r, s, s->channel));
    if (result.refusal == REFUSAL_NONE) {
        s->watch = s->matches == NULL ? name_watch_open(r, s->channel) : NULL;
        list_push(s->watch != NULL ? &s->watch->subscriptions : &waiting_of(r)->patterns, &s->link);
    }
    request_finish(request, STATUS_OK, &result);
}

void stream_subscribe(struct replica *r, struct subscription *s)
{
    list_init(&s->link);
    s->watch = NULL;
    if (request_admit(r, &s->request, REQUEST_READ))
        replica_confirm(r, &s->request, subscription_begin);
}

void stream_unsubscribe(struct replica *r, struct subscription *s)
{
    replica_cancel(&s->request);
    watch_leave(r, s->watch, &s->link);
    s->watch = NULL;
}

static uint64_t tell(struct replica *r, struct list *subscriptions, struct bytes channel,
                     struct bytes payload)
{
    struct list rest;
    uint64_t count = 0;
    list_init(&rest);
    list_splice(&rest, subscriptions);
    while (!list_empty(&rest)) {
        struct subscription *s = container_of(rest.next, struct subscription, link);
        list_move(subscriptions, &s->link);
        if ((s->matches != NULL ? s->matches : bytes_equal)(s->channel, channel) &&
            may_hear(r, s, channel) == REFUSAL_NONE) {
            s->on_message(s, channel, payload);
            count++;
        }
    }
    return count;
}

static void on_event(void *state, void *data)
{
    struct waiting *w = state;
    struct replica *r = w->replica;
    struct stream_event *event = data;
    struct name_watch *watch = watch_find(r, event->name);
    if (!event->broadcast) {
        watch_touch(r, watch);
        return;
    }
    if (watch != NULL)
        event->receivers = tell(r, &watch->subscriptions, event->name, event->payload);
    event->receivers += tell(r, &w->patterns, event->name, event->payload);
}

static void unsubscribe_all(struct replica *r, struct list *subscriptions)
{
    list_each (at, subscriptions)
        stream_unsubscribe(r, container_of(at, struct subscription, link));
}

static void waiting_stop(void *state)
{
    struct waiting *w = state;
    struct replica *r = w->replica;
    list_each (at, &w->lines) {
        struct line *line = container_of(at, struct line, link);
        waiters_end(&line->blocked, STATUS_STOPPED, NULL);
        waiters_end(&line->newcomers, STATUS_STOPPED, NULL);
        line_free(line);
    }
    for (struct id_node *at = NULL; (at = id_tree_next(&w->watches, at)) != NULL;)
        unsubscribe_all(r, &container_of(at, struct name_watch, node)->subscriptions);
    unsubscribe_all(r, &w->patterns);
    watches_serve(r);
}

static void waiting_close(void *state)
{
    struct waiting *w = state;
    heap_release(&w->returns);
    heap_release(&w->deadlines);
    mem_free(replica_mem(w->replica), w, sizeof *w);
}

const struct local_part stream_local = {
    .open = waiting_open,
    .tick = waiting_tick,
    .deadline = waiting_deadline,
    .on_event = on_event,
    .on_notice = on_notice,
    .stop = waiting_stop,
    .close = waiting_close,
};
