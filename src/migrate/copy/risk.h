/* The risks of an import or a split that only the operator can judge. Each stops the run, unless
 * --accept names its kind. There is no override for all kinds, because a script would keep it, and
 * it would hide the risks that arise later. */
#ifndef SYNOD_MIGRATE_COPY_RISK_H
#define SYNOD_MIGRATE_COPY_RISK_H

#include "migrate/copy/progress.h"

enum risk {
    RISK_ACCESS_GAINED,
    RISK_ACCESS_LOST,
    RISK_ACCESS_UNKNOWN,
    RISK_ACL_SCHEME,
    RISK_ACL_SKIPPED,
    RISK_AUTHENTICATION,
    RISK_DIRECT_CLIENTS,
    RISK_EXTERNAL_SERVICES,
    RISK_HELD_LOCKS,
    RISK_HIDDEN_KEYS,
    RISK_LOCAL_KEYS,
    RISK_OLDER_FILES,
    RISK_PASSWORD,
    RISK_PREPARED_QUERIES,
    RISK_SOURCE_REPLACED,
    RISK_SOURCE_RUNNING,
    RISK_STAYS_BEHIND,
    RISK_STREAMS,
    RISK_TLS,
    RISK_UNVERIFIED_FILES,
    RISK_COUNT,
};

/* The word for --accept, and the `kind` of the finding in JSON. */
const char *risk_name(enum risk risk);
/* Whether the run may go on despite this risk. */
bool risk_accepted(const struct import *import, enum risk risk);
/* Reads --accept. An unknown kind is a usage error. */
enum exit_code risk_read_accepted(const struct options *options, uint32_t *ret_accepted);

#endif
