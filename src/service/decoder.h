/* What the decoders of all commands share. They believe nothing: counts are checked against what is
 * left before memory is asked for, and unknown flags fail the reader. */
#ifndef SYNOD_SERVICE_DECODER_H
#define SYNOD_SERVICE_DECODER_H

#include "base/base.h"

/* No key and no value is larger; far above what any front lets in. */
#define COMMAND_BYTES_MAX ((size_t)128 * 1024 * 1024)

/* One command being decoded: `unsupported` is kept apart from plain damage. */
struct decoder {
    struct reader r;
    struct arena *arena;
    uint32_t depth; /* of the transaction around it */
    bool unsupported;
};

void encode_i64(struct buffer *buffer, int64_t value);
int64_t decode_i64(struct decoder *d);
uint32_t decode_u32(struct decoder *d);
uint8_t decode_flags(struct decoder *d, unsigned known);
/* A number of things of which each takes at least `least` bytes of what is left. */
uint32_t decode_count(struct decoder *d, size_t least);
/* Commands that were written before eras counted in them end here. */
uint32_t decode_era_number(struct decoder *d);

#endif
