/* What synod.h promises and the examples do not show, against the cluster of the environment. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <synod.h>
#include <unistd.h>

#define T synod_text
#define MUST(condition) ((condition) ? (void)0 : broken(__LINE__, #condition))
#define NEXT(task, status) next(task, status, __LINE__)
#define GOOD(task) NEXT(task, SYNOD_OK)
#define IS(bytes, text) (strcmp((bytes).data, text) == 0)

static _Noreturn void broken(int line, const char *what)
{
    fprintf(stderr, "promises.c:%d: %s\n", line, what);
    _Exit(1);
}

static const struct synod_reply *next(struct synod_task *task, enum synod_status status, int line)
{
    const struct synod_reply *reply = synod_wait(task, 60000);
    if (reply->status != status)
        broken(line, reply->message);
    return reply;
}

/* Compaction needs the root role. SYNOD_TEST_ROOT has root's login if SYNOD_USER does not. */
static void compact(void)
{
    struct synod_config config = synod_environment();
    const char *root = getenv("SYNOD_TEST_ROOT");
    if (root != NULL)
        config.user = root;
    struct synod *db = synod_open(&config, NULL);
    GOOD(synod_call(db, "/etcdserverpb.KV/Compact", T("\x08\x03"), 0));
    synod_close(db);
}

static void keys(struct synod *db)
{
    int64_t first = GOOD(synod_put(db, T("p\xff\xff"), T("old"), 0))->revision;
    GOOD(synod_put(db, T("p\xff\xff"), (struct synod_bytes){"a\0b", 3}, 0));
    GOOD(synod_put(db, T("q"), (struct synod_bytes){0}, 0));
    struct synod_task *get = synod_get(db, synod_prefix("p\xff"), NULL);
    const struct synod_reply *found = GOOD(get);
    NEXT(get, SYNOD_DONE);
    MUST(found->count == 1 && memcmp(found->pairs->value.data, "a\0b", 4) == 0);
    found = GOOD(synod_get(db, synod_prefix(""), &(struct synod_get_options){.limit = 1}));
    MUST(found->count == 1 && found->total >= 2);
    found =
        GOOD(synod_get(db, synod_prefix("p\xff"), &(struct synod_get_options){.revision = first}));
    MUST(IS(found->pairs->value, "old"));
    struct synod_compare when = {synod_key("q"), SYNOD_IF_VALUE, SYNOD_GREATER, .value = T("x")};
    struct synod_operation deletion = {SYNOD_DELETE, .keys = synod_key("q")};
    found = GOOD(synod_txn(db, &(struct synod_transaction){&when, 1, NULL, 0, &deletion, 1}));
    MUST(!found->succeeded && found->count == 1 && found->results->total == 1);
    NEXT(synod_delete(db, synod_prefix(NULL)), SYNOD_REFUSED);
    MUST(GOOD(synod_delete(db, synod_prefix("p\xff")))->total == 1);
    MUST(NEXT(synod_put(db, T("q"), T(""), 12345), SYNOD_REFUSED)->grpc_code == 5);
    compact();
    NEXT(synod_get(db, synod_key("q"), &(struct synod_get_options){.revision = 1}),
         SYNOD_COMPACTED);
    struct synod_task *late =
        synod_watch(db, synod_key("q"), &(struct synod_watch_options){.revision = 1});
    GOOD(late);
    NEXT(late, SYNOD_COMPACTED);
}

static void slow_watcher(struct synod *db)
{
    static const char large[400000];
    struct synod_task *watch =
        synod_watch(db, synod_key("large"), &(struct synod_watch_options){.before = true});
    MUST(GOOD(watch)->count == 0);
    for (int i = 0; i < 8; i++)
        GOOD(synod_put(db, T("large"), (struct synod_bytes){large, sizeof large}, 0));
    for (int64_t version = 0; version < 8;) {
        const struct synod_reply *reply = GOOD(watch);
        for (const struct synod_pair *at = reply->pairs; at < reply->pairs + reply->count; at++)
            MUST(at->version == ++version && (version == 1 || at->before->version == version - 1));
    }
}

static void locks(struct synod *db)
{
    MUST(GOOD(synod_leader(db, T("l")))->count == 0);
    struct synod_task *ann =
        synod_lock(db, T("l"), &(struct synod_lock_options){T("ann"), .ttl_s = 100});
    const struct synod_reply *held = GOOD(ann);
    MUST(synod_held_ms(ann) > 0 && synod_held_ms(ann) <= 90000);
    struct synod_task *observer = synod_observe(db, T("l"));
    MUST(IS(GOOD(observer)->pairs->value, "ann"));
    NEXT(synod_lock(db, T("l"), &(struct synod_lock_options){.ttl_s = 100, .no_wait = true}),
         SYNOD_BUSY);
    struct synod_task *bob =
        synod_lock(db, T("l"), &(struct synod_lock_options){T("bob"), .ttl_s = 100});
    MUST(GOOD(synod_proclaim(db, held, T("still ann")))->succeeded);
    MUST(IS(GOOD(observer)->pairs->value, "still ann"));
    MUST(synod_wait(bob, 50)->status == SYNOD_PENDING && synod_held_ms(bob) == 0);
    GOOD(synod_delete(db, (struct synod_keys){.key = held->bytes}));
    NEXT(ann, SYNOD_LOST);
    MUST(synod_held_ms(ann) == 0 && !GOOD(synod_proclaim(db, held, T("ghost")))->succeeded);
    const struct synod_reply *heir = GOOD(bob);
    int64_t lease = heir->lease;
    MUST(heir->token > held->token && IS(GOOD(synod_leader(db, T("l")))->pairs->value, "bob"));
    MUST(GOOD(synod_keep_alive(db, lease))->ttl_s == 100);
    GOOD(synod_release(bob));
    MUST(GOOD(synod_leader(db, T("l")))->count == 0);
    NEXT(synod_keep_alive(db, lease), SYNOD_LOST);
}

static void queues(struct synod *db)
{
    struct synod_take_options at_once = {.no_wait = true};
    struct synod_publish_options same = {.repeat_id = T("1")};
    struct synod_task *follower = synod_follow(db, T("t"), NULL);
    GOOD(follower);
    const char *id = GOOD(synod_publish(db, T("t"), T("x"), &same))->bytes.data;
    MUST(IS(GOOD(synod_publish(db, T("t"), T("x"), &same))->bytes, id));
    MUST(IS(GOOD(follower)->entries->body, "x"));
    struct synod_task *job = synod_take(db, T("t"), &at_once);
    MUST(GOOD(job)->entries->deliveries == 1);
    NEXT(synod_take(db, T("t"), &at_once), SYNOD_BUSY);
    synod_end(job);
    job = synod_take(db, T("t"), NULL);
    MUST(GOOD(job)->entries->deliveries == 2);
    GOOD(synod_settle(job, SYNOD_JOB_DONE, NULL));
    NEXT(synod_take_within(db, T("t"), 20, NULL), SYNOD_BUSY);
    GOOD(synod_publish(db, T("t"), T("y"), NULL));
    MUST(GOOD(synod_take_within(db, T("t"), 1, NULL))->entries->deliveries == 1);
    NEXT(synod_settle(follower, SYNOD_JOB_DONE, NULL), SYNOD_INVALID);
}

static const struct synod_stream *describe(struct synod *db, const char *name)
{
    return synod_stream_at(GOOD(synod_describe(db, T(name), NULL)), 0);
}

static void default_names(struct synod *db)
{
    char suffix[32];
    snprintf(suffix, sizeof suffix, " pid %d", (int)getpid());
    GOOD(synod_lock(db, T("named"), NULL));
    MUST(strstr(GOOD(synod_leader(db, T("named")))->pairs->value.data, suffix) != NULL);
    GOOD(synod_lock(db, T("unnamed"), &(struct synod_lock_options){.value = T("")}));
    MUST(GOOD(synod_leader(db, T("unnamed")))->pairs->value.size == 0);
}

static void await_arrivals(struct synod *db, const char *prefix, int64_t count)
{
    for (int tries = 0; GOOD(synod_get(db, synod_prefix(prefix), NULL))->total != count; tries++) {
        MUST(tries < 6000);
        usleep(10000);
    }
}

static void barriers(struct synod *db)
{
    struct synod_arrive_options second = {.phase = 2, .ttl_s = 100};
    struct synod_task *early = synod_arrive(db, T("b"), 2, NULL);
    await_arrivals(db, "b/1/", 1);
    MUST(!GOOD(synod_release(early))->succeeded);
    MUST(GOOD(synod_get(db, synod_prefix("b/"), NULL))->total == 0);

    early = synod_arrive(db, T("b"), 2, NULL);
    await_arrivals(db, "b/1/", 1);
    NEXT(synod_arrive(db, T("b"), 3, NULL), SYNOD_REFUSED);
    MUST(synod_wait(early, 0)->status == SYNOD_PENDING);
    MUST(!GOOD(synod_arrive(db, T("b"), 2, NULL))->gap);
    MUST(GOOD(synod_release(early))->succeeded);
    MUST(GOOD(synod_arrive(db, T("b"), 2, NULL))->gap);

    early = synod_arrive(db, T("b"), 2, &second);
    await_arrivals(db, "b/2/", 1);
    GOOD(synod_delete(db, synod_prefix("b/2/")));
    NEXT(early, SYNOD_LOST);
    GOOD(synod_delete(db, synod_key("b")));
    MUST(!GOOD(synod_arrive(db, T("b"), 1, NULL))->gap);
    NEXT(synod_arrive(db, T("b"), 0, NULL), SYNOD_INVALID);
}

static void batches(struct synod *db)
{
    static struct synod_bytes bodies[2500];
    for (size_t i = 0; i < 2500; i++)
        bodies[i] = T(i == 1 ? "second" : "other");
    struct synod_task *lock =
        synod_lock(db, T("pusher"), &(struct synod_lock_options){.ttl_s = 100});
    struct synod_compare fence = synod_fence(GOOD(lock));
    struct synod_batch batch = {T("s/many"), bodies, 2500, .when = &fence, 1, .queue = true};
    MUST(describe(db, "s/many") == NULL);
    const struct synod_reply *added = GOOD(synod_append(db, &batch));
    const struct synod_stream *stream = describe(db, "s/many");
    MUST(added->count == 2500 && IS(added->bytes, stream->last_id));
    MUST(stream->queue && stream->length == 2500 && stream->waiting == 2500);
    MUST(synod_stream_at(added, 0) == NULL);
    GOOD(synod_delete(db, fence.keys));
    MUST(NEXT(synod_append(db, &batch), SYNOD_REFUSED)->grpc_code == 10);
    batch.count = SYNOD_BATCH_MAX + 1;
    NEXT(synod_append(db, &batch), SYNOD_INVALID);

    const struct synod_reply *page = GOOD(synod_read(db, T("s/many"), added->entries[0].id, 2));
    MUST(page->count == 2 && IS(page->entries->body, "second") && !page->gap);
    MUST(IS(page->bytes, added->entries[2].id));
    MUST(GOOD(synod_read(db, T("s/many"), added->bytes.data, 0))->count == 0);
    MUST(GOOD(synod_trim(db, T("s/many"), added->entries[9].id))->total == 10);
    MUST(GOOD(synod_read(db, T("s/many"), added->entries[0].id, 1))->gap);
    MUST(GOOD(synod_trim(db, T("s/many"), NULL))->total == 2490);

    MUST(GOOD(synod_delete_stream(db, T("s/many")))->total == 1);
    MUST(GOOD(synod_delete_stream(db, T("s/many")))->total == 0);
    MUST(NEXT(synod_read(db, T("s/many"), NULL, 0), SYNOD_REFUSED)->grpc_code == 5);
    GOOD(synod_push(db, T("s/many"), T("again"), NULL));
    GOOD(synod_publish(db, T("s/topic"), T("x"), NULL));
    struct synod_describe_options all = {.prefix = true};
    page = GOOD(synod_describe(db, T("s/"), &all));
    MUST(page->count == 2 && synod_stream_at(page, 0)->queue && !synod_stream_at(page, 1)->queue);
    all.after = synod_stream_at(page, 1)->name;
    MUST(GOOD(synod_describe(db, T("s/"), &all))->count == 0);
}

static void deleted_queue(struct synod *db)
{
    GOOD(synod_make_queue(db, T("made")));
    GOOD(synod_delete_stream(db, T("made")));
    GOOD(synod_publish(db, T("made"), T("x"), NULL));
    MUST(describe(db, "made")->queue);
}

static void wrong_kinds(struct synod *db)
{
    GOOD(synod_push(db, T("kind/q"), T("x"), nullptr));
    GOOD(synod_publish(db, T("kind/t"), T("x"), nullptr));
    struct synod_task *slips[] = {synod_trim_as(db, SYNOD_TOPIC, T("kind/q"), nullptr, nullptr, 0),
                                  synod_trim_as(db, SYNOD_QUEUE, T("kind/t"), nullptr, nullptr, 0),
                                  synod_delete_as(db, SYNOD_TOPIC, T("kind/q")),
                                  synod_delete_as(db, SYNOD_QUEUE, T("kind/t"))};
    for (size_t i = 0; i < sizeof slips / sizeof *slips; i++)
        MUST(NEXT(slips[i], SYNOD_REFUSED)->grpc_code == 9);
    NEXT(synod_delete_as(db, SYNOD_TOPIC + 1, T("kind/q")), SYNOD_INVALID);
    MUST(GOOD(synod_trim_as(db, SYNOD_QUEUE, T("kind/q"), nullptr, nullptr, 0))->total == 1);
    MUST(GOOD(synod_delete_as(db, SYNOD_TOPIC, T("kind/t")))->total == 1);
}

static void run_time_limit(struct synod *db)
{
    GOOD(synod_push(db, T("slow"), T("x"), NULL));
    struct synod_task *job = synod_take(db, T("slow"), NULL);
    GOOD(job);
    MUST(describe(db, "slow")->held == 1);
    synod_limit_job(job, 50, 0);
    MUST(synod_held_ms(job) <= 50);
    MUST(strstr(NEXT(job, SYNOD_LOST)->message, "limit of 50 ms") != NULL);
    NEXT(synod_settle(job, SYNOD_JOB_DONE, NULL), SYNOD_LOST);
    job = synod_take_within(db, T("slow"), 20000, NULL); /* sooner than its visibility timeout */
    MUST(GOOD(job)->entries->deliveries == 2);
    GOOD(synod_settle_with(job, &(struct synod_settlement){SYNOD_JOB_DEAD, .error = "broken"}));
    MUST(describe(db, "slow")->dead == 1);
}

static void conditions(struct synod *db)
{
    struct synod_bytes body = T("x");
    struct synod_batch batch = {T("log"), &body, 1, .if_last = ""};
    const char *first = GOOD(synod_append(db, &batch))->bytes.data;
    NEXT(synod_append(db, &batch), SYNOD_BUSY);
    batch.if_last = first;
    GOOD(synod_append(db, &batch));
    NEXT(synod_append(db, &batch), SYNOD_BUSY);

    struct synod_compare missing = {synod_key("no-key"), .target = SYNOD_IF_VERSION};
    MUST(GOOD(synod_trim_if(db, T("log"), first, &missing, 1))->total == 1);
    missing.number = 1;
    MUST(NEXT(synod_trim_if(db, T("log"), NULL, &missing, 1), SYNOD_REFUSED)->grpc_code == 10);
    GOOD(synod_publish(db, T("log"), body, &(struct synod_publish_options){.delay_ms = 999999}));
    MUST(GOOD(synod_trim(db, T("log"), NULL))->total == 2);
    MUST(GOOD(synod_trim(db, T("no-log"), NULL))->total == 0);
    MUST(GOOD(synod_describe(db, T("log"), NULL))->total > 0);
    MUST(GOOD(synod_describe(db, T("no-log"), NULL))->total > 0);

    GOOD(synod_publish(db, T("log"), body, NULL));
    GOOD(synod_delete_stream(db, T("log")));
    GOOD(synod_publish(db, T("log"), body, NULL));
    MUST(GOOD(synod_follow(db, T("log"), first))->gap);
}

static void next_jobs(struct synod *db)
{
    struct synod_bytes bodies[] = {T("a"), T("b")};
    struct synod_batch jobs = {T("stage-2"), bodies, 2, .queue = true};
    struct synod_settlement done = {SYNOD_JOB_DONE, .next = &jobs, 1};
    GOOD(synod_push(db, T("stage-1"), T("x"), NULL));
    struct synod_task *job = synod_take(db, T("stage-1"), NULL);
    GOOD(job);
    GOOD(synod_trim(db, T("stage-1"), NULL));
    NEXT(synod_settle_with(job, &done), SYNOD_LOST);
    MUST(describe(db, "stage-2") == NULL);
    GOOD(synod_push(db, T("stage-1"), T("x"), NULL));
    job = synod_take(db, T("stage-1"), NULL);
    GOOD(job);
    GOOD(synod_settle_with(job, &done));
    MUST(describe(db, "stage-1")->length == 0);
    MUST(describe(db, "stage-2")->queue && describe(db, "stage-2")->length == 2);
}

static void unstarted_jobs(struct synod *db)
{
    struct synod *other = synod_open(NULL, NULL);
    GOOD(synod_make_queue(db, T("back")));
    NEXT(synod_take_within(other, T("back"), 0, NULL), SYNOD_BUSY);
    struct synod_task *job = synod_take(other, T("back"), NULL);
    NEXT(synod_take_within(other, T("back"), 0, NULL), SYNOD_BUSY); /* after that Take was sent */
    GOOD(synod_release(job));
    (void)synod_take(other, T("back"), NULL);
    NEXT(synod_take_within(other, T("back"), 0, NULL), SYNOD_BUSY);
    GOOD(synod_push(db, T("back"), T("x"), NULL));
    for (int tries = 0; describe(db, "back")->held == 0; tries++)
        MUST(tries < 100000);
    synod_close(other); /* it has not read the job from its connection yet */
    job = synod_take(db, T("back"), &(struct synod_take_options){.no_wait = true});
    MUST(GOOD(job)->entries->deliveries == 1);
    GOOD(synod_settle(job, SYNOD_JOB_UNSTARTED, NULL));
    MUST(GOOD(synod_take(db, T("back"), NULL))->entries->deliveries == 1);
}

static void streams(struct synod *db)
{
    queues(db);
    barriers(db);
    batches(db);
    deleted_queue(db);
    wrong_kinds(db);
    run_time_limit(db);
    unstarted_jobs(db);
    conditions(db);
    next_jobs(db);
}

static void all_keys(struct synod *db)
{
    GOOD(synod_put(db, T("kept"), T("x"), 0));
    struct synod_operation slip = {SYNOD_DELETE, .keys = synod_prefix("")};
    NEXT(synod_delete(db, slip.keys), SYNOD_INVALID);
    NEXT(synod_delete(db, (struct synod_keys){.key = T(""), .end = {"", 1}}), SYNOD_INVALID);
    NEXT(synod_txn(db, &(struct synod_transaction){.otherwise = &slip, 1}), SYNOD_INVALID);
    MUST(GOOD(synod_delete(db, synod_all_keys()))->total == 1);
    MUST(GOOD(synod_get(db, synod_all_keys(), nullptr))->total == 0);
}

static void *add_under_lock(void *db)
{
    for (int i = 0; i < 3; i++) {
        struct synod_task *lock =
            synod_lock(db, T("sum-lock"), &(struct synod_lock_options){.ttl_s = 100});
        GOOD(lock);
        char more = (char)(GOOD(synod_get(db, synod_key("sum"), NULL))->pairs->value.data[0] + 1);
        GOOD(synod_put(db, T("sum"), (struct synod_bytes){&more, 1}, 0));
        synod_end(lock);
    }
    return NULL;
}

static void threads(struct synod *db)
{
    pthread_t all[4];
    GOOD(synod_put(db, T("sum"), T(""), 0));
    for (int i = 0; i < 4; i++)
        MUST(pthread_create(&all[i], NULL, add_under_lock, db) == 0);
    for (int i = 0; i < 4; i++)
        pthread_join(all[i], NULL);
    MUST(GOOD(synod_get(db, synod_key("sum"), NULL))->pairs->value.data[0] == 12);
}

/* The argument is "synod"; etcd has none. */
int main(int argc, char **argv)
{
    (void)argv;
    struct synod_config config = synod_environment();
    struct synod *db = synod_open(&config, NULL);
    all_keys(db);
    keys(db);
    slow_watcher(db);
    locks(db);
    default_names(db);
    if (argc > 1)
        streams(db);
    synod_close(db);
    config.thread = true;
    db = synod_open(&config, NULL);
    threads(db);
    synod_close(db);
    return 0;
}
