/* Fuzzes everything between the bytes of ZooKeeper's clients and the tree.
 *
 * The input is what three clients say, with the signs of raw_rig.h in between as the bytes from
 * 0xe0 on. What begins with a zero is sent without it, as it is. Anything else is an opcode and a
 * body, which get their length, and a session, so that a mutation seldom ends the connection.
 * On a new connection, '?' precedes a four-letter word, and '/' begins a path of the admin server.
 */
#include "front/zookeeper/front.h"
#include "front/zookeeper/internal.h"
#include "service/znode/jute.h"

#include "raw_rig.h"

static struct front_protocol *admin;
static bool asked_for_text;

static struct front_protocol *open_front(struct mem *mem)
{
    static struct sasl_user user = {"u", "p"};
    static const char *const words[] = {"*"};
    char buffer[256];
    struct text error = text_of(buffer, sizeof buffer);
    struct zookeeper_sasl *sasl = zookeeper_sasl_new(mem);
    sasl->users = &user;
    sasl->users_count = 1;
    sasl->acls = sasl->allow_failed = true;
    ensure(digest_md5_open(sasl, &error));
    const struct zookeeper_config config = {
        .sasl = sasl,
        .timeout_ms_min = 4000,
        .timeout_ms_max = 40000,
        .packet_bytes_max = 1 << 16,
        .super_digest = bytes_text("s:KYw5zMsQ3NHSVBbd+YSzVse5zEY="), /* of s:s */
        .words = words,
        .words_count = 1,
        .read_only = true,
        .reconfig = true,
        .hard_quotas = true};
    struct front_protocol *protocol = zookeeper_front_new(mem, &config);
    admin = zookeeper_front_admin(protocol);
    asked_for_text = false;
    return protocol;
}

static void ask_for_text(struct front_socket *socket, struct bytes said)
{
    uint8_t storage[1024];
    struct buffer request = buffer_over(storage, sizeof storage);
    asked_for_text = true;
    container_of(socket->protocol, struct zk_front, protocol)->ready = true;
    if (said.data[0] == '/') {
        socket->protocol = admin;
        buffer_text(&request, "GET ");
        buffer_append(&request, said);
        buffer_text(&request, " HTTP/1.0\r\n\r\n");
    } else {
        buffer_append(&request, bytes_from(said, 1));
    }
    front_socket_receive(socket, buffer_bytes(&request));
}

static void say(struct front_socket *socket, struct bytes said)
{
    static const uint8_t new_session[32] = {[3] = 28};
    if (socket->transport == NULL && said.size > 1 &&
        (said.data[0] == '?' || said.data[0] == '/')) {
        ask_for_text(socket, said);
        return;
    }
    struct buffer packet;
    buffer_init(&packet, &rig.mem, INT32_MAX);
    if (socket->transport == NULL && (said.size < 2 || said.data[0] != 0 || said.data[1] != 0))
        buffer_append(&packet, bytes_of(new_session, sizeof new_session));
    if (said.size > 0 && said.data[0] != 0) {
        jute_int(&packet, (int32_t)(2 * sizeof(int32_t) + said.size - 1));
        jute_int(&packet, 1);
        jute_int(&packet, (int8_t)said.data[0]);
    }
    buffer_append(&packet, bytes_from(said, 1));
    front_socket_receive(socket, buffer_bytes(&packet));
    buffer_release(&packet);
}

/* Whole packets; behind the session's, an error has no body, and zxids do not fall. */
static void check_answers(struct bytes answers)
{
    struct reader r = reader_of(answers);
    int64_t seen = 0;
    if (asked_for_text && answers.size > 0 && answers.data[0] != 0) /* not a packet length */
        return;
    if (answers.size > 0)
        (void)jute_read_bytes(&r, NULL);
    while (!reader_done(&r)) {
        struct reader packet = reader_of(jute_read_bytes(&r, NULL));
        (void)jute_read_int(&packet);
        int64_t zxid = (int64_t)jute_read_long(&packet);
        int32_t error = jute_read_int(&packet);
        if (error != 0 && !reader_done(&packet)) /* SASL's null token */
            ensure(jute_read_int(&packet) == -1);
        ensure(!packet.failed && (error == 0 || reader_done(&packet)));
        ensure(zxid <= 0 || zxid >= seen);
        seen = zxid > 0 ? zxid : seen;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct subject subject = {.signs = "\xe0\xe1\xe2\xe3\xe4\xe5",
                                           .open = open_front,
                                           .free = zookeeper_front_free,
                                           .say = say,
                                           .check = check_answers};
    rig_run(&subject, bytes_of(data, size));
    return 0;
}
