/* The kinds of risk, and the flag --accept (risk.h). */
#include "migrate/copy/risk.h"

static const struct {
    const char *name;
    bool precedes_copy; /* it is only a warning when --check compares a finished copy */
} risks[RISK_COUNT] = {
    [RISK_ACCESS_GAINED] = {.name = "access_gained"},
    [RISK_ACCESS_LOST] = {.name = "access_lost"},
    [RISK_ACCESS_UNKNOWN] = {.name = "access_unknown"},
    [RISK_ACL_SCHEME] = {.name = "acl_scheme", .precedes_copy = true},
    [RISK_ACL_SKIPPED] = {.name = "acl_skipped", .precedes_copy = true},
    [RISK_AUTHENTICATION] = {.name = "authentication", .precedes_copy = true},
    [RISK_DIRECT_CLIENTS] = {.name = "direct_clients"},
    [RISK_EXTERNAL_SERVICES] = {.name = "external_services", .precedes_copy = true},
    [RISK_HELD_LOCKS] = {.name = "held_locks"},
    [RISK_HIDDEN_KEYS] = {.name = "hidden_keys", .precedes_copy = true},
    [RISK_LOCAL_KEYS] = {.name = "local_keys"},
    [RISK_OLDER_FILES] = {.name = "older_files"},
    [RISK_PASSWORD] = {.name = "password"},
    [RISK_PREPARED_QUERIES] = {.name = "prepared_queries", .precedes_copy = true},
    [RISK_SOURCE_REPLACED] = {.name = "source_replaced"},
    [RISK_SOURCE_RUNNING] = {.name = "source_running"},
    [RISK_STAYS_BEHIND] = {.name = "stays_behind"},
    [RISK_STREAMS] = {.name = "streams"},
    [RISK_TLS] = {.name = "tls"},
    [RISK_UNVERIFIED_FILES] = {.name = "unverified_files", .precedes_copy = true},
};
static_assert(RISK_COUNT <= 32, "import_check.accepted has one bit for each kind");

const char *risk_name(enum risk risk)
{
    return risks[risk].name;
}

bool risk_accepted(const struct import *import, enum risk risk)
{
    if (import->check.compares && risks[risk].precedes_copy)
        return true;
    return (import->check.accepted & (1U << risk)) != 0;
}

static enum exit_code refuse_kind(const struct options *options, const char *kind)
{
    char names[400];
    struct text list = text_of(names, sizeof names);
    for (size_t risk = 0; risk < RISK_COUNT; risk++)
        text_print(&list, "%s%s", risk > 0 ? ", " : "", risks[risk].name);
    return usage_error(options,
                       "--accept: \"%s\" is not a kind of risk. --check names the kinds that "
                       "apply, from these: %s",
                       kind, names);
}

enum exit_code risk_read_accepted(const struct options *options, uint32_t *ret_accepted)
{
    size_t count;
    const char *const *kinds = options_list(options, "accept", &count);
    *ret_accepted = 0;
    for (size_t i = 0; i < count; i++) {
        size_t risk = 0;
        while (risk < RISK_COUNT && strcmp(kinds[i], risks[risk].name) != 0)
            risk++;
        if (risk == RISK_COUNT)
            return refuse_kind(options, kinds[i]);
        *ret_accepted |= 1U << risk;
    }
    return EXIT_CODE_OK;
}
