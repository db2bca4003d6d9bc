/* Fuzz target: what arrives on a link. The bytes are decoded twice, in one piece and in pieces that
 * the first byte decides; both must agree on every frame, and on where the stream went bad. */
#include "world/peer/frame.h"

#include "base/hash.h"
#include "base/status.h"
#include "world/real.h"

#include <stdlib.h>
#include <string.h>

#define LIMIT ((size_t)64 * 1024)

struct outcome {
    uint64_t digest; /* of all frames */
    uint32_t frames;
    enum status status;
};

static void take_frame(struct outcome *outcome, const struct frame *frame)
{
    struct bytes entry = blob_bytes(frame->entry);
    ensure(frame->header.size <= MSG_HEADER_MAX && frame->header.size + entry.size <= LIMIT);
    outcome->frames++;
    outcome->digest = hash_bytes(hash_bytes(outcome->digest, frame->header), entry);
}

static struct outcome decode(struct bytes stream, size_t piece_max)
{
    struct outcome outcome = {0, 0, STATUS_OK};
    struct frame_decoder decoder;
    frame_decoder_init(&decoder, mem_system(), LIMIT);
    while (outcome.status == STATUS_OK && stream.size > 0) {
        size_t piece = piece_max < stream.size ? piece_max : stream.size;
        size_t space_size = 0;
        uint8_t *space = frame_decoder_space(&decoder, &space_size);
        struct bytes input = BYTES_EMPTY;
        uint8_t *copy = NULL;
        if (space != NULL && piece % 2 == 1) {
            piece = piece < space_size ? piece : space_size;
            memcpy(space, stream.data, piece);
            frame_decoder_filled(&decoder, piece);
        } else {
            copy = malloc(piece); /* of its own size: a read past it is seen */
            memcpy(copy, stream.data, piece);
            input = bytes_of(copy, piece);
        }
        stream = bytes_of(stream.data + piece, stream.size - piece);
        for (bool complete = true; complete && outcome.status == STATUS_OK;) {
            struct frame frame;
            outcome.status = frame_decode(&decoder, &input, &frame, &complete);
            if (complete)
                take_frame(&outcome, &frame);
        }
        free(copy);
    }
    frame_decoder_release(&decoder);
    ensure(mem_system()->used == 0);
    return outcome;
}

/* Half of the inputs get their checksums put right, so that the fuzzer comes behind them. */
static void fix_checksums(uint8_t *data, size_t size)
{
    while (size >= FRAME_HEADER_SIZE) {
        size_t head = load_u32(data) % (size - FRAME_HEADER_SIZE + 1);
        size_t entry = load_u32(data + 4) % (size - FRAME_HEADER_SIZE - head + 1);
        struct bytes head_bytes = bytes_of(data + FRAME_HEADER_SIZE, head);
        frame_encode_header(head_bytes, bytes_of(data + FRAME_HEADER_SIZE + head, entry), data);
        data += FRAME_HEADER_SIZE + head + entry;
        size -= FRAME_HEADER_SIZE + head + entry;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    size_t piece_max = (size_t)(data[0] >> 1) + 1;
    struct bytes stream = bytes_of(data + 1, size - 1);
    uint8_t *fixed = NULL;
    if (data[0] & 1 && stream.size > 0) {
        fixed = malloc(stream.size);
        memcpy(fixed, stream.data, stream.size);
        fix_checksums(fixed, stream.size);
        stream.data = fixed;
    }
    struct outcome whole = decode(stream, SIZE_MAX - 1);
    struct outcome pieces = decode(stream, piece_max);
    ensure(whole.frames == pieces.frames && whole.digest == pieces.digest);
    ensure(whole.status == pieces.status);

    uint8_t raw[HELLO_SIZE] = {0};
    uint8_t again[HELLO_SIZE];
    memcpy(raw, data, size < sizeof raw ? size : sizeof raw);
    struct handshake greeting;
    if (handshake_decode(raw, &greeting) == STATUS_OK) {
        handshake_encode(&greeting, again);
        ensure(memcmp(raw, again, HANDSHAKE_SIZE) == 0);
    }
    struct proof proof;
    if (proof_decode(raw + HANDSHAKE_SIZE, &proof) == STATUS_OK) {
        proof_encode(&proof, again);
        ensure(memcmp(raw + HANDSHAKE_SIZE, again, PROOF_SIZE) == 0);
    }
    free(fixed);
    return 0;
}
