/* Fuzzes everything between the bytes of Redis's clients and the streams: the parser, pipelines,
 * transactions, subscriptions and all commands, over a real replica that is alone in its cluster.
 *
 * The input is what three clients send, with signs in between: '&' the next client speaks, ';' the
 * loop turns, '!' this client hangs up, '#' its connection breaks, '@' ten seconds pass before the
 * disk does anything. Besides crashes and leaks, it is found if an answer is not well formed. */
#include "front/redis/front.h"
#include "front/redis/resp.h"

#include "raw_rig.h"

/* Whole values of RESP 2 or 3, and nothing else. */
static void check_answers(struct bytes rest)
{
    int64_t open = 0;
    while (rest.size > 0) {
        struct resp_token token = {.type = RESP_STATUS};
        if (rest.size >= 3 && memcmp(rest.data, "_\r\n", 3) == 0)
            rest = bytes_of(rest.data + 3, rest.size - 3);
        else
            ensure(resp_token(&rest, &token) == RESP_WHOLE && strchr("+-:$*%>", (int)token.type));
        open -= open > 0;
        if (token.number > 0 && strchr("*%>", (int)token.type) != NULL)
            open += token.number * (token.type == RESP_MAP ? 2 : 1);
    }
    ensure(open == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct subject subject = {.signs = "&;!#@",
                                           .open = redis_front_new,
                                           .free = redis_front_free,
                                           .say = front_socket_receive,
                                           .check = check_answers};
    rig_run(&subject, bytes_of(data, size));
    return 0;
}
