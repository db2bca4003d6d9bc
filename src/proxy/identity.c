/* The identity of forwarded calls. The proxy authenticates no client itself: it forwards each
 * call's token.
 *
 * A member takes the name in the connection's certificate as the user of a call without a token.
 * That certificate is the proxy's, so only a gRPC client with the same name may use it. For other
 * clients, the proxy adds a header that makes the member ignore the certificate. */
#include "proxy/internal.h"

#include "net/secure.h"

#define NO_TOKEN "none" /* invalid, and ignored while authentication is disabled */
#define WARN_EVERY_MS 60000

void identity_refresh(struct proxy *proxy)
{
    char name[sizeof proxy->certificate_name];
    struct text text = text_of(name, sizeof name);
    X509 *certificate = proxy->config.endpoints_tls.certificate == NULL
                            ? NULL
                            : SSL_CTX_get0_certificate(tls_context(proxy->client.tls));
    if (certificate == NULL || !verify_common_name(certificate, &text))
        text_cut(&text, 0);
    if (strcmp(name, proxy->certificate_name) == 0)
        return;
    memcpy(proxy->certificate_name, name, text.size + 1);
    if (!proxy->routing)
        return;
    /* Open connections still carry the previous name. */
    upstream_reconnect(proxy->route.cluster, "the proxy's certificate has a new name");
    if (proxy->route.target.upstream != NULL)
        upstream_reconnect(proxy->route.target.upstream, "the proxy's certificate has a new name");
    if (proxy->route.etcd != NULL)
        upstream_reconnect(proxy->route.etcd, "the proxy's certificate has a new name");
}

static bool needs_masking(const struct call *call)
{
    const struct proxy *proxy = proxy_of(call->front);
    const struct stream *stream = &call->stream;
    bool same_name = !stream->ignores_certificate && stream->session->certified.size > 0 &&
                     bytes_is(stream->session->certified, proxy->certificate_name);
    return stream->token.size == 0 && proxy->config.endpoints_tls.certificate != NULL &&
           !same_name && proxy->methods[call_method(call)->number].forwarding != FORWARD_LOGIN;
}

struct grpc_field identity_field(const struct call *call, enum server_kind kind)
{
    if (call->stream.token.size > 0)
        return (struct grpc_field){"token", buffer_bytes(&call->stream.token), true};
    if (!needs_masking(call))
        return (struct grpc_field){0};
    /* etcd ignores the certificate of its own JSON gateway, which it knows by this header. */
    return kind == SERVER_ETCD ? (struct grpc_field){"grpcgateway-accept", bytes_text("*/*"), false}
                               : (struct grpc_field){"token", bytes_text(NO_TOKEN), false};
}

struct failure identity_failure(const struct call *call, const struct grpc_status *status)
{
    struct proxy *proxy = proxy_of(call->front);
    if (!needs_masking(call) ||
        (status->code != GRPC_UNAUTHENTICATED && status->error != ERROR_NO_USER))
        return (struct failure){(enum grpc_code)status->code, status->message};
    if (proxy->warned_ms == 0 || proxy_now(proxy) >= proxy->warned_ms + WARN_EVERY_MS) {
        char line[1024];
        struct text fields = text_of(line, sizeof line);
        proxy->warned_ms = proxy_now(proxy);
        log_field_text(&fields, "remote-addr", call->stream.session->remote);
        log_field_text(&fields, "proxy-common-name", proxy->certificate_name);
        proxy_log(proxy, LOG_WARN,
                  "refused a client without a token: it needs a password, or a certificate with "
                  "the same common name as the proxy's --cert",
                  line);
    }
    return call_failure(call, STATUS_OK, REFUSAL_USER_EMPTY);
}
