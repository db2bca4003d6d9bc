/* Heads: what the messages and the records of an engine say, beside the entry. A table names the
 * fields of a structure, and each kind says which of them it has; encoding, decoding and describing
 * go by that.
 *
 *     kind u8 (unless there is one alone), flags u8, then the fields of the kind, in the order of
 *     the table: a varint each; a ballot 11 bytes
 *
 * Invariant: what is encoded is decoded to the same, and nothing else is decoded at all. */
#ifndef SYNOD_CONSENSUS_HEAD_H
#define SYNOD_CONSENSUS_HEAD_H

#include "base/base.h"

/* Ballots and log sequence numbers: two kinds of number that must never be mixed up, so each is a
 * struct of its own. */

/* This member's own durable record number, from 1. Names durability; means nothing elsewhere. */
struct lsn {
    uint64_t value;
};

enum ballot_kind {
    BALLOT_FAST = 0,
    BALLOT_CLASSIC = 1,
};

/* Ordered by (round, node, kind): a classic ballot is the immediate successor of the fast ballot of
 * the same round and node, and has the same owner. The zero ballot is below every other. */
struct ballot {
    uint64_t round;
    uint16_t node;
    uint8_t kind;
};

/* Negative, zero or positive. */
int ballot_compare(struct ballot a, struct ballot b);
bool ballot_is_zero(struct ballot ballot);

#define BALLOT_SIZE 11
void write_ballot(struct writer *w, struct ballot ballot);
struct ballot read_ballot(struct reader *r);

#define HEAD_SIZE_MAX 96
/* Rounds, terms and slots beyond this are malformed: no arithmetic on them can overflow. */
#define HEAD_NUMBER_MAX (UINT64_MAX >> 2)
/* Kinds from here on are no engine's own: all have them in common (quorum_lease.h). */
#define HEAD_KIND_COMMON 64

enum head_type {
    HEAD_NUMBER, /* uint64_t: a round, a term or a slot */
    HEAD_ANY,    /* uint64_t: any number */
    HEAD_CLOCK,  /* the same, left out of descriptions */
    HEAD_NODE,   /* uint16_t */
    HEAD_BALLOT, /* struct ballot: none, a classic one, or a fast one if the format has such */
};

struct head_field {
    const char *name;
    enum head_type type;
    size_t offset; /* in the structure, which begins with `uint8_t kind, flags` */
};

struct head_kind {
    const char *name;
    uint32_t fields; /* bits, by place in the table */
};

struct head_format {
    const char *flags[8]; /* from the lowest bit */
    const struct head_field *fields;
    const struct head_kind *kinds; /* by number; 0 is none, unless it is the only one */
    uint8_t kinds_count;
    uint8_t heartbeat; /* the kind that is sent now and then, just to be heard; 0: none */
    size_t size;       /* of the structure */
    bool fast_ballots;
    /* The kinds that this other format has are its own, with its fields and flags; NULL: none. */
    const struct head_format *extends;
    const struct head_format *common; /* describes the common kinds; NULL: there are none */
    /* Could anybody correct say this, whatever its state? NULL: whatever is well formed. */
    bool (*plausible)(const void *head);
};

struct bytes head_encode(const struct head_format *format, const void *head,
                         uint8_t buffer[HEAD_SIZE_MAX]);
bool head_decode(const struct head_format *format, struct bytes bytes, void *ret_head);
bool head_is_heartbeat(const struct head_format *format, struct bytes bytes);
static inline bool head_is_common(struct bytes message)
{
    return message.size > 0 && message.data[0] >= HEAD_KIND_COMMON;
}
/* The head in words, for traces and transcripts: its name, then field=value (unless it is 0) and
 * flags, each behind a blank; "malformed" for what is none. Two heads with the same words differ in
 * nothing but clocks. */
void head_describe(const struct head_format *format, struct bytes bytes, struct text *text);

#endif
