/*
 * The wire format of a link between two members: handshake messages, then frames, each with a
 * message's header and an optional log entry. Format: doc/formats/link.md.
 *
 * Pure functions over bytes, no sockets. Invariant: a received size is checked against its checksum
 * and its limit before anything is allocated or awaited for it.
 */
#ifndef SYNOD_WORLD_PEER_FRAME_H
#define SYNOD_WORLD_PEER_FRAME_H

#include "net/net.h"

#define LINK_VERSION 3
#define HANDSHAKE_SIZE 32 /* in every version */
#define PROOF_SIZE 20
#define HELLO_SIZE (HANDSHAKE_SIZE + PROOF_SIZE)
#define FRAME_HEADER_SIZE 20
#define MSG_HEADER_MAX (256 * 1024)
#define QUESTION_SIZE_MAX 4096
#define ANSWER_SIZE_MAX (64 * 1024)

/* A HELLO, followed by a proof, opens a link. A QUESTION, followed by a frame, requests one frame.
 * The other kinds are answers. */
enum handshake_kind {
    HANDSHAKE_HELLO,
    HANDSHAKE_WELCOME,
    HANDSHAKE_WRONG_VERSION,
    HANDSHAKE_WRONG_CLUSTER,
    HANDSHAKE_WRONG_MEMBER,   /* a different member listens here */
    HANDSHAKE_UNKNOWN_MEMBER, /* the sender is not in the configuration */
    HANDSHAKE_UNPROVEN,       /* the proof does not echo the right token */
    HANDSHAKE_QUESTION,       /* from a process that need not be a member */
};

struct handshake {
    uint16_t version;
    uint16_t kind;
    uint16_t from;
    uint16_t to;
    uint64_t cluster;
    uint32_t message_max; /* the largest header plus entry that the sender accepts */
};

void handshake_encode(const struct handshake *handshake, uint8_t ret_raw[HANDSHAKE_SIZE]);
/* INVALID: not a handshake message. CORRUPT: its checksum differs. The fields are not validated. */
enum status handshake_decode(const uint8_t raw[HANDSHAKE_SIZE],
                             struct handshake *ret_handshake) MUST_CHECK;

/* Authenticates a hello: its sender echoes a token that was sent only to that member's address. */
struct proof {
    uint64_t token; /* for the receiver to echo in its own hello */
    uint64_t echo;  /* the token that the sender received last */
};

void proof_encode(const struct proof *proof, uint8_t ret_raw[PROOF_SIZE]);
/* CORRUPT: its checksum differs. */
enum status proof_decode(const uint8_t raw[PROOF_SIZE], struct proof *ret_proof) MUST_CHECK;

struct frame {
    struct bytes header;
    struct blob *entry; /* NULL: empty */
};

/* The frame header, which precedes the message's header and entry. */
void frame_encode_header(struct bytes header, struct bytes entry,
                         uint8_t ret_raw[FRAME_HEADER_SIZE]);

/* Splits a byte stream into frames, however its reads are cut. */
struct frame_decoder {
    struct mem *mem;
    size_t message_max;
    struct buffer kept;  /* both headers, if they did not arrive in one piece */
    struct bytes header; /* of the frame whose entry is arriving */
    struct blob *entry;  /* arriving, or handed out */
    uint32_t entry_used; /* bytes of it that have arrived */
    uint32_t entry_size;
    uint32_t entry_crc;
    bool header_done;
    bool given; /* the frame was handed out: the next call forgets it */
};

void frame_decoder_init(struct frame_decoder *decoder, struct mem *mem, size_t message_max);
void frame_decoder_release(struct frame_decoder *decoder);
/* Consumes bytes from the front of `input`. With *ret_complete, the frame is valid until the next
 * call, and its header no longer than the input is. Otherwise all input was consumed and more is
 * needed. After TOO_LARGE or CORRUPT the stream is unusable. */
enum status frame_decode(struct frame_decoder *decoder, struct bytes *input,
                         struct frame *ret_frame, bool *ret_complete) MUST_CHECK;
/* Where the next bytes of a partly received entry can be read to without a copy, and how many; NULL
 * if there is none. Report the count with frame_decoder_filled, then call frame_decode. */
uint8_t *frame_decoder_space(struct frame_decoder *decoder, size_t *ret_size);
void frame_decoder_filled(struct frame_decoder *decoder, size_t size);
/* True if a frame has partly arrived. */
bool frame_decoder_busy(const struct frame_decoder *decoder);

/*
 * Outbox: frames on their way into one socket, gathered for few and large writes.
 *
 * Headers and small entries are copied side by side; a large entry is referenced until the system
 * has taken it. Invariant: bytes leave in the order in which frames were added.
 */

/* A referenced entry, which comes after the first `copied_end` copied bytes. */
struct outbox_piece {
    size_t copied_end;
    struct blob *entry;
};

struct outbox {
    struct mem *mem;
    struct buffer copied;
    struct outbox_piece *pieces;
    uint32_t pieces_count;
    uint32_t pieces_capacity;
    size_t size; /* bytes in all */
    uv_buf_t *vectors;
    uint32_t vectors_capacity;
};

void outbox_init(struct outbox *outbox, struct mem *mem);
void outbox_release(struct outbox *outbox);
/* Drops the frames; keeps modest memory for the next ones. */
void outbox_clear(struct outbox *outbox);
/* Copies the header, and references or copies the entry. */
void outbox_add(struct outbox *outbox, struct bytes header, struct blob *entry);
/* The bytes, as vectors that are valid until the next change. */
uv_buf_t *outbox_vectors(struct outbox *outbox, unsigned *ret_count);

#endif
