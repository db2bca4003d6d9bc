/* counter NAME N: adds 1 to the key "counter", exactly N times, whoever else does and whichever
 * members die.
 *
 * A write whose outcome is unknown must be neither forgotten nor blindly repeated. So each also
 * notes, in the key NAME, how far we are; and of all that compare the same revision, one succeeds.
 */
#include <stdio.h>
#include <stdlib.h>
#include <synod.h>

static long number_of(const struct synod_reply *found)
{
    return found->count == 1 ? strtol(found->pairs[0].value.data, NULL, 10) : 0;
}

static void add_one(struct synod *db, const char *name, const struct synod_reply *counter,
                    long done, struct synod_error *error)
{
    char sum[24];
    char ours[24];
    snprintf(sum, sizeof sum, "%ld", number_of(counter) + 1);
    snprintf(ours, sizeof ours, "%ld", done + 1);
    struct synod_compare unchanged = {synod_key("counter"), SYNOD_IF_MOD_REVISION, SYNOD_EQUAL,
                                      .number =
                                          counter->count == 1 ? counter->pairs[0].mod_revision : 0};
    struct synod_operation both[] = {{SYNOD_PUT, synod_key("counter"), .value = synod_text(sum)},
                                     {SYNOD_PUT, synod_key(name), .value = synod_text(ours)}};
    struct synod_transaction write = {
        .when = &unchanged, .when_count = 1, .then = both, .then_count = 2};
    synod_finish(synod_txn(db, &write), error);
}

int main(int argc, char **argv)
{
    struct synod_error error = {.message = "usage: counter NAME N"};
    struct synod *db = argc == 3 ? synod_open(NULL, &error) : NULL;
    bool done = false;
    for (int failures = 0; db != NULL && !done && failures < 10;) {
        struct synod_operation both[] = {{SYNOD_GET, .keys = synod_key("counter")},
                                         {SYNOD_GET, .keys = synod_key(argv[1])}};
        struct synod_task *read =
            synod_txn(db, &(struct synod_transaction){.then = both, .then_count = 2});
        const struct synod_reply *reply = synod_wait(read, SYNOD_FOREVER);
        if (reply->status == SYNOD_OK) {
            long ours = number_of(&reply->results[1]);
            done = ours >= strtol(argv[2], NULL, 10);
            if (!done)
                add_one(db, argv[1], &reply->results[0], ours, &error);
            synod_end(read);
        } else {
            synod_finish(read, &error);
        }
        /* After SYNOD_UNKNOWN too: the next read tells. */
        failures = error.status == SYNOD_OK ? 0 : failures + 1;
    }
    if (!done)
        fprintf(stderr, "counter: %s\n", error.message);
    synod_close(db);
    return done ? 0 : 1;
}
