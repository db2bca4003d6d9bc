/* Drives a libsynod client from a libuv loop: polls the client's descriptor, and runs its pending
 * work before the loop sleeps. */
#include "session/host.h"

#include "session/signals.h"

#include <signal.h>
#include <stdlib.h>

static void *mem_malloc(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    (void)size_old;
    if (size_new == 0) {
        free(at);
        return NULL;
    }
    return realloc(at, size_new);
}

struct mem *session_mem(void)
{
    static struct mem mem = {.resize = mem_malloc};
    return &mem;
}

static void on_readable(uv_poll_t *handle, int status, int events)
{
    (void)status;
    (void)events;
    client_run_once(container_of(handle, struct session_host, readable)->synod, 0);
}

static void on_before_sleep(uv_prepare_t *handle)
{
    struct session_host *host = container_of(handle, struct session_host, before_sleep);
    grpc_client_flush(host->grpc);
    if (client_sleep_ms(host->synod, GRPC_NEVER) != 0)
        return;
    client_run_once(host->synod, 0);
    uv_stop(&host->loop); /* the caller's wait may be over */
}

static void on_tick(uv_timer_t *timer)
{
    const struct session_host *host = container_of(timer, struct session_host, tick);
    if (host->on_tick != NULL)
        host->on_tick(host->owner);
}

void session_host_init(struct session_host *host, struct synod *client)
{
    signal(SIGPIPE, SIG_IGN); /* a broken pipe is an error of its write */
    host->synod = client != NULL ? client : synod_open(&(struct synod_config){0}, NULL);
    if (host->synod == NULL || uv_loop_init(&host->loop) != 0 ||
        uv_poll_init(&host->loop, &host->readable, synod_fd(host->synod)) != 0)
        panic("cannot create an event loop");
    host->grpc = &host->synod->grpc;
    host->on_tick = NULL;
    net_loop_init(&host->net, &host->loop, session_mem());
    uv_prepare_init(&host->loop, &host->before_sleep);
    uv_timer_init(&host->loop, &host->tick);
    uv_poll_start(&host->readable, UV_READABLE, on_readable);
    uv_prepare_start(&host->before_sleep, on_before_sleep);
    uv_timer_start(&host->tick, on_tick, GRPC_TICK_MS, GRPC_TICK_MS);
}

void session_host_poll_transport(struct session_host *host)
{
    uv_poll_stop(&host->readable);
    grpc_client_flush(host->grpc);
    uv_update_time(&host->loop);
    int timeout = uv_backend_timeout(&host->loop);
    if (timeout == 0)
        uv_run(&host->loop, UV_RUN_NOWAIT);
    grpc_client_poll(host->grpc, timeout);
}

static void on_signal(uv_signal_t *handle, int number)
{
    (void)number;
    *(bool *)handle->data = true;
}

void session_host_catch(struct session_host *host, uv_signal_t *handle, int number, bool *caught)
{
    uv_signal_init(&host->loop, handle);
    handle->data = caught;
    uv_signal_start(handle, on_signal, number);
}

/* `spared`: a host whose own handles stay; or NULL. */
static void close_handle(uv_handle_t *handle, void *spared)
{
    const struct session_host *host = spared;
    const void *it = handle;
    bool own =
        host != NULL && (it == &host->readable || it == &host->before_sleep || it == &host->tick);
    if (!own && !uv_is_closing(handle))
        uv_close(handle, NULL);
}

void session_host_close_handles(struct session_host *host)
{
    uv_walk(&host->loop, close_handle, host);
    signals_keep_fatal();
    uv_run(&host->loop, UV_RUN_NOWAIT);
}

void session_host_release(struct session_host *host)
{
    uv_walk(&host->loop, close_handle, NULL);
    signals_keep_fatal();
    uv_run(&host->loop, UV_RUN_DEFAULT);
    uv_loop_close(&host->loop);
    net_loop_release(&host->net);
    synod_close(host->synod);
}
