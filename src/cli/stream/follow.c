/* synod topic follow. */
#include "cli/stream/stream.h"

struct follower {
    bool json;
    int64_t count; /* entries still to print; 0: no end */
};

static void print_entry(const struct synod_entry *entry, bool as_json)
{
    struct json json = json_of(stdout);
    if (as_json) {
        json_object_begin(&json, NULL);
        json_text(&json, "id", entry->id);
        json_fields(&json, "fields", entry);
        json_object_end(&json);
    } else {
        printf("%s  ", entry->id);
        if (entry->fields_count == 1)
            print_escaped(stdout, bytes_synod(entry->body));
        else
            json_fields(&json, NULL, entry);
    }
    putchar('\n');
}

static bool print_entries(void *owner, const struct synod_reply *reply)
{
    struct follower *f = owner;
    if (reply->gap)
        fprintf(stderr, "synod topic: entries were removed before they were read\n");
    for (size_t i = 0; i < reply->count; i++) {
        print_entry(&reply->entries[i], f->json);
        if (f->count > 0 && --f->count == 0)
            return false;
    }
    return fflush(stdout) == 0;
}

enum exit_code stream_follow(struct session *session, const struct options *options)
{
    struct follower f = {session->json, options_number(options, "count")};
    bool all = options_bool(options, "all");
    if (all && options_given(options, "from"))
        return usage_error(options, "--from and --all exclude each other");
    const char *after =
        all || options_given(options, "from") ? options_string(options, "from") : NULL;
    struct synod_task *task =
        synod_follow(session->synod, synod_text(options->arguments[1]), after);
    return session_follow(session, task, true, print_entries, &f);
}
