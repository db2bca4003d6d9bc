/* synod topic follow. Every answer says from where to go on, at whichever member. */
#include "cli/stream/stream.h"
#include "service/stream/entry.h"

struct follower {
    struct session *session;
    struct grpc_call call;
    struct grpc_status status;
    Synod__V1__ReadRequest request;
    char place[STREAM_ID_TEXT_SIZE]; /* empty until the first answer; from then on it never gives up
                                      */
    bool done;
};

static void print_entry(const Synod__V1__Entry *entry, bool as_json)
{
    struct json json = json_of(stdout);
    struct bytes body;
    if (as_json) {
        json_object_begin(&json, NULL);
        json_text(&json, "id", entry->id);
        json_fields(&json, "fields", entry);
        json_object_end(&json);
    } else {
        printf("%s  ", entry->id);
        if (stream_body(entry, &body))
            print_escaped(stdout, body);
        else
            json_fields(&json, NULL, entry);
    }
    putchar('\n');
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct follower *f = call->owner;
    Synod__V1__ReadResponse *response =
        synod__v1__read_response__unpack(NULL, message.size, message.data);
    if (response == NULL)
        return;
    if (response->lost)
        fprintf(stderr, "synod topic: entries behind %s were removed before they were read\n",
                f->request.after);
    for (size_t i = 0; i < response->n_entries; i++) {
        print_entry(response->entries[i], f->session->json);
        f->done |= f->request.count > 0 && --f->request.count == 0;
    }
    f->done |= fflush(stdout) != 0;
    snprintf(f->place, sizeof f->place, "%s", response->upto);
    f->request.after = f->place;
    synod__v1__read_response__free_unpacked(response, NULL);
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    ((struct follower *)call->owner)->status = *status;
}

/* One call, at one member. */
static enum exit_code follow_once(struct follower *f)
{
    struct session *session = f->session;
    grpc_call_begin(&f->call);
    grpc_call_pack(&f->call, &f->request.base);
    enum exit_code code =
        session_stream(session, &f->call, STREAM_PATH "Read", f->place[0] != '\0');
    if (code != EXIT_CODE_OK)
        return code;
    grpc_call_push(&f->call, true);
    while (grpc_call_active(&f->call) && !f->done && stream_interrupts() == 0)
        uv_run(&session->client.loop, UV_RUN_ONCE);
    if (grpc_call_active(&f->call) || f->done)
        return EXIT_CODE_OK;
    bool again = stream_try_elsewhere(session, &f->status);
    if (!again || f->place[0] == '\0')
        session_print_error(session, &f->status);
    stream_pause(session, STREAM_PAUSE_MS);
    return again ? EXIT_CODE_UNREACHABLE : EXIT_CODE_FAILED;
}

enum exit_code stream_follow(struct session *session, const struct options *options)
{
    struct follower f = {.session = session, .request = SYNOD__V1__READ_REQUEST__INIT};
    bool all = options_bool(options, "all");
    if (all && options_given(options, "from"))
        return usage_error(options, "--from and --all exclude each other");
    f.request.stream = stream_text(options->arguments[1]);
    f.request.after = all || options_given(options, "from")
                          ? (char *)(uintptr_t)options_string(options, "from")
                          : "$";
    f.request.count = (uint32_t)options_number(options, "count");
    f.request.follow = true;
    grpc_call_init(&f.call);
    f.call.on_message = on_message;
    f.call.on_end = on_end;
    f.call.owner = &f;
    enum exit_code code = follow_once(&f);
    for (size_t tried = 1;
         code == EXIT_CODE_UNREACHABLE && stream_interrupts() == 0 &&
         (f.place[0] != '\0' || (f.status.sent && tried < session->endpoints_count));
         tried++)
        code = follow_once(&f);
    grpc_call_release(&f.call);
    return code;
}
