/* The checks with which every import begins, and the comparison of `synod import --check`.
 * Findings are printed as they are made, so one run reports all problems in bounded memory. */
#ifndef SYNOD_CLI_COPY_CHECK_H
#define SYNOD_CLI_COPY_CHECK_H

#include "cli/copy/progress.h"

#define CHECK_DIFFERENCES_SHOWN 20u

enum finding_level {
    FINDING_WARNING, /* the import works, and harms no client */
    FINDING_RISK,    /* clients would lose or gain access: refused without --force */
    FINDING_PROBLEM, /* the import would fail */
};

/* `kind` is one word for JSON. The text names the cause and a remedy. */
void check_finding(struct import *import, enum finding_level level, const char *kind,
                   const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Call it after the checks, and before the first write. Returns whether the copy may begin, which
 * it never may with --check. */
bool check_conclude(struct import *import);

/* Counts a key or node that differs, and names the first ones. `how` completes "NAME ...". */
void check_difference(struct import *import, struct bytes name, const char *how);
/* Counts a key or node that was compared, and reports progress. */
void check_compared(struct import *import);
/* Prints the result of --check, and sets the exit code. */
void check_report(struct import *import);

#endif
