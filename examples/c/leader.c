/* leader NAME: stands in the election "boss", and once it leads, makes each line of its standard
 * input a key under orders/.
 *
 * It blocks in fgets, so the client has a thread that keeps the lease alive. Nobody looks whether
 * it still leads: the fence does that, at the moment of each write. */
#include <stdio.h>
#include <string.h>
#include <synod.h>

static bool order(struct synod *db, const struct synod_reply *office, const char *key,
                  const char *name)
{
    struct synod_compare fence = synod_fence(office);
    struct synod_operation put = {SYNOD_PUT, synod_key(key), .value = synod_text(name)};
    struct synod_transaction fenced = {
        .when = &fence, .when_count = 1, .then = &put, .then_count = 1};
    for (;;) { /* this write may well happen twice */
        struct synod_task *task = synod_txn(db, &fenced);
        const struct synod_reply *reply = synod_wait(task, SYNOD_FOREVER);
        bool again = reply->status == SYNOD_UNKNOWN || reply->status == SYNOD_UNAVAILABLE;
        bool done = reply->succeeded;
        if (!done)
            fprintf(stderr, "leader: %s\n", reply->status == SYNOD_OK ? "deposed" : reply->message);
        synod_end(task);
        if (!again)
            return done;
    }
}

int main(int argc, char **argv)
{
    struct synod_error error = {.message = "usage: leader NAME"};
    struct synod_config config = synod_environment();
    config.thread = true;
    struct synod *db = argc == 2 ? synod_open(&config, &error) : NULL;
    if (db == NULL) {
        fprintf(stderr, "leader: %s\n", error.message);
        return 1;
    }
    struct synod_lock_options candidate = {.value = synod_text(argv[1])};
    const struct synod_reply *office =
        synod_wait(synod_lock(db, synod_text("boss"), &candidate), SYNOD_FOREVER);
    bool leads = office->status == SYNOD_OK;
    if (leads)
        printf("%s leads\n", argv[1]);
    else
        fprintf(stderr, "leader: %s\n", office->message);
    fflush(stdout);
    for (char line[200], key[256]; leads && fgets(line, sizeof line, stdin) != NULL;) {
        snprintf(key, sizeof key, "orders/%.*s", (int)strcspn(line, "\n"), line);
        leads = order(db, office, key, argv[1]);
    }
    synod_close(db); /* resigns */
    return leads ? 0 : 1;
}
