/* The rules that every copy obeys (guard.h), and their messages. */
#include "migrate/copy/guard.h"

#include <stdarg.h>
#include <unistd.h>

const struct rpc_method rpc_import_clients = {
    "/synod.v1.Import/Clients", &synod__v1__import_clients_response__descriptor, NULL};

#define OWN_SOURCE(sign)                                                                           \
    "the source is a member of this cluster" sign ": give the address of the old servers, and "    \
    "the new cluster's in --endpoints. If clients have already switched, do not import again"

void evidence_contradict(struct evidence *evidence, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    if (evidence->contradiction[0] == '\0')
        (void)vsnprintf(evidence->contradiction, sizeof evidence->contradiction, format, arguments);
    va_end(arguments);
}

/* --- The source ------------------------------------------------------------------------------- */

static const char *own_source(const struct import *import, const struct evidence *evidence)
{
    if (options_flag(import->options, "dest-prefix") != NULL)
        return "source and destination are the same cluster, so --prefix and --dest-prefix must "
               "not overlap";
    return evidence->same_id ? OWN_SOURCE(", with the same cluster ID and leases") : OWN_SOURCE("");
}

/* Completes "the source ...". NULL if nothing speaks against it. */
static const char *why_replaced(const struct evidence *evidence)
{
    if (evidence->contradiction[0] != '\0')
        return evidence->contradiction;
    return evidence->held > 0 && evidence->confirmed == 0
               ? "has none of the data that this cluster has"
               : NULL;
}

void guard_source(struct import *import, const struct evidence *evidence)
{
    const char *why = why_replaced(evidence);
    if (import->code != EXIT_CODE_OK || (!evidence->is_target && why == NULL))
        return;
    import->refused = true;
    if (evidence->is_target)
        import_fail(import, import->source->same_cluster_code, "%s", own_source(import, evidence));
    else
        import_fail(import, EXIT_CODE_FAILED,
                    "the source %s, so it was restored or replaced. The copy was kept, and may "
                    "have changes that the source has lost: check where the source's address "
                    "leads. If its data is right, copy it into a new, empty cluster",
                    why);
}

/* --- The target's clients --------------------------------------------------------------------- */

struct check_name
guard_ask_members(struct session *session, const Synod__V1__ImportClientsRequest *request,
                  void (*take)(void *owner, const Synod__V1__ImportClientsResponse *response),
                  void *owner)
{
    struct roster roster;
    (void)session_roster(session, &roster);
    roster_settle(&roster);
    roster_call(&roster, ROSTER_ALL, &rpc_import_clients, &request->base,
                session->synod->timeout_ms);
    struct check_name silent = {""};
    if (roster.count == 0)
        silent = check_name(bytes_text(session->endpoints[0].text));
    for (size_t i = 0; i < roster.count; i++) {
        const struct roster_member *member = &roster.members[i];
        if (member->rpc->response != NULL)
            take(owner, (const void *)member->rpc->response);
        else if (member->reached || status_is_up(roster.document, member->id, false))
            silent = check_name(bytes_text(member->name));
    }
    roster_close(&roster);
    return silent;
}

/* Says in `text` why the data may be in use. */
static bool is_in_use(struct import *import, struct text *text)
{
    struct check_name silent = {""};
    if (import->source->has_clients(import, &silent))
        text_print(text, "this cluster has %s clients or sessions", import->source->product);
    else if (silent.text[0] != '\0')
        text_print(text, "the member %s is unreachable, so it may have %s clients", silent.text,
                   import->source->product);
    return text->size > 0;
}

/* --- Repeating an import ---------------------------------------------------------------------- */

void guard_unfinished(struct import *import, const char *more)
{
    if (import->check.only && import->earlier.unfinished)
        check_finding(import, FINDING_WARNING, "unfinished",
                      "an import into this cluster is running, or was interrupted: let it finish, "
                      "or run it again%s",
                      more);
}

struct changes {
    char text[160];
};

static struct changes changes_of_clients(const struct import *import,
                                         const struct evidence *evidence)
{
    struct changes changes = {"clients may have deleted data since the last import"};
    if (evidence->newer > 0)
        (void)snprintf(changes.text, sizeof changes.text,
                       "clients%s have changed the data since the last import (%" PRIu64
                       " newer %s%s)",
                       evidence->unsure ? " or the source" : "", evidence->newer,
                       import->source->entry_name, evidence->newer == 1 ? "" : "s");
    return changes;
}

/* For a run that undoes what clients have written. */
static void check_newer_data(struct import *import, const struct evidence *evidence)
{
    char reason[512];
    struct text use = text_of(reason, sizeof reason);
    struct changes changes = changes_of_clients(import, evidence);
    bool guarded = !options_bool(import->options, "overwrite");
    if (guarded && is_in_use(import, &use))
        check_finding(import, FINDING_PROBLEM, "in_use",
                      "%s, and %s. If clients have switched over, do not import again. To delete "
                      "or overwrite it anyway, add --overwrite",
                      changes.text, reason);
    else if (guarded && evidence->filled && !options_bool(import->options, "replace"))
        check_finding(import, FINDING_PROBLEM, "newer_data", "%s. %s, add --replace", changes.text,
                      evidence->unsure ? "If no client has written to this cluster"
                                       : "To undo that");
    else
        check_finding(import, FINDING_WARNING, "newer_data",
                      "%s. This run deletes or overwrites what is newer", changes.text);
    if (guarded && import->check.problems == 0 && isatty(STDIN_FILENO) == 1)
        import_confirm(import, "nothing was written");
}

static void check_loss(struct import *import, const struct evidence *evidence)
{
    const char *why = why_replaced(evidence);
    if (why != NULL)
        check_risk(import, RISK_SOURCE_REPLACED,
                   "the source %s, so it was restored or replaced. This cluster may have the only "
                   "copy of that data: check where the source's address leads",
                   why);
    if (evidence->changed && !import->check.only)
        check_newer_data(import, evidence);
}

void guard_start(struct import *import, const struct evidence *evidence)
{
    bool repeats = evidence->same_scope ||
                   (evidence->filled && (import->earlier.finished || import->earlier.unfinished));
    if (import->code != EXIT_CODE_OK)
        return;
    guard_unfinished(import, "");
    if (evidence->is_target)
        check_finding(import, FINDING_PROBLEM, "same_cluster", "%s", own_source(import, evidence));
    else if (!import->check.only && evidence->filled && !import->replaces)
        import->source->refuse_filled(import);
    else if (repeats)
        check_loss(import, evidence);
}
