/* The input is a ?filter expression, and also a pattern. A filter leaves a JSON array well formed.
 */
#include "front/consul/filter.h"
#include "front/consul/pattern.h"
#include "world/real.h"

#define RECORD                                                                                     \
    "{\"Node\":{\"Node\":\"n\",\"Meta\":null},\"Service\":{\"ID\":\"a\\\"\\u000a\","               \
    "\"Tags\":[\"a\",\"\"],\"Meta\":{\"a\":\"b\"},\"Port\":80},\"Checks\":[{\"Status\":\"a\"}]}"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char storage[2][512];
    struct buffer error = buffer_over(storage[0], sizeof storage[0]);
    struct buffer document = buffer_over(storage[1], sizeof storage[1]);
    struct bytes input = bytes_of(data, size);
    struct arena arena;
    arena_init(&arena, mem_system());
    buffer_text(&document, "[" RECORD "," RECORD "]");
    struct filter *filter = filter_compile(&arena, FILTER_HEALTH, input, &error);
    ensure((filter == NULL) == (error.size > 0));
    if (filter != NULL) {
        filter_apply(filter, &document, NULL);
        ensure(filter_exhausted(filter) || bytes_is(buffer_bytes(&document), "[]") ||
               bytes_is(buffer_bytes(&document), "[" RECORD "," RECORD "]"));
    }
    const char *reason;
    int64_t steps = 100000;
    const struct pattern *pattern = pattern_compile(&arena, input, &reason);
    ensure((pattern == NULL) == (reason != NULL));
    if (pattern != NULL)
        (void)pattern_matches(pattern, input, &steps);
    ensure(steps > -20000);
    arena_release(&arena);
    return 0;
}
