/* The output buffer of a peer link: copied bytes, and references to large entries with their
 * positions among them. The I/O vectors are built from both on demand, because the copied bytes
 * move when their buffer grows. */
#include "world/peer/frame.h"

/* Below this a copy costs less than one more vector. */
#define OUTBOX_COPY_MAX 512
#define OUTBOX_KEEP_MAX ((size_t)256 * 1024)

void outbox_init(struct outbox *outbox, struct mem *mem)
{
    *outbox = (struct outbox){.mem = mem};
    buffer_init(&outbox->copied, mem, SIZE_MAX / 2);
}

void outbox_release(struct outbox *outbox)
{
    outbox_clear(outbox);
    buffer_release(&outbox->copied);
    mem_free(outbox->mem, outbox->pieces, outbox->pieces_capacity * sizeof *outbox->pieces);
    mem_free(outbox->mem, outbox->vectors, outbox->vectors_capacity * sizeof *outbox->vectors);
    outbox_init(outbox, outbox->mem);
}

void outbox_clear(struct outbox *outbox)
{
    for (uint32_t i = 0; i < outbox->pieces_count; i++)
        blob_drop(outbox->pieces[i].entry);
    outbox->pieces_count = 0;
    outbox->size = 0;
    if (outbox->copied.capacity > OUTBOX_KEEP_MAX)
        buffer_release(&outbox->copied);
    else
        buffer_clear(&outbox->copied);
}

static void outbox_reference(struct outbox *outbox, struct blob *entry)
{
    outbox->pieces = mem_grow(outbox->mem, outbox->pieces, &outbox->pieces_capacity,
                              outbox->pieces_count + 1, sizeof *outbox->pieces);
    outbox->pieces[outbox->pieces_count++] =
        (struct outbox_piece){outbox->copied.size, blob_keep(entry)};
}

void outbox_add(struct outbox *outbox, struct bytes header, struct blob *entry)
{
    struct bytes body = blob_bytes(entry);
    uint8_t frame_header[FRAME_HEADER_SIZE];
    frame_encode_header(header, body, frame_header);
    buffer_append(&outbox->copied, bytes_of(frame_header, sizeof frame_header));
    buffer_append(&outbox->copied, header);
    if (body.size <= OUTBOX_COPY_MAX)
        buffer_append(&outbox->copied, body);
    else
        outbox_reference(outbox, entry);
    ensure(!outbox->copied.failed);
    outbox->size += sizeof frame_header + header.size + body.size;
}

uv_buf_t *outbox_vectors(struct outbox *outbox, unsigned *ret_count)
{
    outbox->vectors = mem_grow(outbox->mem, outbox->vectors, &outbox->vectors_capacity,
                               outbox->pieces_count * 2 + 1, sizeof *outbox->vectors);
    unsigned count = 0;
    size_t at = 0;
    for (uint32_t i = 0; i < outbox->pieces_count; i++) {
        const struct outbox_piece *piece = &outbox->pieces[i];
        outbox->vectors[count++] = net_vector(outbox->copied.data + at, piece->copied_end - at);
        outbox->vectors[count++] = net_vector(piece->entry->data, piece->entry->size);
        at = piece->copied_end;
    }
    if (at < outbox->copied.size)
        outbox->vectors[count++] = net_vector(outbox->copied.data + at, outbox->copied.size - at);
    *ret_count = count;
    return outbox->vectors;
}
