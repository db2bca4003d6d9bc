/* The checks with which every import begins, and the comparison of `synod import --check`.
 * Findings are printed as they are made, so one run reports all problems in bounded memory. */
#ifndef SYNOD_MIGRATE_COPY_CHECK_H
#define SYNOD_MIGRATE_COPY_CHECK_H

#include "migrate/copy/risk.h"

#define CHECK_DIFFERENCES_SHOWN 20u

enum finding_level {
    FINDING_WARNING, /* the import works, and harms no client */
    FINDING_PROBLEM, /* it fails --check, and stops the run */
};

/* A key or a path for a finding: quoted, escaped, and cut if it is long. */
struct check_name {
    char text[256];
};
struct check_name check_name(struct bytes name);

/* `kind` is one word for JSON. The text names the cause and a remedy. */
void check_finding(struct import *import, enum finding_level level, const char *kind,
                   const char *format, ...) __attribute__((format(printf, 4, 5)));
/* A problem, or a warning if the operator has accepted this kind of risk. */
void check_risk(struct import *import, enum risk risk, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Call it after the checks, and before the first write. Returns whether the copy may begin, which
 * it never may with --check. */
bool check_conclude(struct import *import);

/* Counts a key or node that differs, and names the first ones. `how` completes "NAME ...". */
void check_difference(struct import *import, struct bytes name, const char *how);
/* Counts a key or node that was compared, and reports progress. */
void check_compared(struct import *import);
/* Prints the result of --check, and sets the exit code. */
void check_report(struct import *import);

/* --- fit.c: what the target can take. A failed call is printed, and fails the import ---------- */

/* Reports it if the target's free space cannot take `data_bytes` more, or if it would refuse a
 * request of `largest_request_bytes`, which is for the key or node `name_of_largest`. Both sizes
 * must not be overestimated. With --replace, the used space may be freed, so it only warns. */
void check_fits(struct import *import, uint64_t data_bytes, uint64_t largest_request_bytes,
                struct bytes name_of_largest);
/* Warns of each full disk in a response of rpc_health, which may be NULL. */
void check_disks(struct import *import, const ProtobufCMessage *health, const char *cluster);
/* The unused part of the quota, in bytes. */
uint64_t check_free_space(struct import *import);
/* What a finding calls the target. A split's --endpoints name its source. */
const char *check_target_name(const struct import *import);
/* Would a login as root help? A cluster that is not set up yet names another remedy. */
bool check_needs_root(const struct grpc_status *status);
/* Fails the import, with advice, unless the user has the root role at the target. */
void check_target_login(struct import *import);
bool check_target_authenticates(struct import *import);
/* The target's status document, which the caller owns; or NULL. */
json_t *check_target_status(struct import *import);

#endif
