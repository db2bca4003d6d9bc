/* A range of keys, from the arguments of a command. */
#ifndef SYNOD_SESSION_RANGE_H
#define SYNOD_SESSION_RANGE_H

#include "session/session.h"

/* Which keys the arguments name: KEY alone, KEY RANGE_END, or KEY with --prefix or --from-key. */
struct range {
    ProtobufCBinaryData key;
    ProtobufCBinaryData end;
    uint8_t space[4096]; /* where a prefix's end is kept */
};

/* The flags --prefix and --from-key, for the tables of a command. */
extern const struct option range_flags[];
/* All keys that begin with `prefix`, which is borrowed. */
enum exit_code range_of_prefix(const struct options *options, const char *prefix,
                               struct range *ret_range);
/* Fills the range from the first two arguments. */
enum exit_code range_read(const struct options *options, struct range *ret_range);

#endif
