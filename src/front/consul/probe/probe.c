/* Runs one probe.
 *
 * Invariant: it connects only to addresses in `addresses`, and only `admit` adds to those. */
#include "front/consul/probe/probe.h"

#include "front/consul/probe/lookup.h"
#include "front/consul/probe/request.h"
#include "front/consul/probe/response.h"

#include <ctype.h>

/* A timeout that fires this late means that the member itself was stalled. */
#define STALL_MS 1000u

struct probe {
    struct probe_context *context;
    const struct probe_events *events;
    void *owner;
    struct consul_definition definition; /* has only the type, timeout, origin and skip_verify */
    uint8_t origin[CONSUL_NAME_MAX];
    struct net_address address;
    struct net_address tls_address; /* with the name that the certificate must have */
    struct buffer request;

    struct lookup *lookup; /* NULL: none is running */
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    uint32_t addresses_count;
    uint32_t addresses_tried;
    struct net_stream stream;
    bool has_stream;

    struct timer timer;
    uint64_t timer_ms; /* by uv_now, like the next */
    uint64_t deadline_ms;
    struct probe_response response;

    bool decided;
    bool delivered;
    struct probe_result result;
    size_t label_size;
    struct text output; /* the label, followed by the outcome or the last failure */
    char output_storage[CONSUL_OUTPUT_MAX + 1];
};

static uint64_t now_ms(const struct probe *probe)
{
    return uv_now(probe->context->net.loop);
}

static void set_timer(struct probe *probe, uint64_t after_ms)
{
    probe->timer_ms = now_ms(probe) + after_ms;
    timer_set(probe->context->timers, &probe->timer, after_ms);
}

/* --- The end ---------------------------------------------------------------------------------- */

static void deliver(struct probe *probe)
{
    if (probe->delivered)
        return;
    probe->delivered = true;
    probe->result.output = bytes_of(probe->output.data, probe->output.size);
    probe->events->result(probe->owner, &probe->result);
}

static void finish(struct probe *probe)
{
    struct mem *mem = probe->context->net.mem;
    timer_clear(probe->context->timers, &probe->timer);
    buffer_release(&probe->request);
    deliver(probe);
    probe->events->ended(probe->owner); /* may free the context */
    mem_free(mem, probe, sizeof *probe);
}

/* Whichever of the stream, the lookup and the timer is pending then calls `finish`. */
static void decide(struct probe *probe, enum consul_health status)
{
    probe->decided = true;
    probe->result.status = status;
    timer_clear(probe->context->timers, &probe->timer);
    if (probe->has_stream)
        net_stream_close(&probe->stream);
    else if (probe->lookup == NULL)
        set_timer(probe, 0);
}

static void decide_nothing(struct probe *probe)
{
    probe->result.inconclusive = true;
    decide(probe, CONSUL_CRITICAL);
}

/* Returns the output, cut back to the label. */
static struct text *outcome(struct probe *probe)
{
    text_cut(&probe->output, probe->label_size);
    return &probe->output;
}

static void fail(struct probe *probe, const char *problem)
{
    text_add(outcome(probe), problem);
    decide(probe, CONSUL_CRITICAL);
}

static void decide_by_response(struct probe *probe)
{
    const struct probe_response *response = &probe->response;
    unsigned status = response->status;
    struct text *output = outcome(probe);
    text_bytes(output, bytes_of(response->status_text, response->status_text_size));
    if (status / 100 == 3)
        text_add(output, " (redirects are not followed; register the final URL)");
    text_add(output, " Output: ");
    text_bytes(output, bytes_of(response->body, response->body_size));
    decide(probe, status / 100 == 2 ? CONSUL_PASSING
                  : status == 429   ? CONSUL_WARNING
                                    : CONSUL_CRITICAL);
}

/* --- The connection --------------------------------------------------------------------------- */

static struct probe *probe_of(struct net_stream *stream)
{
    return container_of(stream, struct probe, stream);
}

static bool is_own_fault(const struct probe *probe, int error)
{
    /* For IPv4 this means that no local port is free. For IPv6 it usually means no route. */
    if (error == UV_EADDRNOTAVAIL)
        return probe->addresses[probe->addresses_tried - 1].ss_family == AF_INET;
    return error == UV_EMFILE || error == UV_ENFILE || error == UV_ENOMEM || error == UV_ENOBUFS;
}

/* Notes the failure of the first address. `on_closed` goes on with the next. */
static void connect_failed(struct probe *probe, int error)
{
    if (is_own_fault(probe, error)) {
        decide_nothing(probe);
        return;
    }
    if (probe->addresses_tried == 1)
        text_add(outcome(probe), uv_strerror(error));
    net_stream_close(&probe->stream);
}

static void on_lost(struct net_stream *stream, int error)
{
    struct probe *probe = probe_of(stream);
    if (!stream->answered)
        connect_failed(probe, error);
    else if (probe->response.status != 0)
        decide_by_response(probe);
    else if (error == UV_EOF)
        fail(probe, "the connection was closed before a complete response");
    else
        fail(probe, net_loop_why(stream->net, error));
}

static void on_connected(struct net_stream *stream)
{
    struct probe *probe = probe_of(stream);
    if (probe->definition.type == CONSUL_CHECK_TCP) {
        text_add(outcome(probe), "Success");
        decide(probe, CONSUL_PASSING);
        return;
    }
    uv_buf_t request = net_vector(probe->request.data, probe->request.size);
    int error = net_stream_read(stream, true);
    if (error == 0)
        error = net_stream_write(stream, &request, 1, false);
    if (error < 0)
        on_lost(stream, error);
}

static uv_buf_t on_room(struct net_stream *stream)
{
    struct probe_context *context = probe_of(stream)->context;
    return net_vector(context->input, sizeof context->input);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct probe *probe = probe_of(stream);
    if (!probe_response_feed(&probe->response, bytes))
        return;
    if (probe->response.problem != NULL)
        fail(probe, probe->response.problem);
    else
        decide_by_response(probe);
}

static void on_written(struct net_stream *stream)
{
    (void)stream;
}

static void on_closed(struct net_stream *stream);

/* Each address gets an equal share of the remaining time to accept the connection. */
static void connect_next(struct probe *probe)
{
    static const struct net_events events = {.room = on_room,
                                             .read = on_read,
                                             .connected = on_connected,
                                             .written = on_written,
                                             .lost = on_lost,
                                             .closed = on_closed};
    struct probe_context *context = probe->context;
    uint32_t left = probe->addresses_count - probe->addresses_tried;
    if (left == 0) {
        decide(probe, CONSUL_CRITICAL);
        return;
    }
    set_timer(probe, (probe->deadline_ms - min_u64(probe->deadline_ms, now_ms(probe))) / left);
    probe->has_stream = true;
    int error = net_stream_connect(&probe->stream, &context->net, &probe->tls_address,
                                   &probe->addresses[probe->addresses_tried++],
                                   context->tls[probe->definition.skip_verify], &events);
    if (error != 0)
        connect_failed(probe, error);
}

static void on_closed(struct net_stream *stream)
{
    struct probe *probe = probe_of(stream);
    probe->has_stream = false;
    if (probe->decided)
        finish(probe);
    else
        connect_next(probe);
}

static void on_timer(struct timer *timer)
{
    struct probe *probe = container_of(timer, struct probe, timer);
    uint64_t now = now_ms(probe);
    if (probe->decided) {
        finish(probe);
        return;
    }
    if (probe->response.status != 0) {
        decide_by_response(probe);
    } else if (now > probe->timer_ms + STALL_MS) {
        decide_nothing(probe);
    } else if (probe->timer_ms >= probe->deadline_ms) {
        text_print(outcome(probe), "timed out after %" PRIu64 " ms while %s",
                   probe->definition.timeout_ms,
                   probe->lookup != NULL    ? "resolving the host name"
                   : probe->stream.answered ? "waiting for a response"
                                            : "connecting");
        decide(probe, CONSUL_CRITICAL);
    } else if (probe->stream.answered) {
        set_timer(probe, probe->deadline_ms - min_u64(probe->deadline_ms, now));
    } else {
        connect_failed(probe, UV_ETIMEDOUT);
    }
    if (probe->decided && probe->lookup != NULL)
        deliver(probe);
}

/* --- The addresses ---------------------------------------------------------------------------- */

/* A refusal remains the output only if no address is allowed. */
static void admit(struct probe *probe, const struct sockaddr_storage *address)
{
    const struct sockaddr *at = (const struct sockaddr *)address;
    struct consul_ip ip;
    char name[INET6_ADDRSTRLEN] = "";
    if (consul_ip_of(at, &ip) &&
        consul_guard_allows(probe->context->guard, &probe->definition, &ip)) {
        probe->addresses[probe->addresses_count++] = *address;
        return;
    }
    (void)uv_ip_name(at, name, sizeof name);
    consul_guard_explain(&probe->definition, name, outcome(probe));
}

static void on_resolved(void *owner, const struct lookup_result *result)
{
    struct probe *probe = owner;
    probe->lookup = NULL;
    if (probe->decided) {
        finish(probe);
    } else if (result->own_fault) {
        decide_nothing(probe);
    } else if (result->problem != NULL) {
        text_print(outcome(probe), "cannot resolve %s: %s", probe->address.host, result->problem);
        decide(probe, CONSUL_CRITICAL);
    } else {
        for (uint32_t i = 0; i < result->count; i++)
            admit(probe, &result->addresses[i]);
        connect_next(probe);
    }
}

static void find_addresses(struct probe *probe)
{
    struct sockaddr_storage at;
    if (!net_address_numeric(&probe->address, &at)) {
        set_timer(probe, probe->definition.timeout_ms);
        probe->lookup = lookup_start(probe->context->net.loop, &probe->address, on_resolved, probe);
        return;
    }
    admit(probe, &at);
    if (strcmp(probe->address.host, "localhost") == 0 &&
        net_address_numeric(&(struct net_address){"::1", .port = probe->address.port}, &at))
        admit(probe, &at);
    connect_next(probe);
}

/* --- The start -------------------------------------------------------------------------------- */

/* Returns NULL, or what is wrong with the name. */
static const char *use_server_name(struct probe *probe, struct bytes name)
{
    bool valid = name.size < sizeof probe->tls_address.host;
    for (size_t i = 0; i < name.size; i++)
        valid &= isalnum(name.data[i]) || (name.data[i] != 0 && strchr("-._:", name.data[i]));
    probe->tls_address = probe->address;
    if (!probe->address.tls || name.size == 0)
        return NULL;
    (void)bytes_to_string(name, probe->tls_address.host, sizeof probe->tls_address.host);
    return valid ? NULL : "TLSServerName is not a valid host name";
}

static bool open_tls(struct probe_context *context, bool skip_verify)
{
    char storage[256];
    struct text error = text_of(storage, sizeof storage);
    return context->tls[skip_verify] != NULL ||
           net_tls_open(&(struct net_tls_config){.trusts_all = skip_verify}, &error,
                        &context->tls[skip_verify]) == STATUS_OK;
}

/* Returns NULL, or what is wrong with the definition. */
static const char *prepare(struct probe *probe, const struct consul_definition *definition)
{
    struct consul_target target;
    const char *problem = consul_target_parse(definition, &target);
    if (problem != NULL)
        return problem;
    struct text label = text_of(probe->output_storage, PROBE_LABEL_MAX);
    probe_label(definition, &target, &label);
    probe->output.size = label.size;
    text_add(&probe->output, ": ");
    probe->label_size = probe->output.size;
    probe->address = target.address;
    probe->response.to_head = bytes_is(definition->method, "HEAD");
    if (definition->type == CONSUL_CHECK_HTTP)
        probe_request_write(definition, &target, &probe->request);
    return probe->request.failed ? "the request is too large"
                                 : use_server_name(probe, definition->server_name);
}

struct probe *probe_start(struct probe_context *context, const struct consul_definition *definition,
                          const struct probe_events *events, void *owner)
{
    struct probe *probe = mem_zero(context->net.mem, sizeof *probe);
    struct bytes origin = definition->origin;
    probe->context = context;
    probe->events = events;
    probe->owner = owner;
    probe->definition = (struct consul_definition){
        .type = definition->type,
        .timeout_ms = min_u64(definition->timeout_ms, PROBE_TIMEOUT_MS_MAX),
        .origin = bytes_copy(probe->origin, bytes_take(&origin, sizeof probe->origin)),
        .skip_verify = definition->skip_verify};
    probe->output = text_of(probe->output_storage, sizeof probe->output_storage);
    buffer_init(&probe->request, context->net.mem, PROBE_REQUEST_MAX);
    timer_init(&probe->timer, on_timer);
    const char *problem = prepare(probe, definition);
    if (problem != NULL) {
        fail(probe, problem);
    } else if (probe->address.tls && !open_tls(context, definition->skip_verify)) {
        decide_nothing(probe);
    } else {
        uv_update_time(context->net.loop); /* the time spent so far is not the target's */
        probe->deadline_ms = now_ms(probe) + probe->definition.timeout_ms;
        find_addresses(probe);
    }
    return probe;
}

void probe_cancel(struct probe *probe, bool stopping)
{
    decide_nothing(probe);
    if (stopping && probe->lookup != NULL)
        lookup_abandon(probe->lookup);
    else if (stopping && !probe->has_stream)
        finish(probe); /* the server's timers will not fire again */
}

void probe_context_release(struct probe_context *context)
{
    net_tls_close(context->tls[false]);
    net_tls_close(context->tls[true]);
    net_loop_release(&context->net);
}
