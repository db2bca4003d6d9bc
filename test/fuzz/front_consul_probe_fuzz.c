/* The input is both the response to a probe and the target of a check. A response parses alike
 * however it is split, and no target adds a line to its request. */
#include "front/consul/probe/request.h"
#include "front/consul/probe/response.h"
#include "world/real.h"

static void try_response(struct bytes input)
{
    struct probe_response whole = {0};
    struct probe_response split = {0};
    size_t step = 1 + input.size % 7;
    bool done = probe_response_feed(&whole, input);
    bool split_done = false;
    while (input.size > 0 && !split_done)
        split_done = probe_response_feed(&split, bytes_take(&input, step));
    ensure(done == split_done && whole.status == split.status);
    ensure(!done || (whole.status != 0) != (whole.problem != NULL));
    ensure(
        bytes_equal(bytes_of(whole.body, whole.body_size), bytes_of(split.body, split.body_size)));
}

static size_t count_of(struct bytes text, uint8_t c)
{
    size_t count = 0;
    for (size_t i = 0; i < text.size; i++)
        count += text.data[i] == c;
    return count;
}

static void try_target(enum consul_check_type type, struct bytes input)
{
    struct consul_definition definition = {.type = type, .target = input};
    struct consul_target target;
    struct buffer request;
    char storage[PROBE_LABEL_MAX];
    struct text label = text_of(storage, sizeof storage);
    if (consul_target_parse(&definition, &target) != NULL)
        return;
    ensure(target.address.host[0] != '\0' && target.address.port != 0 && !target.address.local);
    probe_label(&definition, &target, &label);
    buffer_init(&request, mem_system(), PROBE_REQUEST_MAX);
    probe_request_write(&definition, &target, &request);
    size_t lines = target.credentials.size > 0 ? 8 : 7;
    ensure(!request.failed && count_of(buffer_bytes(&request), '\n') == lines &&
           count_of(buffer_bytes(&request), '\r') == lines);
    buffer_release(&request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, (size_t)min_u64(size, CONSUL_TEXT_MAX));
    try_response(input);
    try_target(CONSUL_CHECK_HTTP, input);
    try_target(CONSUL_CHECK_TCP, input);
    return 0;
}
