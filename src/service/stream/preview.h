/* Estimates the reply to a TAKE or CLAIM from the local state, before the command is proposed. The
 * caller must check permissions first. The work is bounded like that of the command. */
#ifndef SYNOD_SERVICE_STREAM_PREVIEW_H
#define SYNOD_SERVICE_STREAM_PREVIEW_H

#include "service/stream/read.h"

struct preview_position {
    uint64_t time;
    struct stream_id id;
};

/* What the takers of one command would have received so far. */
struct stream_preview {
    const struct keyspace *keys;
    const struct stream_command *command;
    uint64_t now_ms;
    uint64_t count;
    uint64_t bytes; /* of encoded fields */
    uint64_t count_end;
    uint64_t bytes_end;
    struct preview_source {
        struct preview_position due;
        struct preview_position idle;
        struct stream_id last;
    } sources[STREAM_SOURCES_MAX];
};

void stream_preview_begin(struct stream_preview *preview, const struct keyspace *keys,
                          const struct command *command, uint64_t now_ms);
/* The size of the reply to the next taker of a TAKE. */
uint64_t stream_preview_taker(struct stream_preview *preview, const struct stream_taker *taker);
/* The size of the reply to a CLAIM, or to a TAKE with one taker. */
uint64_t stream_preview_reply(const struct keyspace *keys, const struct command *command,
                              uint64_t now_ms);

#endif
