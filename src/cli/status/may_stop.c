/* synod status --may-stop (may_stop.h). It reads /status.json over HTTP, because the metrics port
 * needs no certificate, but serves no gRPC. */
#include "cli/status/may_stop.h"

#include "net/http/client.h"

#define DOCUMENT_MAX ((size_t)1 << 20)
#define ELECTION_MS 5000 /* as the monitor allows with the default election timeout */

static const json_t *own_entry(const json_t *document)
{
    return status_member(document, field_id(document, "member"));
}

static bool is_electing(const json_t *document)
{
    const char *headline = field_text(json_object_get(document, "verdict"), "text");
    const json_t *history = json_object_get(document, "history");
    bool led = false;
    for (size_t i = 0; i < json_array_size(history); i++) {
        const json_t *sample = json_array_get(history, i);
        led |= json_integer_value(json_array_get(sample, 0)) < ELECTION_MS &&
               json_integer_value(json_array_get(sample, 3)) != 0;
    }
    return led && bytes_begin(bytes_text(headline), bytes_text("No leader"));
}

/* Release 0.5 does not say which members are needed, so in a degraded cluster all voters are. */
static bool may_stop_by_margin(const json_t *document)
{
    const json_t *verdict = json_object_get(document, "verdict");
    const char *role = field_text(json_object_get(own_entry(document), "report"), "role");
    if (strcmp(role, "learner") == 0 || strcmp(role, "installing") == 0 ||
        strcmp(role, "diverged") == 0 || json_array_size(json_object_get(document, "members")) <= 2)
        return true;
    if (strcmp(field_text(verdict, "health"), "degraded") == 0)
        return field_number(verdict, "failures_tolerated") > 0;
    return !is_electing(document);
}

bool may_stop(const json_t *document)
{
    const json_t *answer = json_object_get(own_entry(document), "may_stop");
    return answer != NULL ? json_is_true(answer) : may_stop_by_margin(document);
}

const json_t *status_member_named(const json_t *document, const char *name)
{
    size_t i = 0;
    while (status_member_at(document, i) != NULL &&
           strcmp(field_text(status_member_at(document, i), "name"), name) != 0)
        i++;
    return status_member_at(document, i);
}

bool may_stop_other(const json_t *document, const char *name)
{
    const json_t *entry = status_member_named(document, name);
    const json_t *answer = json_object_get(entry, "may_stop");
    if (entry == NULL || answer != NULL)
        return json_is_true(answer);
    return !json_is_true(json_object_get(entry, "alive")) ||
           json_array_size(json_object_get(document, "members")) <= 2 ||
           field_number(json_object_get(document, "verdict"), "failures_tolerated") > 0;
}

/* NULL after a message. */
static json_t *fetch(struct session *session)
{
    struct http_client client = {.net = &session->client.net,
                                 .address = session->endpoints[0].url,
                                 .options = {.body_max = DOCUMENT_MAX}};
    if (client.address.tls && (client.tls = grpc_client_tls(session->client.grpc)) == NULL) {
        print_safely(stderr, "synod status: %s\n", session->client.grpc->tls_problem);
        return NULL;
    }
    const struct http_client_request request = {.method = bytes_text("GET"),
                                                .target = bytes_text("/status.json?history")};
    const struct http_reply *reply = http_client_fetch(&client, &request, session->timeout_ms);
    json_t *document = reply->outcome == HTTP_OUTCOME_OK && reply->status == 200
                           ? json_loadb((const char *)reply->body.data, reply->body.size, 0, NULL)
                           : NULL;
    if (field_text(json_object_get(document, "verdict"), "health")[0] == '\0') {
        print_safely(stderr,
                     "synod status: no status from %s: %s. Give one of the member's "
                     "--listen-metrics-urls\n",
                     session->endpoints[0].text,
                     client.error != 0 ? client.why : "it does not serve /status.json");
        json_decref(document);
        document = NULL;
    }
    http_client_release(&client);
    return document;
}

enum exit_code may_stop_ask(struct session *session, const struct options *options)
{
    if (session->endpoints_count != 1 || options_bool(options, "watch") ||
        options_bool(options, "per-endpoint")) {
        fputs("synod status: --may-stop takes one endpoint, a member's metrics URL, and neither "
              "--watch nor --per-endpoint\n",
              stderr);
        return EXIT_CODE_USAGE;
    }
    json_t *document = fetch(session);
    if (document == NULL)
        return EXIT_CODE_UNREACHABLE;
    bool may = may_stop(document);
    const char *name = field_text(own_entry(document), "name");
    const char *headline = field_text(json_object_get(document, "verdict"), "text");
    if (session->json) {
        json_t *answer = json_pack("{ss sb ss}", "name", name, "may_stop", may, "text", headline);
        json_dumpf(answer, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
        json_decref(answer);
        putchar('\n');
    } else {
        print_safely(stdout, "%s %s (%s)\n", name[0] != '\0' ? name : "this member",
                     may ? "may stop" : "must not stop: the cluster cannot spare it now", headline);
    }
    json_decref(document);
    return may ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}
