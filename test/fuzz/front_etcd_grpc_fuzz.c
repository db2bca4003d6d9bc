/* Fuzzes everything between a client's bytes and the state machine: sniffing, HTTP/1.1, HTTP/2,
 * gRPC's framing, protobuf, conversion and all handlers, over the fake replica.
 *
 * The first byte chooses how the rest is used: raw, as bytes of a connection; or behind a good
 * preface and headers, as the body of a call of the method that the second byte selects, in pieces.
 * Small mutations of raw bytes seldom survive HPACK, so the second form is where the handlers get
 * their exercise. */
#include "front/etcd/etcd.h"
#include "front/grpc/http2.h"
#include "front/synod/applied.h"
#include "front/synod/limit_store.h"
#include "front/synod/synod.h"
#include "monitor/monitor.h"

#include "front_etcd/support_replica.c" /* NOLINT(bugprone-suspicious-include) */
#include "grpc_frames.h"
#include "journal/support_disk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct rig {
    uv_loop_t loop;
    struct replica *replica;
    struct front *front;
    struct fake_disk disk; /* for the limits */
};

/* The linker substitutes these (test/CMakeLists.txt), because the rig has no monitor. */
__typeof__(monitor_set_limits) ignore_limits __asm__("__wrap_monitor_set_limits");
__typeof__(monitor_report_backup) ignore_backup __asm__("__wrap_monitor_report_backup");

void ignore_limits(struct monitor *monitor, uint32_t count, uint32_t checksum)
{
    (void)monitor, (void)count, (void)checksum;
}

void ignore_backup(struct monitor *monitor, const struct monitor_backup *backup)
{
    (void)monitor, (void)backup;
}

static void rig_open(struct rig *rig, uint8_t choice)
{
    char room[128];
    struct text error = text_of(room, sizeof room);
    uv_loop_init(&rig->loop);
    rig->replica = fake_replica_new(fake_mem());
    rig->replica->hold = (choice & 0x80) != 0;
    fake_replica_put(rig->replica, "a", "1");
    fake_replica_put(rig->replica, "a", "2");
    struct front_config config = {.api = &synod_api,
                                  .loop = &rig->loop,
                                  .replica = rig->replica,
                                  .mem = fake_mem(),
                                  .bcrypt_cost = 4};
    if (front_open(&config, &error, &rig->front) != STATUS_OK)
        abort();
    fake_init(&rig->disk, 1);
    limit_store_open(rig->front, &rig->disk.world);
    applied_open(rig->front, &rig->disk.world);
}

static void rig_close(struct rig *rig)
{
    front_close(rig->front, NULL, NULL);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    if (uv_loop_close(&rig->loop) != 0)
        abort();
    fake_drain(&rig->disk);
    fake_release(&rig->disk);
    fake_replica_free(rig->replica);
    if (fake_mem()->used != 0)
        abort(); /* a leak */
}

static bool rig_alive(const struct rig *rig)
{
    return !list_empty(&rig->front->core.sockets);
}

/* Ends turns until nothing is left to do; the output goes nowhere. */
static void rig_turn(struct rig *rig, struct front_socket *socket)
{
    struct buffer nowhere;
    buffer_init(&nowhere, fake_mem(), SIZE_MAX / 2);
    for (int i = 0; i < 8 && rig_alive(rig); i++) {
        (void)fake_replica_turn(rig->replica);
        fake_drain(&rig->disk);
        front_end_iteration(rig->front);
        if (rig_alive(rig))
            front_socket_take(socket, &nowhere);
        fake_replica_release(rig->replica);
    }
    buffer_release(&nowhere);
}

static void rig_feed(struct rig *rig, struct front_socket *socket, struct bytes bytes)
{
    if (rig_alive(rig) && bytes.size > 0)
        front_socket_receive(socket, bytes);
    rig_turn(rig, socket);
}

static void feed_call(struct rig *rig, struct front_socket *socket, uint8_t choice,
                      struct bytes body)
{
    struct buffer out;
    buffer_init(&out, fake_mem(), SIZE_MAX / 2);
    buffer_append(&out, bytes_text(NGHTTP2_CLIENT_MAGIC));
    frame_header(&out, 0, NGHTTP2_SETTINGS, 0, 0);
    call_headers(rig->front, &out, choice, 1);
    rig_feed(rig, socket, buffer_bytes(&out));
    /* A piece is what its first byte says, so that messages are cut anywhere. */
    while (body.size > 1) {
        size_t piece = body.data[0] < body.size - 1 ? body.data[0] : body.size - 1;
        buffer_clear(&out);
        frame_header(&out, piece, NGHTTP2_DATA, 0, 1);
        buffer_append(&out, bytes_of(body.data + 1, piece));
        rig_feed(rig, socket, buffer_bytes(&out));
        body = bytes_of(body.data + 1 + piece, body.size - 1 - piece);
    }
    buffer_clear(&out);
    frame_header(&out, 0, NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, 1);
    rig_feed(rig, socket, buffer_bytes(&out));
    buffer_release(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rig rig;
    if (size < 1)
        return 0;
    rig_open(&rig, data[0]);
    struct front_socket *socket = front_socket_detached(&rig.front->core);
    struct bytes rest = bytes_of(data + 1, size - 1);
    if ((data[0] & 0x40) != 0)
        rig_feed(&rig, socket, rest);
    else if (size > 1)
        feed_call(&rig, socket, data[1], bytes_from(rest, 1));
    rig_close(&rig);
    return 0;
}
