/* Leases and locks of one client across a move of the prefix "lib/", for shard_follow_test.py. It
 * prints "ready", and waits for the key "moved" to appear. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <synod.h>

#define T synod_text
#define MUST(condition) ((condition) ? (void)0 : broken(__LINE__, #condition))
#define NEXT(task, status) next(task, status, __LINE__)
#define GOOD(task) NEXT(task, SYNOD_OK)
#define TTL_S 4

static _Noreturn void broken(int line, const char *what)
{
    fprintf(stderr, "moves.c:%d: %s\n", line, what);
    _Exit(1);
}

static const struct synod_reply *next(struct synod_task *task, enum synod_status status, int line)
{
    const struct synod_reply *reply = synod_wait(task, 60000);
    if (reply->status != status)
        broken(line, reply->message);
    return reply;
}

static size_t count(struct synod *db, const char *key)
{
    return GOOD(synod_get(db, synod_key(key), NULL))->count;
}

int main(void)
{
    struct synod *db = synod_open(NULL, NULL);
    struct synod *other = synod_open(NULL, NULL);
    enum {
        MOVING,  /* has a key in the prefix */
        STAYING, /* has a key outside it */
        EMPTY,   /* gets its first key after the move */
        LENT,    /* another client has attached a key outside the prefix */
        FOREIGN, /* another client has attached a key in the prefix */
        LATE,    /* is granted after the move */
        LEASES
    };
    struct synod_task *tasks[LEASES];
    int64_t ids[LEASES];
    for (int i = 0; i < LATE; i++)
        ids[i] = GOOD(tasks[i] = synod_lease(db, TTL_S))->lease;
    GOOD(synod_put(db, T("lib/moving"), T("v"), ids[MOVING]));
    GOOD(synod_put(db, T("staying"), T("v"), ids[STAYING]));
    GOOD(synod_put(other, T("lent"), T("v"), ids[LENT]));
    GOOD(synod_put(other, T("lib/foreign"), T("v"), ids[FOREIGN]));
    struct synod_task *lock =
        synod_lock(db, T("lib/lock"), &(struct synod_lock_options){.ttl_s = TTL_S});
    const struct synod_reply *held = GOOD(lock);
    struct synod_task *watch = synod_watch(db, synod_key("moved"), NULL);
    uint64_t source = GOOD(watch)->cluster_id;
    puts("ready");
    fflush(stdout);
    while (GOOD(watch)->count == 0)
        continue;

    ids[LATE] = GOOD(tasks[LATE] = synod_lease(db, TTL_S))->lease;
    MUST(GOOD(synod_put(db, T("lib/late"), T("v"), ids[LATE]))->cluster_id != source);
    GOOD(synod_put(db, T("lib/empty"), T("v"), ids[EMPTY]));
    const struct synod_reply *refused =
        NEXT(synod_put(db, T("lib/x"), T("v"), ids[STAYING]), SYNOD_REFUSED);
    MUST(strstr(refused->message, "more than one cluster") != NULL);
    NEXT(synod_put(db, T("lib/x"), T("v"), ids[LENT]), SYNOD_REFUSED);
    NEXT(synod_put(db, T("x"), T("v"), ids[LATE]), SYNOD_REFUSED);
    NEXT(tasks[FOREIGN], SYNOD_LOST);

    MUST(synod_wait(lock, 1500 * TTL_S)->status == SYNOD_PENDING);
    for (int i = 0; i < LEASES; i++)
        MUST((synod_held_ms(tasks[i]) > 0) == (i != FOREIGN));
    MUST(count(db, "lib/moving") && count(db, "lib/empty") && count(db, "lib/late"));
    MUST(count(db, "staying") && count(db, "lent") && !count(db, "lib/x"));
    MUST(GOOD(synod_proclaim(db, held, T("still")))->succeeded);
    GOOD(synod_release(tasks[MOVING]));
    MUST(!count(db, "lib/moving"));
    GOOD(synod_delete(other, (struct synod_keys){.key = held->bytes}));
    NEXT(lock, SYNOD_LOST);
    synod_close(other);
    synod_close(db);
    return 0;
}
