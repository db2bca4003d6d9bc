/* Fuzzes Consul's HTTP API, from the request line to the service, over a real replica that is alone
 * in its cluster.
 *
 * A request is written as "METHOD PATH", optionally followed by a line break and a body. In it, '$'
 * stands for the ID of a session and '^' for the latest index. The signs of raw_rig.h separate
 * requests. Besides crashes and leaks, a JSON response that is not well formed is a finding. */
#include "front/consul/front.h"
#include "service/consul/read.h"

#include "raw_rig.h"

#include <jansson.h>

static struct consul_front *api;
static bool started;

static struct front_protocol *open_api(struct mem *mem)
{
    static const char *const networks[] = {"192.0.2.0/24"};
    static const struct consul_config config = {.datacenter = "dc1",
                                                .domain = "consul",
                                                .session_ttl_min_ns = MS,
                                                .value_bytes_max = 2048,
                                                .check_networks = networks,
                                                .check_networks_count = COUNT_OF(networks)};
    char storage[256];
    struct text error = text_of(storage, sizeof storage);
    api = consul_front_new(mem, &config, &error);
    started = false;
    return consul_front_http(api);
}

static void free_api(struct front_protocol *protocol)
{
    (void)protocol;
    consul_front_free(api);
}

static void append_expanded(struct buffer *out, struct bytes text)
{
    const struct machine *machine = replica_machine(rig.replica);
    struct consul_cursor sessions = consul_sessions(machine, BYTES_EMPTY);
    struct consul_session session;
    char id[CONSUL_UUID_TEXT];
    bool any = consul_sessions_next(&sessions, &session);
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '$' && any)
            buffer_append(out, consul_uuid_format(session.id.data, id));
        else if (text.data[i] == '^')
            buffer_print(out, "%" PRIu64, consul_indexes(machine)->latest);
        else
            buffer_u8(out, text.data[i]);
    }
}

/* The API is opened but never started, so no health check connects anywhere. */
static void say(struct front_socket *socket, struct bytes said)
{
    char storage[256];
    struct text error = text_of(storage, sizeof storage);
    struct buffer request;
    struct buffer body;
    if (!started)
        ensure(consul_front_open(api, rig.front, &error));
    started = true;
    buffer_init(&request, &rig.mem, INT32_MAX);
    buffer_init(&body, &rig.mem, INT32_MAX);
    append_expanded(&request, bytes_cut(&said, '\n'));
    append_expanded(&body, said);
    buffer_print(&request, " HTTP/1.1\r\nHost: x\r\nContent-Length: %zu\r\n\r\n", body.size);
    buffer_append(&request, buffer_bytes(&body));
    if (socket->session != NULL)
        snprintf(socket->session->remote, sizeof socket->session->remote, "127.0.0.2");
    front_socket_receive(socket, buffer_bytes(&request));
    buffer_release(&request);
    buffer_release(&body);
}

static void check_responses(struct bytes rest)
{
    while (rest.size > 0) {
        bool is_json = false;
        size_t size = 0;
        for (struct bytes line; (line = bytes_cut(&rest, '\n')).size > 1;) {
            struct reader r = reader_of(line);
            is_json |= bytes_is(line, "Content-Type: application/json\r");
            size = read_if(&r, "Content-Length: ") ? read_digits(&r, 10, SIZE_MAX) : size;
        }
        if (!is_json && bytes_begin(rest, bytes_text("HTTP/1.1 ")))
            return; /* it may have been a HEAD request, so the next boundary is unknown */
        struct bytes body = bytes_take(&rest, size);
        if (!is_json)
            continue;
        json_error_t error;
        json_t *parsed =
            json_loadb((const char *)body.data, body.size,
                       JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &error);
        ensure(parsed != NULL || json_error_code(&error) == json_error_null_byte_in_key);
        json_decref(parsed);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct subject subject = {
        .signs = "|;!#@", .open = open_api, .free = free_api, .say = say, .check = check_responses};
    rig_run(&subject, bytes_of(data, size));
    return 0;
}
