/* synod bench queue and synod bench topic. They use the Redis protocol, so the same commands
 * measure Synod and Redis. Each connection has one pipeline in flight. Publishers are throttled by
 * the consumers (or by a rate), so the stream keeps its length. */
#include "cli/bench/bench.h"
#include "cli/cli.h"
#include "front/redis/resp.h"
#include "service/stream/command.h"
#include "session/dial.h"

#define FIELD "data"
#define GROUP "bench"
#define FILL_BYTES 65536u /* of one pipeline of the backlog */
#define READ_COUNT 1000u  /* of a topic at once */
#define TOPIC_LENGTH 100000u

#define NUMBER(name_, preset_, least, most)                                                        \
    .name = (name_), .kind = OPTION_NUMBER, .preset = (preset_), .minimum = (least),               \
    .maximum = (most)

static const struct option flags[] = {
    {.group = "Load",
     NUMBER("publishers", "32", 1, 10000),
     .help = "number of publisher connections"},
    {NUMBER("consumers", "64", 0, 10000),
     .help = "number of consumer connections; 0 only publishes"},
    {NUMBER("batch", "10", 1, 1000), .help = "entries per publish, read or acknowledgement"},
    {NUMBER("value-size", "128", 8, 1 << 20), .help = "entry size in bytes"},
    {NUMBER("backlog", NULL, 0, INT32_MAX), .help = "entries to publish before measuring"},
    {NUMBER("rate", NULL, 0, INT32_MAX),
     .help = "entries published per second (default: as fast as they are consumed)"},
    {"duration", OPTION_DURATION, .preset = "10s", .minimum = 1000000, .maximum = INT64_MAX,
     .help = "measurement time for each server"},
    {"redis", OPTION_STRING, .hint = "URL",
     .help = "also measure this Redis server: redis[s]://[USER:PASSWORD@]HOST:PORT"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "bench",
    .summary = "measure a queue or a topic, optionally compared with Redis",
    .arguments = "queue | topic",
    .description =
        "queue: each entry is published (XADD), read by one consumer (XREADGROUP),\n"
        "acknowledged and deleted (XACK, XDEL). topic: every consumer reads every entry\n"
        "(XREAD). Latency is measured from publication to delivery, so it includes time spent\n"
        "in a backlog.\n"
        "The benchmark creates a stream under bench/ and deletes it at the end, even after\n"
        "Ctrl-C.\n"
        "Exit codes: 0 success, 1 a command failed, 2 usage error, 4 cannot connect.\n",
    .examples = "  synod bench queue --redis redis://127.0.0.1:6379\n"
                "  synod bench queue --backlog 5000000\n"
                "  synod bench queue --rate 10000 --json\n"
                "  synod bench topic --consumers 8 --batch 100\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

struct load_config {
    bool topic; /* every consumer reads every entry; otherwise they are one group */
    uint64_t publishers;
    uint64_t consumers;
    uint64_t batch;
    uint64_t value_size; /* at least 8: it begins with the time */
    uint64_t backlog;    /* entries that are published beforehand */
    uint64_t rate;       /* entries a second; 0: as many as are consumed */
    uint64_t duration_ns;
};

struct load_target {
    const char *name;
    const struct grpc_endpoint *endpoints;
    size_t endpoints_count;
    struct login login;
    /* What was measured. */
    double seconds;
    uint64_t published;
    uint64_t consumed;        /* read from a topic; taken from a queue, settled and deleted */
    struct histogram latency; /* nanoseconds from sending an entry to receiving it */
};

enum phase {
    PHASE_PAUSE, /* nothing new is sent */
    PHASE_FILL,
    PHASE_MEASURE,
};

struct connection {
    struct dial dial;
    struct load *load;
    struct resp out;
    int64_t awaited; /* RESP tokens, until all commands are answered */
    struct resp ids; /* of the entries that were taken */
    uint64_t ids_count;
    char id[STREAM_ID_TEXT_SIZE]; /* of the last entry */
    bool value_follows;
};

struct load {
    struct session *session;
    const struct load_config *config;
    struct load_target *target;
    struct connection *connections; /* publishers, then consumers */
    size_t count;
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

/* --- Requests ---------------------------------------------------------------------------------*/

/* Begins a command with these words, up to NULL, and `more` that the caller writes. */
static void command(struct connection *c, uint64_t more, const char *const *words)
{
    size_t begin = c->out.bytes.size;
    for (; *words != NULL; words++, more++)
        resp_text(&c->out, *words);
    resp_header_at(&c->out, begin, RESP_ARRAY, (int64_t)more);
    c->awaited++;
}

#define COMMAND(c, more, ...) command(c, more, (const char *const[]){__VA_ARGS__, NULL})

/* How many entries a publisher may send now, and from when their latency counts. With a rate,
 * overdue entries count from when they were due, so that a stall shows in all that it delays. */
static uint64_t publishable(const struct load *load, uint64_t *since_ns)
{
    const struct load_config *config = load->config;
    if (load->phase == PHASE_FILL)
        return min_u64(config->backlog - load->sent, 1 + FILL_BYTES / config->value_size);
    if (config->rate != 0) {
        uint64_t due = load->began_ns + (uint64_t)((double)load->sent * 1e9 / (double)config->rate);
        if (due + 2000000 < *since_ns) /* later than our own timer explains */
            *since_ns = due;
        return due <= *since_ns ? config->batch : 0;
    }
    if (config->consumers == 0)
        return config->batch;
    uint64_t consumed = load->target->consumed / (config->topic ? config->consumers : 1);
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
    } else { /* XACKDEL, in commands that every Redis has */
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

/* --- Answers ----------------------------------------------------------------------------------*/

/* Among a consumer's strings, the one before the field name is an ID, and the one after a value. */
static void take_string(struct connection *c, struct bytes text)
{
    struct load *load = c->load;
    if (c->value_follows && text.size >= sizeof(uint64_t)) {
        histogram_record(&load->target->latency, c->dial.heard_ns - load_u64(text.data));
        c->value_follows = false;
    } else if (!bytes_is(text, FIELD)) {
        struct text id = text_of(c->id, sizeof c->id);
        text_bytes(&id, text);
    } else if (load->config->topic) {
        c->value_follows = true;
        load->target->consumed++;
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
        load->target->published++;
    else if (token->type == RESP_BULK)
        take_string(c, token->text);
    else if (token->type == RESP_INTEGER && c->awaited == 0) /* the reply to XDEL */
        load->target->consumed += (uint64_t)token->number;
}

static void take_answers(struct connection *c)
{
    struct bytes rest = buffer_bytes(&c->dial.input);
    struct resp_token token;
    enum resp_parsed parsed = RESP_WHOLE;
    while (rest.size > 0 && (parsed = resp_token(&rest, &token)) == RESP_WHOLE)
        take_token(c, &token);
    if (rest.size < c->dial.input.size) {
        buffer_consume(&c->dial.input, c->dial.input.size - rest.size);
        c->load->heard_ns = c->dial.heard_ns;
    }
    if (parsed == RESP_BAD)
        fail(c->load, EXIT_CODE_FAILED, bytes_text("the server does not speak the Redis protocol"));
    if (c->dial.why[0] != '\0')
        fail(c->load, EXIT_CODE_UNREACHABLE, bytes_text(c->dial.why));
}

/* --- The run ----------------------------------------------------------------------------------*/

/* Gives work to idle connections; returns whether any command is in flight. */
static bool go_on(struct load *load)
{
    bool busy = false;
    for (struct connection *c = load->connections; c < load->connections + load->count; c++) {
        take_answers(c);
        if (c->awaited == 0 && load->phase != PHASE_PAUSE) {
            if (is_publisher(c))
                publish(c);
            else if (load->phase == PHASE_MEASURE)
                consume(c);
        }
        dial_send(&c->dial, &c->out.bytes);
        busy |= c->awaited > 0;
    }
    return busy;
}

static void connect_next(struct load *load)
{
    const struct load_target *target = load->target;
    const struct net_address *url = &target->endpoints[load->count % target->endpoints_count].url;
    struct session_host *client = &load->session->client;
    if (url->tls && grpc_client_tls(client->grpc) == NULL) {
        fail(load, EXIT_CODE_USAGE, bytes_text(client->grpc->tls_problem));
        return;
    }
    struct connection *c = &load->connections[load->count++];
    *c = (struct connection){.load = load, .id = "0"};
    dial_open(&c->dial, client, url, client->grpc->tls);
    buffer_init(&c->out.bytes, session_mem(), INT32_MAX);
    buffer_init(&c->ids.bytes, session_mem(), INT32_MAX);
    if (target->login.name[0] != '\0')
        COMMAND(c, 0, "AUTH", target->login.name, target->login.password);
    COMMAND(c, 0, "PING");
}

/* Runs until no command is in flight; PHASE_MEASURE runs for its duration. */
static void run_phase(struct load *load, enum phase phase)
{
    uint64_t timeout_ns = (load->session->timeout_ms + 100) * 1000000;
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
        if (now - load->heard_ns > timeout_ns)
            fail(load, EXIT_CODE_FAILED, bytes_text("no response within --timeout"));
        uv_run(&load->session->client.loop, UV_RUN_ONCE);
    }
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
    run_phase(load, PHASE_PAUSE);
    run_phase(load, PHASE_FILL);
    run_phase(load, PHASE_MEASURE);
    load->target->seconds = (double)(uv_hrtime() - load->began_ns) / 1e9;
    run_phase(load, PHASE_PAUSE);
    if (load->code != EXIT_CODE_OK) {
        fprintf(stderr,
                "synod bench: the benchmark's stream may still exist; delete it with: redis-cli "
                "DEL %s\n",
                load->name);
        return;
    }
    COMMAND(load->connections, 0, "DEL", load->name);
    run_phase(load, PHASE_PAUSE);
}

/* Timers run just before the loop polls. Stopping it keeps it from sleeping with work due. */
static void on_pace(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

/* Makes a stream, runs the load on it, and deletes it. Prints any failure. */
static enum exit_code load_run(struct session *session, const struct load_config *config,
                               struct load_target *target)
{
    uv_loop_t *loop = &session->client.loop;
    size_t size = (config->publishers + config->consumers) * sizeof(struct connection);
    struct load load = {.session = session, .config = config, .target = target};
    snprintf(load.name, sizeof load.name, "bench/%llx", (unsigned long long)uv_hrtime());
    load.connections = mem_alloc(session_mem(), size);
    load.value = memset(mem_alloc(session_mem(), config->value_size), 'x', config->value_size);
    uv_timer_init(loop, &load.pace);
    uv_timer_start(&load.pace, on_pace, 1, config->rate != 0 ? 1 : 10);
    session_host_catch(&session->client, &load.interrupt, SIGINT, &load.interrupted);
    run_phases(&load);
    for (struct connection *c = load.connections; c < load.connections + load.count; c++) {
        dial_close(&c->dial);
        buffer_release(&c->out.bytes);
        buffer_release(&c->ids.bytes);
    }
    session_host_close_handles(&session->client);
    mem_free(session_mem(), load.connections, size);
    mem_free(session_mem(), load.value, config->value_size);
    return load.code;
}

/* --- The command ------------------------------------------------------------------------------ */

static bool parse_redis(const char *url, struct grpc_endpoint *endpoint, struct login *login)
{
    char space[sizeof *login];
    bool tls = strncmp(url, "rediss://", strlen("rediss://")) == 0;
    if (!tls && strncmp(url, "redis://", strlen("redis://")) != 0)
        return false;
    const char *host = strchr(url, '/') + 2;
    const char *at = strrchr(host, '@');
    if (at != NULL) {
        snprintf(space, sizeof space, "%s%.*s", *host == ':' ? "default" : "", (int)(at - host),
                 host);
        if (!login_split(space, login))
            return false;
        host = at + 1;
    }
    return strchr(host, ':') != NULL &&
           grpc_endpoint_parse(host, tls, endpoint, space, sizeof space);
}

/* The headline rate: consumed entries, or published ones if there are no consumers. */
static double rate_of(const struct load_config *config, const struct load_target *target)
{
    return (double)(config->consumers == 0 ? target->published : target->consumed) /
           target->seconds;
}

static void print_json(const struct load_target *targets, size_t count)
{
    struct json json = json_begin();
    for (const struct load_target *at = targets; at < targets + count; at++) {
        json_object_begin(&json, at->name);
        json_double(&json, "seconds", at->seconds);
        json_double(&json, "published_per_second", (double)at->published / at->seconds);
        json_double(&json, "consumed_per_second", (double)at->consumed / at->seconds);
        latency_json(&json, &at->latency);
        json_object_end(&json);
    }
    json_end(&json);
}

static void print_table(const struct load_config *config, const struct load_target *targets,
                        size_t count)
{
    const char *const titles[] = {"SERVER", ">PUBLISHED/S",
                                  config->topic ? ">READ/S" : ">SETTLED/S", LATENCY_TITLES, NULL};
    struct table table;
    printf("%s: %" PRIu64 " publishing, %" PRIu64 " consuming, batches of %" PRIu64
           ", entries of %" PRIu64 " B, backlog %" PRIu64 "\n\n",
           config->topic ? "topic" : "queue", config->publishers, config->consumers, config->batch,
           config->value_size, config->backlog);
    table_init(&table, titles);
    for (const struct load_target *at = targets; at < targets + count; at++) {
        table_cell(&table, "%s", at->name);
        count_cell(&table, (double)at->published / at->seconds);
        count_cell(&table, (double)at->consumed / at->seconds);
        latency_cells(&table, &at->latency);
    }
    table_print(&table, stdout);
    table_release(&table);
    if (count == 2 && rate_of(config, &targets[1]) > 0)
        printf("\nsynod / redis: %.2f\n", rate_of(config, targets) / rate_of(config, &targets[1]));
}

static enum exit_code run(struct session *session, const struct options *options)
{
    struct grpc_endpoint redis;
    (void)bench_choose_endpoints(session, false);
    struct load_target targets[2] = {
        {"synod", session->endpoints, session->endpoints_count, .login = session->login},
        {.name = "redis", .endpoints = &redis, .endpoints_count = 1}};
    const struct load_config config = {
        .topic = strcmp(options->arguments[0], "topic") == 0,
        .publishers = (uint64_t)options_number(options, "publishers"),
        .consumers = (uint64_t)options_number(options, "consumers"),
        .batch = (uint64_t)options_number(options, "batch"),
        .value_size = (uint64_t)options_number(options, "value-size"),
        .backlog = (uint64_t)options_number(options, "backlog"),
        .rate = (uint64_t)options_number(options, "rate"),
        .duration_ns = (uint64_t)options_duration_ns(options, "duration")};
    size_t count = options_given(options, "redis") ? 2 : 1;
    if (count == 2 && !parse_redis(options_string(options, "redis"), &redis, &targets[1].login))
        return usage_error(options, "--redis takes a URL such as redis://127.0.0.1:6379");
    for (size_t i = 0; i < count; i++) {
        enum exit_code code = load_run(session, &config, &targets[i]);
        if (code != EXIT_CODE_OK)
            return code;
    }
    if (session->json)
        print_json(targets, count);
    else
        print_table(&config, targets, count);
    return EXIT_CODE_OK;
}

const struct subcommand cmd_bench_stream = {&spec, .in_session = run};
