/* The input is the target of a check. No target adds a line to its request. */
#include "front/consul/probe/request.h"
#include "world/real.h"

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
    struct buffer fields;
    struct buffer request;
    char storage[PROBE_LABEL_MAX];
    struct text label = text_of(storage, sizeof storage);
    if (consul_target_parse(&definition, &target) != NULL)
        return;
    ensure(target.address.host[0] != '\0' && target.address.port != 0 && !target.address.local);
    probe_label(&definition, &target, &label);
    buffer_init(&fields, mem_system(), PROBE_FIELDS_MAX);
    buffer_init(&request, mem_system(), INT32_MAX);
    struct http_client_request parts = probe_request(&definition, &target, &fields);
    http_request_write(&parts, &request);
    size_t lines = target.credentials.size > 0 ? 8 : 7;
    ensure(!fields.failed && count_of(buffer_bytes(&request), '\n') == lines &&
           count_of(buffer_bytes(&request), '\r') == lines);
    buffer_release(&request);
    buffer_release(&fields);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, (size_t)min_u64(size, CONSUL_TEXT_MAX));
    try_target(CONSUL_CHECK_HTTP, input);
    try_target(CONSUL_CHECK_TCP, input);
    return 0;
}
