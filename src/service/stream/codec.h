/* The bytes of the commands and rows of streams (doc/formats/streams.md). One function for each
 * structure both writes and reads it, so the two directions cannot differ. */
#ifndef SYNOD_SERVICE_STREAM_CODEC_H
#define SYNOD_SERVICE_STREAM_CODEC_H

#include "service/command.h"
#include "service/decoder.h"
#include "service/stream/read.h"

/* Writes to `out`; or, if that is NULL, reads from `in` into a zeroed structure. */
struct codec {
    struct buffer *out;
    struct decoder in;
};

#define READING(bytes) (&(struct codec){.in = {.r = reader_of(bytes)}})

void code_v64(struct codec *c, uint64_t *value);
void code_bytes(struct codec *c, struct bytes *value);
void code_id(struct codec *c, struct stream_id *id);
void code_fields(struct codec *c, struct stream_fields *fields);

/* The values of rows: all but what their keys say. */
void code_stream(struct codec *c, struct stream_info *stream);
void code_entry(struct codec *c, struct stream_entry *entry);
void code_group(struct codec *c, struct group_info *group);
void code_consumer(struct codec *c, struct consumer_info *consumer);
void code_pending(struct codec *c, struct pending_info *pending);

/* For the table of services. */
void stream_encode(struct buffer *buffer, const struct command *command);
void stream_decode(struct decoder *d, struct command *command);
/* What a command does on etcd's keys, as a TXN: the guards of an ADD, the transaction of a SETTLE.
 * False: nothing. */
bool stream_txn(const struct command *command, struct command *ret_txn);

#endif
