/* Fuzzes sequences of gRPC calls over a real replica that is alone in its cluster. This reaches the
 * handlers that need its journal or the state that earlier calls have left.
 *
 * A call is one byte that selects the method, followed by a protobuf message. The byte 0xdf instead
 * sends another message on the latest call. The signs of raw_rig.h are the bytes from 0xe0 on. */
#include "front/synod/applied.h"
#include "front/synod/limit_store.h"
#include "front/synod/synod.h"

#include "grpc_frames.h"
#include "raw_rig.h"

#define SAME_CALL 0xdf

static uint8_t stream;

static void say(struct front_socket *socket, struct bytes said)
{
    struct buffer out;
    uint8_t flags = 0;
    ensure(rig.front->methods_count <= SAME_CALL);
    if (said.size == 0 || stream == UINT8_MAX)
        return;
    if (rig.front->limit_store == NULL)
        limit_store_open(rig.front, &rig.disk.world);
    if (rig.front->applied == NULL)
        applied_open(rig.front, &rig.disk.world);
    struct bytes message = bytes_from(said, 1);
    buffer_init(&out, &rig.mem, INT32_MAX);
    if (socket->transport == NULL) {
        buffer_text(&out, NGHTTP2_CLIENT_MAGIC);
        frame_header(&out, 0, NGHTTP2_SETTINGS, 0, 0);
    }
    if (said.data[0] != SAME_CALL) {
        stream += 2;
        call_headers(rig.front, &out, said.data[0], stream);
        if (!rig.front->methods[said.data[0] % rig.front->methods_count].duplex)
            flags = NGHTTP2_FLAG_END_STREAM;
    }
    frame_header(&out, 5 + message.size, NGHTTP2_DATA, flags, stream);
    buffer_u8(&out, 0);
    buffer_u32(&out, __builtin_bswap32((uint32_t)message.size));
    buffer_append(&out, message);
    front_socket_receive(socket, buffer_bytes(&out));
    buffer_release(&out);
}

/* The output consists of whole frames. */
static void check_answers(struct bytes answers)
{
    while (answers.size > 0) {
        struct bytes header = bytes_take(&answers, 9);
        ensure(header.size == 9);
        size_t size = __builtin_bswap32(load_u32(header.data)) >> 8;
        ensure(bytes_take(&answers, size).size == size);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct subject subject = {
        .signs = "\xe0\xe1\xe2\xe3\xe4\xe5", .api = &synod_api, .say = say, .check = check_answers};
    stream = 1;
    rig_run(&subject, bytes_of(data, size));
    return 0;
}
