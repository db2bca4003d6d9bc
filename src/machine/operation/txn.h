/* Transactions on the store: comparisons and two branches of operations, with etcd's semantics. */
#ifndef SYNOD_MACHINE_OPERATION_TXN_H
#define SYNOD_MACHINE_OPERATION_TXN_H

#include "store/store.h"

enum compare_result {
    COMPARE_EQUAL,
    COMPARE_GREATER,
    COMPARE_LESS,
    COMPARE_NOT_EQUAL,
};

enum compare_target {
    COMPARE_VERSION,
    COMPARE_CREATE,
    COMPARE_MOD,
    COMPARE_VALUE,
    COMPARE_LEASE,
};

struct compare {
    struct key_range range;
    enum compare_result result;
    enum compare_target target;
    int64_t number;     /* VERSION, CREATE, MOD, LEASE */
    struct bytes value; /* VALUE */
};

struct command;

struct txn {
    const struct compare *compares;
    uint32_t compares_count;
    const struct command *success; /* PUT, DELETE, RANGE or TXN */
    uint32_t success_count;
    const struct command *failure;
    uint32_t failure_count;
};

#endif
