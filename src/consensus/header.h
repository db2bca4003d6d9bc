/* Headers of engine messages and records: everything in them except the entry. A table lists the
 * fields of a struct, and each kind of message selects some of them. Encoding, decoding and
 * printing are driven by that table. The wire format:
 *
 *     kind u8 (omitted if there is only one), flags u8, then the kind's fields in table order:
 *     a varint each, or 11 bytes for a ballot
 *
 * Invariant: decoding returns exactly what was encoded, and rejects anything else. */
#ifndef SYNOD_CONSENSUS_HEADER_H
#define SYNOD_CONSENSUS_HEADER_H

#include "base/base.h"

/* Ballots and log sequence numbers: two kinds of number that must never be mixed up, so each is a
 * struct of its own. */

/* A record's number in this member's own log, from 1. It tracks durability, and is meaningless to
 * other members. */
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

#define HEADER_SIZE_MAX 96
/* Rounds, terms and slots beyond this are malformed: no arithmetic on them can overflow. */
#define HEADER_NUMBER_MAX (UINT64_MAX >> 2)
/* Kinds from this value up are shared by all engines (quorum_lease.h). */
#define HEADER_KIND_COMMON 64

enum header_type {
    HEADER_NUMBER, /* uint64_t: a round, a term or a slot */
    HEADER_ANY,    /* uint64_t: any number */
    HEADER_CLOCK,  /* the same, left out of descriptions */
    HEADER_NODE,   /* uint16_t */
    HEADER_BALLOT, /* struct ballot: zero, classic, or fast if the format allows it */
};

struct header_field {
    const char *name;
    enum header_type type;
    size_t offset; /* in the structure, which begins with `uint8_t kind, flags` */
};

struct header_kind {
    const char *name;
    uint32_t fields; /* bit mask, by index in the field table */
};

struct header_format {
    const char *flags[8]; /* from the lowest bit */
    const struct header_field *fields;
    const struct header_kind *kinds; /* indexed by kind; 0 is unused unless it is the only kind */
    uint8_t kinds_count;
    uint8_t heartbeat; /* the kind of the periodic heartbeat; 0: none */
    size_t size;       /* of the structure */
    bool fast_ballots;
    /* A base format whose kinds, with their fields and flags, this one inherits; NULL: none. */
    const struct header_format *extends;
    const struct header_format *common; /* describes the common kinds; NULL: there are none */
    /* False if no correct member, in any state, could send this header. NULL accepts every
     * well-formed header. */
    bool (*plausible)(const void *header);
};

struct bytes header_encode(const struct header_format *format, const void *header,
                           uint8_t buffer[HEADER_SIZE_MAX]);
bool header_decode(const struct header_format *format, struct bytes bytes, void *ret_header);
bool header_is_heartbeat(const struct header_format *format, struct bytes bytes);
static inline bool header_is_common(struct bytes message)
{
    return message.size > 0 && message.data[0] >= HEADER_KIND_COMMON;
}
/* Prints a header for traces and transcripts: its name, each non-zero field=value, and its flags,
 * separated by spaces; or "malformed". Headers with the same text differ only in clock fields. */
void header_describe(const struct header_format *format, struct bytes bytes, struct text *text);

#endif
