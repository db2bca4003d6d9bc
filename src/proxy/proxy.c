/* Opening and stopping the proxy, and running the gRPC client on the server's loop. */
#include "proxy/internal.h"

#include "world/real.h"

#include <errno.h>

#define TICK_MS 25
#define SWEEP_MS 500
#define STOP_MS 5000

void proxy_log(struct proxy *proxy, enum log_level level, const char *message, const char *fields)
{
    log_write(proxy->config.log, level, "proxy", message, fields);
}

static void on_front_log(void *owner, enum log_level level, const char *message, const char *fields)
{
    proxy_log(owner, level, message, fields);
}

static void on_renewed(void *owner, const char *certificate, const char *problem)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "certificate", certificate);
    if (problem != NULL)
        log_field_text(&fields, "reason", problem);
    proxy_log(owner, problem == NULL ? LOG_INFO : LOG_WARN,
              problem == NULL ? "reloaded certificates"
                              : "cannot reload certificates; the previous ones remain in use",
              line);
}

/* --- Stopping --------------------------------------------------------------------------------- */

static void release(struct proxy *proxy)
{
    if (--proxy->handles > 0)
        return;
    if (proxy->routing)
        route_close(&proxy->route);
    grpc_client_release(&proxy->client);
    net_tls_close(proxy->clients_tls);
    mem_free(proxy->mem, proxy, sizeof *proxy);
}

static void on_handle_closed(uv_handle_t *handle)
{
    release(handle->data);
}

static void on_front_closed(void *owner)
{
    release(owner);
}

static void close_all(struct proxy *proxy)
{
    if (proxy->poll.data != NULL)
        uv_close((uv_handle_t *)&proxy->poll, on_handle_closed);
    uv_close((uv_handle_t *)&proxy->prepare, on_handle_closed);
    uv_close((uv_handle_t *)&proxy->tick, on_handle_closed);
    if (proxy->front != NULL) {
        proxy->handles++;
        front_close(proxy->front, on_front_closed, proxy);
    }
}

void proxy_stop(struct proxy *proxy)
{
    proxy->stop_ms = grpc_client_clock(&proxy->client) + STOP_MS;
    if (proxy->routing)
        front_stop(proxy->front);
    else
        close_all(proxy);
}

/* --- The loop --------------------------------------------------------------------------------- */

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct proxy *proxy = poll->data;
    (void)status;
    (void)events;
    grpc_client_poll(&proxy->client, 0);
}

static void on_tick(uv_timer_t *timer)
{
    struct proxy *proxy = timer->data;
    grpc_client_poll(&proxy->client, 0);
    proxy->changed = true;
    if (proxy_now(proxy) >= proxy->swept_ms + SWEEP_MS) {
        proxy->swept_ms = proxy_now(proxy);
        relays_sweep(proxy);
        identity_refresh(proxy);
    }
    if (proxy->stop_ms != 0 &&
        (front_calls(proxy->front) == 0 || proxy_now(proxy) >= proxy->stop_ms))
        close_all(proxy);
}

/* Runs just before the loop sleeps, so all calls of one iteration leave in one write. */
static void on_prepare(uv_prepare_t *prepare)
{
    struct proxy *proxy = prepare->data;
    do {
        if (proxy->changed) {
            proxy->changed = false;
            route_maintain(&proxy->route);
            relays_resume(proxy);
        }
        grpc_client_flush(&proxy->client);
    } while (proxy->changed);
    uint64_t tick_ms = proxy_now(proxy) < proxy->route.hurry_ms ? PROXY_TICK_FAST_MS : TICK_MS;
    if (tick_ms != uv_timer_get_repeat(&proxy->tick))
        (void)uv_timer_start(&proxy->tick, on_tick, tick_ms, tick_ms);
}

/* --- Opening ---------------------------------------------------------------------------------- */

static bool check_urls(struct proxy_urls urls, const char *flag, struct text *error, bool *tls)
{
    if (urls.count > PROXY_URLS_MAX)
        return text_fail(error, "too many URLs in --%s: the limit is %u", flag, PROXY_URLS_MAX);
    for (size_t i = 0; i < urls.count; i++) {
        struct net_address address;
        const char *problem = net_address_parse_as(urls.of[i], "http", &address);
        if (problem != NULL)
            return text_fail(error, "--%s: \"%s\" is not a URL such as http://127.0.0.1:23790: %s",
                             flag, urls.of[i], problem);
        *tls |= address.tls;
    }
    return true;
}

static bool check_config(const struct proxy *proxy, struct text *error)
{
    const struct proxy_config *config = &proxy->config;
    bool tls = false;
    bool advertised_tls = false;
    if (!upstream_check(proxy, config->endpoints, error))
        return text_fail(error, " (--endpoints)");
    if (config->etcd.count > 0 && !upstream_check(proxy, config->etcd, error))
        return text_fail(error, " (--from-etcd)");
    if (config->etcd.count > 0 && config->prefix.size > 0)
        return text_fail(
            error, "--from-etcd and --prefix are mutually exclusive: an import moves all keys");
    if (config->target.count > 0 && !upstream_check(proxy, config->target, error))
        return text_fail(error, " (--to)");
    if (config->etcd.count > 0 && config->target.count > 0)
        return text_fail(error, "--from-etcd and --to are mutually exclusive: list the target of "
                                "an import in --endpoints");
    if (config->prefix.size > FENCE_PREFIX_MAX)
        return text_fail(error, "--prefix may have at most %u bytes", FENCE_PREFIX_MAX);
    if (config->listen.count == 0)
        return text_fail(error, "--listen-client-urls needs at least one URL");
    if (!check_urls(config->listen, "listen-client-urls", error, &tls))
        return false;
    if (config->clients_tls.asks && !tls)
        return text_fail(error, "client certificates need an https:// URL in --listen-client-urls");
    if (!check_urls(config->listen_metrics, "listen-metrics-urls", error, &tls) ||
        !check_urls(config->advertised, "advertise-client-urls", error, &advertised_tls))
        return false;
    return !tls || config->clients_tls.certificate != NULL ||
           text_fail(error, "listening with TLS needs --cert-file and --key-file");
}

static enum status open_tls(struct proxy *proxy, struct text *error)
{
    struct net_tls_config *clients = &proxy->config.clients_tls;
    struct net_tls_config *members = &proxy->client.tls_config;
    *members = proxy->config.endpoints_tls;
    members->http2 = clients->accepts = true;
    members->owner = clients->owner = proxy;
    members->on_renewed = clients->on_renewed = on_renewed;
    if ((members->certificate != NULL || members->trusted != NULL) &&
        grpc_client_tls(&proxy->client) == NULL) {
        text_add(error, proxy->client.tls_problem);
        return STATUS_IO;
    }
    identity_refresh(proxy);
    if (clients->certificate != NULL &&
        net_tls_open(clients, error, &proxy->clients_tls) != STATUS_OK)
        return STATUS_IO;
    return STATUS_OK;
}

static enum status open_front(struct proxy *proxy, struct text *error)
{
    const struct proxy_config *config = &proxy->config;
    uint32_t count = 0;
    for (size_t i = 0; i < config->listen.count; i++)
        proxy->listen_urls[count++] = config->listen.of[i];
    for (size_t i = 0; i < config->listen_metrics.count; i++)
        proxy->listen_urls[count++] = config->listen_metrics.of[i];
    const struct front_config front = {
        .loop = config->loop,
        .log = on_front_log,
        .log_owner = proxy,
        .mem = proxy->mem,
        .api = &proxy_api,
        .client_urls = config->advertised.of,
        .client_urls_count = (uint32_t)config->advertised.count,
        .hosts = config->hosts.of,
        .hosts_count = config->hosts.count,
        .listen_urls = proxy->listen_urls,
        .listen_urls_count = count,
        .pages_urls_count = (uint32_t)config->listen_metrics.count,
        .tls = proxy->clients_tls,
        .members_tls = config->endpoints_tls.certificate != NULL ? proxy->client.tls : NULL,
        .request_bytes_max = config->request_bytes_max,
        .streams_max = config->streams_max,
        .keepalive_interval_ms = config->keepalive_interval_ms,
        .keepalive_timeout_ms = config->keepalive_timeout_ms,
        .connections_max = config->connections_max,
        .input_bytes_max = config->input_bytes_max,
        .output_bytes_max = config->output_bytes_max,
    };
    return front_open(&front, error, &proxy->front) == STATUS_OK ? STATUS_OK : STATUS_IO;
}

enum status proxy_open(const struct proxy_config *config, struct text *error,
                       struct proxy **ret_proxy)
{
    struct proxy *proxy = *ret_proxy = mem_zero(mem_system(), sizeof *proxy);
    proxy->config = *config;
    proxy->mem = mem_system();
    list_init(&proxy->waiting);
    list_init(&proxy->blocked);
    (void)uv_prepare_init(config->loop, &proxy->prepare);
    (void)uv_timer_init(config->loop, &proxy->tick);
    proxy->prepare.data = proxy->tick.data = proxy;
    proxy->handles = 2;
    if (!grpc_client_init(&proxy->client) ||
        uv_poll_init(config->loop, &proxy->poll, proxy->client.epoll) != 0) {
        text_print(error, "cannot create an event queue: %s", uv_strerror(-errno));
        return STATUS_IO;
    }
    proxy->poll.data = proxy;
    proxy->handles++;
    /* libuv runs the newest prepare handle first, so this one follows the server's. */
    (void)uv_prepare_start(&proxy->prepare, on_prepare);
    enum status status = check_config(proxy, error) ? open_tls(proxy, error) : STATUS_INVALID;
    if (status == STATUS_OK)
        status = open_front(proxy, error);
    if (status != STATUS_OK)
        return status;
    struct text scope = text_of(proxy->scope, sizeof proxy->scope);
    text_hex_bytes(&scope, config->prefix);
    route_open(&proxy->route, proxy);
    proxy->routing = true;
    (void)uv_poll_start(&proxy->poll, UV_READABLE, on_readable);
    (void)uv_timer_start(&proxy->tick, on_tick, TICK_MS, TICK_MS);
    return STATUS_OK;
}
