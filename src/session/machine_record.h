/* Recognizes the key NAME/snapshot of a user's state machine (doc/formats/state-machine.md). Tools
 * must not treat it as data, because it names entries of topics that they do not copy. */
#ifndef SYNOD_SESSION_MACHINE_RECORD_H
#define SYNOD_SESSION_MACHINE_RECORD_H

#include "base/base.h"

constexpr size_t MACHINE_POSITION_SIZE = 48; /* of a stream entry's ID, as text */
constexpr size_t MACHINE_SHA256_SIZE = 32;

struct machine_record {
    long long format;
    long long slot;
    char position[MACHINE_POSITION_SIZE];
    char sha256[2 * MACHINE_SHA256_SIZE + 1];
};

bool machine_record_parse(struct bytes value, struct machine_record *ret_record);
bool machine_is_record(struct bytes value);

#endif
