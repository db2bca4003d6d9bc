/* What every command needs to talk to users and scripts: flag parsing, help, tables, JSON output,
 * input files and exit codes. Other modules include this header.
 *
 * Where a comment says "after a message", the function has already printed the error. */
#ifndef SYNOD_TERMINAL_TERMINAL_H
#define SYNOD_TERMINAL_TERMINAL_H

#include "terminal/input.h"
#include "terminal/json.h"
#include "terminal/options.h"
#include "terminal/print.h"

enum exit_code {
    EXIT_CODE_OK = 0,
    EXIT_CODE_FAILED = 1,      /* the server refused, or a condition was not met */
    EXIT_CODE_USAGE = 2,       /* the command line is wrong */
    EXIT_CODE_NOTHING = 3,     /* the requested item does not exist */
    EXIT_CODE_UNREACHABLE = 4, /* no connection or no response in time; nothing was changed */
    EXIT_CODE_IN_DOUBT = 5,    /* a write got no response; it may have been or may be applied */
    /* These avoid the codes that a child process (the COMMAND of `synod lock`) is likely to use. */
    EXIT_CODE_BUSY = 75, /* gave up waiting for other clients */
    EXIT_CODE_LOST = 76, /* the lock or the lease was lost */
};

/* For a count and its noun: "%" PRIu64 " key%s". */
#define COUNTED(count) (count), (count) == 1 ? "" : "s"

/* Prints a usage error, and evaluates to its exit code. */
#define usage_error(options, ...)                                                                  \
    ((void)options_complain((options)->spec, __VA_ARGS__), (enum exit_code)EXIT_CODE_USAGE)

#endif
