/* Repeats a system call that a signal interrupted. musl has no TEMP_FAILURE_RETRY. */
#ifndef SYNOD_WORLD_RETRY_H
#define SYNOD_WORLD_RETRY_H

#include <errno.h>

/* Evaluates to the result of the last attempt, as a long. */
#define RETRY_ON_EINTR(call)                                                                       \
    __extension__({                                                                                \
        long retry_result;                                                                         \
        do                                                                                         \
            retry_result = (long)(call);                                                           \
        while (retry_result == -1 && errno == EINTR);                                              \
        retry_result;                                                                              \
    })

#endif
