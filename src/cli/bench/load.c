#include "cli/bench/load.h"

#include "cli/host.h"
#include "front/redis/resp.h"
#include "service/service.h"

#include <signal.h>

#define FIELD "data"
#define GROUP "bench"
#define FILL_BYTES 65536u /* of one pipeline of the backlog */
#define READ_COUNT 1000u  /* of a topic at once */
#define TOPIC_LENGTH 100000u

enum phase {
    PHASE_PAUSE, /* nothing new is sent */
    PHASE_FILL,
    PHASE_MEASURE,
};

struct connection {
    struct net_stream stream;
    struct load *load;
    struct resp out;
    struct buffer in;
    int64_t awaited; /* tokens, until all that was sent is answered */
    struct resp ids; /* of the entries that were taken */
    uint64_t ids_count;
    char id[STREAM_ID_TEXT_SIZE]; /* of the last entry */
    bool value_follows;
};

struct load {
    struct session *session;
    const struct load_config *config;
    const struct load_target *target;
    struct load_result *result;
    struct connection *connections; /* publishers, then consumers */
    size_t count;
    size_t open; /* handles */
    char name[40];
    uint8_t *value;
    enum phase phase;
    uint64_t sent; /* entries, in this phase */
    uint64_t began_ns;
    uint64_t heard_ns;
    uv_timer_t pace;
    uv_signal_t interrupt;
    bool interrupted;
    enum exit_code code;
};

static void fail(struct load *load, enum exit_code code, struct bytes why)
{
    if (load->code != EXIT_CODE_OK)
        return;
    fprintf(stderr, "synod bench: %s at %s: %.*s\n", load->target->name,
            load->target->endpoints[0].text, (int)why.size, (const char *)why.data);
    load->code = code;
}

static void on_lost(struct net_stream *stream, int error)
{
    fail(container_of(stream, struct connection, stream)->load, EXIT_CODE_UNREACHABLE,
         bytes_text(net_loop_why(stream->net, error)));
}

/* --- Requests ---------------------------------------------------------------------------------*/

/* Begins a command with these words, up to NULL, and `more` that the caller writes. */
static void command(struct connection *c, uint64_t more, const char *const *words)
{
    size_t begin = c->out.bytes.size;
    for (; *words != NULL; words++, more++)
        resp_text(&c->out, *words);
    resp_head_at(&c->out, begin, RESP_ARRAY, (int64_t)more);
    c->awaited++;
}

#define COMMAND(c, more, ...) command(c, more, (const char *const[]){__VA_ARGS__, NULL})

static void flush(struct net_stream *stream)
{
    struct buffer *out = &container_of(stream, struct connection, stream)->out.bytes;
    uv_buf_t bytes = uv_buf_init((char *)out->data, (unsigned)out->size);
    if (out->size == 0 || stream->writing)
        return;
    int waits = net_stream_write(stream, &bytes, 1, true);
    buffer_clear(out);
    if (waits < 0)
        on_lost(stream, waits);
}

/* How many entries a publisher may send now, and from when their latency counts: with a rate, from
 * when they were due if that is long ago, so that a stall shows in all that it has delayed. */
static uint64_t publishable(const struct load *load, uint64_t *since_ns)
{
    const struct load_config *config = load->config;
    if (load->phase == PHASE_FILL) {
        uint64_t most = 1 + FILL_BYTES / config->value_size;
        return config->backlog - load->sent < most ? config->backlog - load->sent : most;
    }
    if (config->rate != 0) {
        uint64_t due = load->began_ns + (uint64_t)((double)load->sent * 1e9 / (double)config->rate);
        if (due + 2000000 < *since_ns) /* later than our own timer explains */
            *since_ns = due;
        return due <= *since_ns ? config->batch : 0;
    }
    if (config->consumers == 0)
        return config->batch;
    uint64_t consumed = load->result->consumed / (config->topic ? config->consumers : 1);
    return load->sent < consumed + 2 * config->batch * load->count ? config->batch : 0;
}

static void publish(struct connection *c)
{
    struct load *load = c->load;
    const struct load_config *config = load->config;
    uint64_t since = uv_hrtime();
    uint64_t count = publishable(load, &since);
    store_u64(load->value, since);
    for (uint64_t i = 0; i < count; i++, load->sent++) {
        if (config->topic) {
            COMMAND(c, 4, "XADD", load->name, "MAXLEN", "~");
            resp_decimal(&c->out, TOPIC_LENGTH + config->backlog);
        } else {
            COMMAND(c, 3, "XADD", load->name);
        }
        resp_named_text(&c->out, "*", FIELD);
        resp_bulk(&c->out, bytes_of(load->value, config->value_size));
    }
}

static void consume(struct connection *c)
{
    struct load *load = c->load;
    char own[24];
    if (load->config->topic) {
        COMMAND(c, 4, "XREAD", "BLOCK", "100", "COUNT");
        resp_decimal(&c->out, READ_COUNT);
    } else if (c->ids_count == 0) {
        snprintf(own, sizeof own, "c%td", c - load->connections);
        COMMAND(c, 4, "XREADGROUP", "GROUP", GROUP, own, "BLOCK", "100", "COUNT");
        resp_decimal(&c->out, load->config->batch);
    } else { /* XACKDEL, in words that every Redis knows */
        COMMAND(c, c->ids_count, "XACK", load->name, GROUP);
        buffer_append(&c->out.bytes, buffer_bytes(&c->ids.bytes));
        COMMAND(c, c->ids_count, "XDEL", load->name);
        buffer_append(&c->out.bytes, buffer_bytes(&c->ids.bytes));
        buffer_clear(&c->ids.bytes);
        c->ids_count = 0;
        return;
    }
    resp_named_text(&c->out, "STREAMS", load->name);
    resp_text(&c->out, load->config->topic ? c->id : ">");
}

static bool is_publisher(const struct connection *c)
{
    return c < c->load->connections + c->load->config->publishers;
}

/* Gives work to those that have none; returns whether anything is under way. */
static bool go_on(struct load *load)
{
    bool busy = false;
    for (struct connection *c = load->connections; c < load->connections + load->count; c++) {
        if (c->awaited == 0 && load->phase != PHASE_PAUSE) {
            if (is_publisher(c))
                publish(c);
            else if (load->phase == PHASE_MEASURE)
                consume(c);
            flush(&c->stream);
        }
        busy |= c->awaited > 0;
    }
    return busy;
}

/* --- Answers ----------------------------------------------------------------------------------*/

/* Of the strings that a consumer gets, the one before the field is an id, the one behind a value.
 */
static void take_string(struct connection *c, struct bytes text)
{
    struct load *load = c->load;
    if (c->value_follows && text.size >= sizeof(uint64_t)) {
        histogram_record(&load->result->latency, load->heard_ns - load_u64(text.data));
        c->value_follows = false;
    } else if (!bytes_equal(text, bytes_text(FIELD))) {
        struct text id = text_of(c->id, sizeof c->id);
        text_bytes(&id, text);
    } else if (load->config->topic) {
        c->value_follows = true;
        load->result->consumed++;
    } else {
        c->value_follows = true;
        resp_text(&c->ids, c->id);
        c->ids_count++;
    }
}

static void take_token(struct connection *c, const struct resp_token *token)
{
    struct load *load = c->load;
    c->awaited += (token->type == RESP_ARRAY && token->number > 0 ? token->number : 0) - 1;
    if (token->type == RESP_ERROR)
        fail(load, EXIT_CODE_FAILED, token->text);
    if (load->phase != PHASE_MEASURE)
        return;
    if (is_publisher(c))
        load->result->published++;
    else if (token->type == RESP_BULK)
        take_string(c, token->text);
    else if (token->type == RESP_INTEGER && c->awaited == 0) /* what XDEL says */
        load->result->consumed += (uint64_t)token->number;
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct connection *c = container_of(stream, struct connection, stream);
    struct resp_token token;
    enum resp_parsed parsed;
    c->load->heard_ns = uv_hrtime();
    buffer_append(&c->in, bytes);
    struct bytes rest = buffer_bytes(&c->in);
    while ((parsed = resp_token(&rest, &token)) == RESP_WHOLE)
        take_token(c, &token);
    buffer_consume(&c->in, c->in.size - rest.size);
    if (parsed == RESP_BAD || c->in.failed)
        fail(c->load, EXIT_CODE_FAILED, bytes_text("it does not speak Redis's protocol"));
}

/* --- The run ----------------------------------------------------------------------------------*/

static uv_buf_t on_room(struct net_stream *stream)
{
    struct cli_host *client = container_of(stream->net, struct cli_host, net);
    return uv_buf_init((char *)client->grpc->read_buffer, sizeof client->grpc->read_buffer);
}

static void on_connected(struct net_stream *stream)
{
    net_stream_tune(stream, 10);
    (void)net_stream_read(stream, true);
    flush(stream);
}

static void on_closed(struct net_stream *stream)
{
    struct connection *c = container_of(stream, struct connection, stream);
    buffer_release(&c->in);
    buffer_release(&c->out.bytes);
    buffer_release(&c->ids.bytes);
    c->load->open--;
}

static void connect_next(struct load *load)
{
    static const struct net_events events = {on_room, on_read, on_connected,
                                             flush,   on_lost, on_closed};
    const struct load_target *target = load->target;
    const struct net_address *url = &target->endpoints[load->count % target->endpoints_count].url;
    struct cli_host *client = &load->session->client;
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    if (net_address_resolve(url, found, &count) != 0)
        fail(load, EXIT_CODE_UNREACHABLE, bytes_text("its name is not known"));
    if (url->tls && grpc_client_tls(client->grpc) == NULL)
        fail(load, EXIT_CODE_USAGE, bytes_text(client->grpc->tls_problem));
    if (load->code != EXIT_CODE_OK)
        return;
    struct connection *c = &load->connections[load->count++];
    *c = (struct connection){.load = load, .id = "0"};
    buffer_init(&c->in, cli_mem(), INT32_MAX);
    buffer_init(&c->out.bytes, cli_mem(), INT32_MAX);
    buffer_init(&c->ids.bytes, cli_mem(), INT32_MAX);
    if (target->login.name[0] != '\0')
        COMMAND(c, 0, "AUTH", target->login.name, target->login.password);
    COMMAND(c, 0, "PING");
    load->open++;
    int error =
        net_stream_connect(&c->stream, &client->net, url, found, client->grpc->tls, &events);
    if (error != 0)
        on_lost(&c->stream, error);
}

/* Until nothing is under way; the measurement, until its time is over. */
static void run_phase(struct load *load, enum phase phase)
{
    uint64_t patience = (load->session->timeout_ms + 100) * 1000000;
    load->phase = phase;
    load->sent = 0;
    load->began_ns = load->heard_ns = uv_hrtime();
    while (load->code == EXIT_CODE_OK && (phase == PHASE_PAUSE || !load->interrupted)) {
        uint64_t now = uv_hrtime();
        bool busy = go_on(load);
        if (phase == PHASE_MEASURE ? now - load->began_ns >= load->config->duration_ns : !busy)
            return;
        if (!busy)
            load->heard_ns = now;
        if (now - load->heard_ns > patience)
            fail(load, EXIT_CODE_FAILED, bytes_text("no answer within --timeout"));
        uv_run(&load->session->client.loop, UV_RUN_ONCE);
    }
}

/* Sends what the first connection was given, and waits for the answer. */
static void run_alone(struct load *load)
{
    flush(&load->connections->stream);
    run_phase(load, PHASE_PAUSE);
}

static void run_phases(struct load *load)
{
    const struct load_config *config = load->config;
    while (load->count < config->publishers + config->consumers && load->code == EXIT_CODE_OK) {
        connect_next(load);
        run_phase(load, PHASE_PAUSE);
    }
    if (load->code != EXIT_CODE_OK)
        return;
    if (!config->topic)
        COMMAND(load->connections, 0, "XGROUP", "CREATE", load->name, GROUP, "0", "MKSTREAM");
    run_alone(load);
    run_phase(load, PHASE_FILL);
    run_phase(load, PHASE_MEASURE);
    load->result->seconds = (double)(uv_hrtime() - load->began_ns) / 1e9;
    run_phase(load, PHASE_PAUSE);
    if (load->code != EXIT_CODE_OK) {
        fprintf(stderr, "synod bench: its stream may be left: redis-cli DEL %s\n", load->name);
        return;
    }
    COMMAND(load->connections, 0, "DEL", load->name);
    run_alone(load);
}

/* Timers are run before the loop sleeps, which it must not do then. */
static void on_pace(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

static void on_interrupt(uv_signal_t *handle, int number)
{
    (void)number;
    container_of(handle, struct load, interrupt)->interrupted = true;
}

enum exit_code load_run(struct session *session, const struct load_config *config,
                        const struct load_target *target, struct load_result *result)
{
    uv_loop_t *loop = &session->client.loop;
    size_t size = (config->publishers + config->consumers) * sizeof(struct connection);
    struct load load = {.session = session, .config = config, .target = target, .result = result};
    snprintf(load.name, sizeof load.name, "bench/%llx", (unsigned long long)uv_hrtime());
    load.connections = mem_alloc(cli_mem(), size);
    load.value = memset(mem_alloc(cli_mem(), config->value_size), 'x', config->value_size);
    uv_timer_init(loop, &load.pace);
    uv_timer_start(&load.pace, on_pace, 1, config->rate != 0 ? 1 : 10);
    uv_signal_init(loop, &load.interrupt);
    uv_signal_start(&load.interrupt, on_interrupt, SIGINT);
    run_phases(&load);
    uv_close((uv_handle_t *)&load.pace, NULL);
    uv_close((uv_handle_t *)&load.interrupt, NULL);
    for (size_t i = 0; i < load.count; i++)
        net_stream_close(&load.connections[i].stream);
    do
        uv_run(loop, UV_RUN_NOWAIT);
    while (load.open > 0);
    mem_free(cli_mem(), load.connections, size);
    mem_free(cli_mem(), load.value, config->value_size);
    return load.code;
}
