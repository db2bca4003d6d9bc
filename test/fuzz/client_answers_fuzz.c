/* Any answers to any task of libsynod. The first byte picks the task; then come pieces, each a kind
 * and sized bytes: a message, which may end its call with some status, or bytes of HTTP/2. */
#include "client/support_server.h"

static struct synod_task *start(struct synod *client, unsigned kind)
{
    struct synod_keys keys = synod_key("k");
    struct synod_operation put = {SYNOD_PUT, .keys = keys};
    switch (kind) {
    case 0:
        return synod_txn(client,
                         &(struct synod_transaction){.otherwise = &put, .otherwise_count = 1});
    case 1:
        return synod_watch(client, keys,
                           &(struct synod_watch_options){.existing = true, .before = true});
    case 2:
        return synod_lock(client, keys.key, NULL);
    case 3:
        return synod_observe(client, keys.key);
    case 4:
        return synod_take(client, keys.key, NULL);
    case 5:
        return synod_follow(client, keys.key, NULL);
    case 6:
        return synod_publish(client, keys.key, keys.key, NULL);
    default:
        return synod_keep_alive(client, 1);
    }
}

static void look_at(const struct synod_reply *reply)
{
    ensure(reply->bytes.data[reply->bytes.size] == '\0');
    for (size_t i = 0; i < reply->count; i++) {
        struct synod_bytes bytes = reply->pairs != NULL     ? reply->pairs[i].value
                                   : reply->entries != NULL ? reply->entries[i].body
                                                            : reply->results[i].bytes;
        ensure(bytes.data[bytes.size] == '\0');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const codes[] = {"0", "0", "5", "10", "12", "14", "16"};
    struct reader input = reader_of(bytes_of(data, size));
    struct server s;
    unsigned first = read_u8(&input);
    server_open(&s, first & 8 ? "ann:secret" : NULL);
    struct synod_task *task = start(s.client, first % 8);
    server_accept(&s);
    while (reader_left(&input) > 0 && !input.failed) {
        uint8_t room[260] = "\x0a\x02\x18\x05"; /* a header, or little would get far */
        unsigned kind = read_u8(&input) % 10;
        size_t count = read_u8(&input);
        count = count < reader_left(&input) ? count : reader_left(&input);
        if (count > 0)
            memcpy(room + 4, read_bytes(&input, count).data, count);
        if (kind == 9)
            task = synod_release(task);
        else if (kind == 8)
            server_say(&s, bytes_of(room + 4, count));
        else
            server_message(&s, bytes_of(room, count + 4));
        if (kind < 7)
            server_status(&s, codes[kind]);
        look_at(synod_wait(task, 0));
    }
    server_close(&s);
    return 0;
}
