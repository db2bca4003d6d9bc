/* registry NAME: is listed under services/ for as long as it lives, and tells who comes and goes,
 * until you press Enter. It never blocks but in its own poll. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <synod.h>

struct registry {
    struct synod *db;
    struct synod_task *lease;
    struct synod_task *put;
    int64_t lease_id;
    char key[256];
    bool listed;
};

/* False: that is the end. */
static bool handle(struct registry *r, struct synod_task *task, const struct synod_reply *reply)
{
    bool again =
        task == r->put && (reply->status == SYNOD_UNKNOWN || reply->status == SYNOD_UNAVAILABLE);
    if (reply->status != SYNOD_OK && !again) {
        fprintf(stderr, "registry: %s\n", reply->message);
        return false;
    }
    for (size_t i = 0; i < reply->count; i++) {
        printf("%c %s\n", reply->pairs[i].deleted ? '-' : '+', reply->pairs[i].key.data);
        r->listed |= strcmp(reply->pairs[i].key.data, r->key) == 0;
    }
    if (task == r->lease)
        r->lease_id = reply->lease;
    else if (!again)
        return fflush(stdout) == 0;
    synod_end(r->put);
    r->put = synod_put(r->db, synod_text(r->key), synod_text("up"), r->lease_id);
    return r->put != NULL;
}

int main(int argc, char **argv)
{
    struct synod_error error = {.message = "usage: registry NAME"};
    struct registry r = {.db = argc == 2 ? synod_open(NULL, &error) : NULL};
    if (r.db == NULL) {
        fprintf(stderr, "registry: %s\n", error.message);
        return 1;
    }
    snprintf(r.key, sizeof r.key, "services/%s", argv[1]);
    r.lease = synod_lease(r.db, 10);
    struct synod_watch_options all = {.existing = true};
    struct synod_task *watch = synod_watch(r.db, synod_prefix("services/"), &all);
    bool well = r.lease != NULL && watch != NULL; /* synod_any cannot tell of a task that is NULL */
    struct pollfd inputs[] = {{synod_fd(r.db), POLLIN, 0}, {0, POLLIN, 0}};
    while (well && inputs[1].revents == 0) {
        (void)poll(inputs, r.listed ? 2 : 1, synod_timeout_ms(r.db));
        for (struct synod_task *task; well && (task = synod_any(r.db, 0)) != NULL;)
            well = handle(&r, task, synod_wait(task, 0));
    }
    synod_close(r.db); /* revokes the lease, and our key goes with it */
    return well ? 0 : 1;
}
