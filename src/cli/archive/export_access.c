#include "cli/archive/export_access.h"

#include "base/unicode.h"
#include "world/real.h"

#define NAMES_MAX 20U /* in one line */
#define NAME_SHOWN_MAX 100U

static const struct {
    const char *code; /* for JSON */
    const char *label;
} changes[ACCESS_CHANGES] = {
    [ACCESS_ENABLED] = {"auth_enabled", "Authentication was enabled"},
    [ACCESS_DISABLED] = {"auth_disabled", "Authentication was DISABLED"},
    [ACCESS_USER_DELETED] = {"user_deleted", "Deleted users"},
    [ACCESS_USER_ADDED] = {"user_added", "New users"},
    [ACCESS_USER_PASSWORD] = {"user_password", "Users with another password"},
    [ACCESS_USER_ROLES] = {"user_roles", "Users with other roles"},
    [ACCESS_ROLE_DELETED] = {"role_deleted", "Deleted roles"},
    [ACCESS_ROLE_ADDED] = {"role_added", "New roles"},
    [ACCESS_ROLE_PERMISSIONS] = {"role_permissions", "Roles with other permissions"},
    [ACCESS_TOKEN_DELETED] = {"token_deleted", "Deleted Consul tokens"},
    [ACCESS_TOKEN_ADDED] = {"token_added", "New Consul tokens"},
};

enum exit_code export_replay(struct opened_archive *opened, const struct options *options,
                             struct export_access *ret_access, struct replayed *ret_replayed)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct replay_source source = replay_source_of(opened, &error);
    struct replay_target target = {.kind = TARGET_TIME};
    *ret_access = (struct export_access){0};
    enum exit_code code = replay_target_parse(options, &target);
    if (code != EXIT_CODE_OK)
        return code;
    bool good = options_bool(options, "old-users") ||
                archive_last_access(source, target, &ret_access->last);
    good = good && archive_replay(source, target, ret_replayed);
    progress_clear();
    if (good)
        return EXIT_CODE_OK;
    export_access_release(ret_access);
    return opened_archive_fail(opened, why);
}

void export_access_apply(struct export_access *access, const struct replayed *replayed)
{
    if (!last_access_is_later(&access->last, replayed))
        return;
    access->old = machine_new(mem_system(), machine_era(replayed->machine));
    access_replace(access->old, replayed->machine);
    access_replace(replayed->machine, access->last.machine);
}

void export_access_release(struct export_access *access)
{
    machine_free(access->last.machine);
    machine_free(access->old);
}

/* --- Printing --------------------------------------------------------------------------------- */

struct summary {
    uint64_t total;
    uint64_t counts[ACCESS_CHANGES];
    char names[ACCESS_CHANGES][NAMES_MAX * (NAME_SHOWN_MAX + 2) + 1];
};

static void summarize(void *owner, enum access_change change, struct bytes name)
{
    struct summary *summary = owner;
    uint64_t count = ++summary->counts[change];
    summary->total++;
    if (count > NAMES_MAX || name.size == 0)
        return;
    char *end = strchr(summary->names[change], '\0');
    struct text text = text_of(end, NAME_SHOWN_MAX + 3);
    text_add(&text, count == 1 ? ": " : ", ");
    text_escaped(&text, name);
}

void export_access_print(const struct export_access *access)
{
    struct summary summary = {0};
    if (access->old != NULL)
        access_compare(access->old, access->last.machine,
                       (struct access_listener){&summary, summarize});
    if (summary.total == 0)
        return;
    printf("The export has the archive's last users, roles and tokens (history %" PRIu64
           ", slot %" PRIu64 ").\nIt includes these later changes, which --old-users leaves out:\n",
           access->last.history, access->last.slot);
    for (unsigned i = 0; i < ACCESS_CHANGES; i++) {
        if (summary.counts[i] == 0)
            continue;
        printf("  %s%s", changes[i].label, summary.names[i]);
        if (summary.counts[i] > NAMES_MAX)
            printf(", and %" PRIu64 " more (--json lists all)", summary.counts[i] - NAMES_MAX);
        putchar('\n');
    }
}

static void add_json(void *owner, enum access_change change, struct bytes name)
{
    struct json *json = owner;
    json_object_begin(json, NULL);
    json_text(json, "change", changes[change].code);
    if (name.size > 0)
        json_bytes(json, "name", name);
    json_object_end(json);
}

void export_access_json(const struct export_access *access, struct json *json)
{
    json_bool(json, "access_incomplete", access->last.incomplete);
    json_array_begin(json, "access_changes");
    if (access->old != NULL)
        access_compare(access->old, access->last.machine, (struct access_listener){json, add_json});
    json_array_end(json);
}
