/* Holds the lock "reloader" and follows the keys under config/, until one says "stop". */
#include <stdio.h>
#include <string.h>
#include <synod.h>

int main(void)
{
    struct synod *db = synod_open(NULL, NULL);
    struct synod_task *lock = synod_lock(db, synod_text("reloader"), NULL);
    const struct synod_reply *reply = synod_wait(lock, SYNOD_FOREVER);
    struct synod_watch_options all = {.existing = true};
    bool stop = false;
    if (reply->status == SYNOD_OK)
        reply = synod_wait(synod_watch(db, synod_prefix("config/"), &all), SYNOD_FOREVER);
    while (reply->status == SYNOD_OK && !stop) {
        for (size_t i = 0; i < reply->count; i++) {
            const struct synod_pair *pair = &reply->pairs[i];
            printf("%s = %s\n", pair->key.data, pair->deleted ? "(deleted)" : pair->value.data);
            stop |= strcmp(pair->value.data, "stop") == 0;
        }
        fflush(stdout);
        if (!stop) /* the next changes, or the loss of the lock */
            reply = synod_wait(synod_any(db, SYNOD_FOREVER), 0);
    }
    if (!stop)
        fprintf(stderr, "reloader: %s\n", reply->message);
    synod_close(db); /* gives the lock back */
    return stop ? 0 : 1;
}
