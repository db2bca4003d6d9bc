/* Terminal: how a program meets people and scripts: flags, help, tables, JSON, exit codes. */
#ifndef SYNOD_TERMINAL_TERMINAL_H
#define SYNOD_TERMINAL_TERMINAL_H

#include "terminal/json.h"
#include "terminal/options.h"
#include "terminal/print.h"

enum exit_code {
    EXIT_CODE_OK = 0,
    EXIT_CODE_FAILED = 1,      /* the server refused, or an expectation did not hold */
    EXIT_CODE_USAGE = 2,       /* the command line is wrong */
    EXIT_CODE_NOTHING = 3,     /* what was asked for does not exist */
    EXIT_CODE_UNREACHABLE = 4, /* no connection, or no answer in time: nothing was done */
    EXIT_CODE_IN_DOUBT = 5,    /* no answer to a write that was sent: it may be done, or be yet */
    /* Apart from what a COMMAND is likely to return. */
    EXIT_CODE_BUSY = 75, /* others were in the way, and we did not wait any longer */
    EXIT_CODE_LOST = 76, /* the lock or the lease is gone */
};

/* options_complain as an exit code. */
#define usage_error(options, ...)                                                                  \
    ((void)options_complain((options)->spec, __VA_ARGS__), (enum exit_code)EXIT_CODE_USAGE)

#endif
