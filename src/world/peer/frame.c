/*
 * Encodes and decodes the handshake messages and frames of peer links (frame.h).
 *
 * The decoder keeps at most one frame. Its headers are borrowed from the input if they arrived
 * whole, and copied otherwise. The difference affects only speed.
 */
#include "world/peer/frame.h"

static void code_handshake(struct codec *c, struct handshake *handshake)
{
    code_magic(c, "SYNODLNK");
    code_u16(c, &handshake->version);
    code_u16(c, &handshake->kind);
    code_u16(c, &handshake->from);
    code_u16(c, &handshake->to);
    code_u64(c, &handshake->cluster);
    code_u32(c, &handshake->message_max);
}

void handshake_encode(const struct handshake *handshake, uint8_t ret_raw[HANDSHAKE_SIZE])
{
    struct handshake copy = *handshake;
    struct buffer out = buffer_over(ret_raw, HANDSHAKE_SIZE);
    code_handshake(&(struct codec){.out = &out}, &copy);
    buffer_u32(&out, crc32c(0, buffer_bytes(&out)));
    ensure(!out.failed && out.size == HANDSHAKE_SIZE);
}

enum status handshake_decode(const uint8_t raw[HANDSHAKE_SIZE], struct handshake *ret_handshake)
{
    struct codec c = {.in = reader_of(bytes_of(raw, HANDSHAKE_SIZE))};
    code_handshake(&c, ret_handshake);
    if (c.in.failed)
        return STATUS_INVALID;
    uint32_t crc = crc32c(0, bytes_of(raw, HANDSHAKE_SIZE - 4));
    return read_u32(&c.in) == crc ? STATUS_OK : STATUS_CORRUPT;
}

void proof_encode(const struct proof *proof, uint8_t ret_raw[PROOF_SIZE])
{
    store_u64(ret_raw, proof->token);
    store_u64(ret_raw + 8, proof->echo);
    store_u32(ret_raw + 16, crc32c(0, bytes_of(ret_raw, 16)));
}

enum status proof_decode(const uint8_t raw[PROOF_SIZE], struct proof *ret_proof)
{
    *ret_proof = (struct proof){.token = load_u64(raw), .echo = load_u64(raw + 8)};
    return load_u32(raw + 16) == crc32c(0, bytes_of(raw, 16)) ? STATUS_OK : STATUS_CORRUPT;
}

/* The sizes have a checksum of their own. Otherwise a damaged size would make the receiver wait for
 * bytes that never come, on a connection that looks healthy. */
static uint32_t frame_sizes_crc(const uint8_t *raw)
{
    return crc32c(0, bytes_of(raw, 8));
}

void frame_encode_header(struct bytes header, struct bytes entry,
                         uint8_t ret_raw[FRAME_HEADER_SIZE])
{
    store_u32(ret_raw, (uint32_t)header.size);
    store_u32(ret_raw + 4, (uint32_t)entry.size);
    store_u32(ret_raw + 8, frame_sizes_crc(ret_raw));
    store_u32(ret_raw + 12, crc32c(0, header));
    store_u32(ret_raw + 16, crc32c(0, entry));
}

void frame_decoder_init(struct frame_decoder *decoder, struct mem *mem, size_t message_max)
{
    *decoder = (struct frame_decoder){.mem = mem, .message_max = message_max};
    buffer_init(&decoder->kept, mem, FRAME_HEADER_SIZE + MSG_HEADER_MAX);
}

void frame_decoder_release(struct frame_decoder *decoder)
{
    blob_drop(decoder->entry);
    decoder->entry = NULL;
    buffer_release(&decoder->kept);
}

static void frame_forget(struct frame_decoder *decoder)
{
    blob_drop(decoder->entry);
    decoder->entry = NULL;
    decoder->entry_used = 0;
    decoder->header_done = false;
    decoder->given = false;
    buffer_clear(&decoder->kept);
}

/* The first `size` bytes of the frame in one piece: borrowed from the input when they all are
 * there, gathered otherwise; NULL while some are missing. Borrowed bytes stay in the input. */
static const uint8_t *frame_gather(struct frame_decoder *decoder, struct bytes *input, size_t size)
{
    struct buffer *kept = &decoder->kept;
    if (kept->size == 0 && input->size >= size)
        return input->data;
    size_t missing = size > kept->size ? size - kept->size : 0;
    buffer_append(kept, bytes_take(input, missing));
    ensure(!kept->failed);
    return kept->size >= size ? kept->data : NULL;
}

static enum status frame_decode_headers(struct frame_decoder *decoder, struct bytes *input)
{
    const uint8_t *raw = frame_gather(decoder, input, FRAME_HEADER_SIZE);
    if (raw == NULL)
        return STATUS_OK;
    uint32_t header_size = load_u32(raw);
    uint32_t entry_size = load_u32(raw + 4);
    if (load_u32(raw + 8) != frame_sizes_crc(raw))
        return STATUS_CORRUPT;
    if (header_size > MSG_HEADER_MAX || (uint64_t)header_size + entry_size > decoder->message_max)
        return STATUS_TOO_LARGE;
    size_t size = FRAME_HEADER_SIZE + header_size;
    raw = frame_gather(decoder, input, size);
    if (raw == NULL)
        return STATUS_OK;
    struct bytes header = bytes_of(raw + FRAME_HEADER_SIZE, header_size);
    if (load_u32(raw + 12) != crc32c(0, header))
        return STATUS_CORRUPT;
    decoder->entry_size = entry_size;
    decoder->entry_crc = load_u32(raw + 16);
    if (decoder->kept.size == 0) {
        bytes_take(input, size);
        if (entry_size > input->size) {
            /* The rest comes with a later input, and this one will be gone by then. */
            buffer_append(&decoder->kept, bytes_of(raw, size));
            header.data = decoder->kept.data + FRAME_HEADER_SIZE;
        }
    }
    decoder->header = header;
    decoder->header_done = true;
    if (entry_size > 0)
        decoder->entry = blob_new(decoder->mem, entry_size);
    return STATUS_OK;
}

enum status frame_decode(struct frame_decoder *decoder, struct bytes *input,
                         struct frame *ret_frame, bool *ret_complete)
{
    *ret_complete = false;
    if (decoder->given)
        frame_forget(decoder);
    if (!decoder->header_done) {
        enum status status = frame_decode_headers(decoder, input);
        if (status != STATUS_OK || !decoder->header_done)
            return status;
    }
    struct bytes taken = bytes_take(input, decoder->entry_size - decoder->entry_used);
    if (taken.size > 0)
        memcpy(decoder->entry->data + decoder->entry_used, taken.data, taken.size);
    decoder->entry_used += (uint32_t)taken.size;
    if (decoder->entry_used < decoder->entry_size)
        return STATUS_OK;
    if (crc32c(0, blob_bytes(decoder->entry)) != decoder->entry_crc)
        return STATUS_CORRUPT;
    blob_seal_with(decoder->entry, decoder->entry_crc);
    decoder->given = true;
    *ret_frame = (struct frame){.header = decoder->header, .entry = decoder->entry};
    *ret_complete = true;
    return STATUS_OK;
}

uint8_t *frame_decoder_space(struct frame_decoder *decoder, size_t *ret_size)
{
    if (decoder->given || !decoder->header_done || decoder->entry == NULL)
        return NULL;
    *ret_size = decoder->entry_size - decoder->entry_used;
    return decoder->entry->data + decoder->entry_used;
}

void frame_decoder_filled(struct frame_decoder *decoder, size_t size)
{
    ensure(size <= decoder->entry_size - decoder->entry_used);
    decoder->entry_used += (uint32_t)size;
}

bool frame_decoder_busy(const struct frame_decoder *decoder)
{
    return !decoder->given && (decoder->header_done || decoder->kept.size > 0);
}
