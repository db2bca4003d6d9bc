/* synod status --may-stop (may_stop.h). It reads /status.json over HTTP, because the metrics port
 * needs no certificate, but serves no gRPC. */
#include "cli/status/may_stop.h"

#include "net/http/client.h"
#include "roster/may_stop.h"

#define DOCUMENT_MAX ((size_t)1 << 20)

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
                                                .target = bytes_text("/status.json")};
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
    const char *name = field_text(status_member(document, field_id(document, "member")), "name");
    const json_t *verdict = json_object_get(document, "verdict");
    const char *headline = field_text(verdict, "text");
    if (session->json) {
        const char *kind =
            field_text(json_array_get(json_object_get(verdict, "findings"), 0), "kind");
        json_t *answer = json_pack("{ss sb ss ss}", "name", name, "may_stop", may, "text", headline,
                                   "kind", kind);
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
