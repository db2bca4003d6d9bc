/* Stream ids (comparing, parsing and printing), and the RESP encoding of an entry's fields. */
#include "service/stream/entry.h"

#define FRAME_MAX 25u /* `$`, 20 digits and two line ends */

int stream_id_compare(struct stream_id a, struct stream_id b)
{
    if (a.ms != b.ms)
        return a.ms < b.ms ? -1 : 1;
    return (a.seq > b.seq) - (a.seq < b.seq);
}

bool stream_id_is_zero(struct stream_id id)
{
    return id.ms == 0 && id.seq == 0;
}

bool stream_id_next(struct stream_id *id)
{
    if (stream_id_compare(*id, STREAM_ID_MAX) == 0)
        return false;
    id->ms += id->seq == UINT64_MAX;
    id->seq++;
    return true;
}

bool stream_id_previous(struct stream_id *id)
{
    if (stream_id_is_zero(*id))
        return false;
    id->ms -= id->seq == 0;
    id->seq--;
    return true;
}

void stream_id_text(struct text *text, struct stream_id id)
{
    text_u64(text, id.ms);
    text_add(text, "-");
    text_u64(text, id.seq);
}

bool stream_id_parse(struct bytes text, uint64_t missing_seq, struct stream_id *ret_id)
{
    struct reader r = reader_of(text);
    *ret_id = (struct stream_id){read_digits(&r, 10, UINT64_MAX), missing_seq};
    if (read_if(&r, "-"))
        ret_id->seq = read_digits(&r, 10, UINT64_MAX);
    return reader_done(&r);
}

struct stream_fields stream_fields_of(struct arena *arena, const struct bytes *strings,
                                      uint32_t pairs)
{
    size_t count = 2 * (size_t)pairs;
    size_t size = 1;
    for (size_t i = 0; i < count; i++)
        size += strings[i].size + FRAME_MAX;
    struct text text = text_of(arena_alloc(arena, size), size);
    for (size_t i = 0; i < count; i++) {
        text_add(&text, "$");
        text_u64(&text, strings[i].size);
        text_add(&text, "\r\n");
        text_bytes(&text, strings[i]);
        text_add(&text, "\r\n");
    }
    ensure(!text.truncated);
    return (struct stream_fields){pairs, bytes_of(text.data, text.size)};
}

struct bytes stream_fields_read(struct reader *r)
{
    r->failed |= !read_if(r, "$");
    uint64_t size = read_digits(r, 10, UINT64_MAX);
    r->failed |= !read_if(r, "\r\n");
    struct bytes string = read_bytes(r, size);
    r->failed |= !read_if(r, "\r\n");
    return string;
}

bool stream_fields_valid(const struct stream_fields *fields)
{
    struct reader r = reader_of(fields->encoded);
    for (uint64_t i = 0; i < 2 * (uint64_t)fields->pairs && !r.failed; i++)
        stream_fields_read(&r);
    return fields->pairs > 0 && reader_done(&r);
}
