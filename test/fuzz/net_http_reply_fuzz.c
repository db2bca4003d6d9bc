/* Fuzzes the HTTP response parser in each mode. How the input is split must not change the result.
 */
#include "net/http/reply.h"
#include "world/real.h"

static void compare(struct bytes input, struct http_reply_options options)
{
    struct http_reply whole;
    struct http_reply split;
    size_t step = 1 + input.size % 7;
    http_reply_init(&whole, mem_system(), options);
    http_reply_init(&split, mem_system(), options);
    bool done = http_reply_feed(&whole, input);
    ensure(done == (whole.outcome != HTTP_OUTCOME_PENDING) && whole.received <= input.size);
    while (input.size > 0)
        (void)http_reply_feed(&split, bytes_take(&input, step));
    ensure(whole.outcome == split.outcome && whole.status == split.status);
    ensure(whole.outcome != HTTP_OUTCOME_OK || whole.status >= 101);
    ensure((whole.outcome == HTTP_OUTCOME_MALFORMED) == (whole.problem != NULL));
    ensure(!whole.body.failed && !(whole.keep_alive && http_reply_ends_at_close(&whole)));
    ensure(bytes_equal(buffer_bytes(&whole.fields), buffer_bytes(&split.fields)));
    if (whole.outcome != HTTP_OUTCOME_TOO_LARGE)
        ensure(whole.keep_alive == split.keep_alive &&
               bytes_equal(buffer_bytes(&whole.body), buffer_bytes(&split.body)));
    http_reply_release(&whole);
    http_reply_release(&split);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (unsigned mode = 0; mode < 4; mode++)
        compare(bytes_of(data, size),
                (struct http_reply_options){64, mode & 1, .head_request = mode & 2});
    return 0;
}
