/* The output of synod undo, as text or JSON. A key is printed as soon as its outcome is known. */
#include "cli/undo/undo.h"

#include <stdlib.h>
#include <unistd.h>

#define KUBERNETES_LEASES "/registry/leases/"
#define PROGRESS_NS (200 * MILLISECOND)

static const struct {
    const char *name; /* in the list, and in JSON */
    const char *planned;
    const char *applied;
} actions[UNDO_ACTIONS] = {
    [UNDO_RESTORE] = {"restore", "to restore", "restored"},
    [UNDO_REVERT] = {"revert", "to change back", "changed back"},
    [UNDO_DELETE] = {"delete", "to delete", "deleted"},
    [UNDO_KEEP] = {"keep", "new and kept", "new and kept"},
    [UNDO_SKIP] = {"skip", "skipped", "skipped"},
    [UNDO_CONFLICT] = {"conflict", "in conflict", "in conflict"},
};

static uint64_t writes_of(const struct undo *undo)
{
    const uint64_t *counts = undo->report.counts;
    return counts[UNDO_RESTORE] + counts[UNDO_REVERT] + counts[UNDO_DELETE];
}

static void clear_progress(struct undo *undo)
{
    if (undo->report.progress_shown)
        fputs("\r\033[K", stderr);
    undo->report.progress_shown = false;
}

void undo_progress(struct undo *undo)
{
    uint64_t now = uv_hrtime();
    if (now - undo->report.progress_ns < PROGRESS_NS)
        return;
    undo->report.progress_ns = now;
    if (!isatty(STDERR_FILENO) || (undo->session->json && terminal_stdout()))
        return;
    fprintf(stderr, "\r\033[K%s keys compared", format_count(undo->compared).text);
    if (undo->apply)
        fprintf(stderr, ", %s written", format_count(writes_of(undo)).text);
    undo->report.progress_shown = true;
}

void undo_fail(struct undo *undo, enum exit_code code)
{
    if (code == EXIT_CODE_OK)
        return;
    clear_progress(undo);
    fflush(stdout);
    session_print_error(undo->session, &undo->session->rpc.status);
    undo->code = code;
}

void undo_explain_lost_history(const struct undo *undo)
{
    const char *message = undo->session->rpc.status.message;
    if (strstr(message, "timestamps are not kept") != NULL)
        fputs("Read that time from an archive, with --from ARCHIVE. If it is not "
              "compacted,\n--revision also works. This shows the revision of each change since "
              "REVISION:\n  synod watch PREFIX --prefix --rev REVISION --json\n",
              stderr);
    else if (strstr(message, "compacted") != NULL)
        fprintf(stderr,
                "The cluster no longer has revision %" PRId64
                ". Read it from an archive, with --from ARCHIVE.\n",
                undo->source.revision);
}

void undo_report_begin(struct undo *undo)
{
    struct undo_report *report = &undo->report;
    const struct replayed *source = &undo->source;
    int64_t limit = options_number(undo->options, "limit");
    report->limit = limit > 0 ? (uint64_t)limit : UINT64_MAX;
    report->progress_ns = uv_hrtime();
    if (!undo->session->json) {
        printf("%s ", undo->apply ? "Going back to" : "Preview of going back to");
        if (undo->model == &undo_etcd)
            printf("revision %" PRId64 "%s", source->revision, source->machine != NULL ? ", " : "");
        if (source->machine != NULL)
            printf("slot %" PRIu64 " of the archive's history %" PRIu64, source->slot,
                   source->history);
        printf(". The cluster is at %s %" PRIu64 ".\n",
               undo->model == &undo_etcd ? "revision" : "index", undo->revision);
        /* An age such as 10m would mean a later state when it is repeated. */
        if (undo->apply && !options_given(undo->options, "unchanged-since")) {
            char *command = undo_command(undo);
            printf("If this is interrupted, continue with:\n  %s\n", command);
            free(command);
        }
        putchar('\n');
        fflush(stdout);
        return;
    }
    report->json = json_begin();
    json_bytes(&report->json, "prefix", bytes_text(undo->prefix));
    json_bool(&report->json, "apply", undo->apply);
    json_i64(&report->json, "revision", source->revision);
    if (source->machine != NULL) {
        json_u64(&report->json, "history", source->history);
        json_u64(&report->json, "slot", source->slot);
    }
    json_u64(&report->json, "unchanged_since", undo->unchanged_since);
    json_array_begin(&report->json, "keys");
}

static void json_change(struct json *json, const struct key_change *change)
{
    json_object_begin(json, NULL);
    json_bytes(json, "key", change->now.key);
    json_text(json, "action", actions[change->action].name);
    if (change->reason != NULL)
        json_text(json, "reason", change->reason);
    if (change->now.exists)
        json_u64(json, "current_size", change->now.value.size);
    if (change->then.exists)
        json_u64(json, "earlier_size", change->then.value.size);
    json_object_end(json);
}

static void print_change(const struct key_change *change)
{
    const struct key_state *now = &change->now;
    const struct key_state *then = &change->then;
    printf("%-8s ", actions[change->action].name);
    print_escaped(stdout, now->key);
    if (change->reason != NULL) {
        printf("  (%s)\n", change->reason);
    } else if (change->action != UNDO_REVERT) {
        printf("  (%s)\n", format_size(now->exists ? now->value.size : then->value.size).text);
    } else {
        printf("  (%s -> %s", format_size(now->value.size).text,
               format_size(then->value.size).text);
        if (now->flags != then->flags)
            printf(", flags %" PRIu64 " -> %" PRIu64, now->flags, then->flags);
        puts(")");
        print_line_difference(now->value, then->value);
    }
}

void undo_report_change(struct undo *undo, const struct key_change *change)
{
    struct undo_report *report = &undo->report;
    report->counts[change->action]++;
    report->has_leases |= change->action <= UNDO_DELETE &&
                          bytes_begin(change->now.key, bytes_text(KUBERNETES_LEASES));
    if (undo->session->json) {
        json_change(&report->json, change);
    } else if (report->counts[change->action] <= report->limit) {
        clear_progress(undo);
        print_change(change);
    }
}

static void warn_of_locks(const struct undo *undo)
{
    bool in_range = undo->model == &undo_etcd && !options_given(undo->options, "match") &&
                    bytes_begin(bytes_text(KUBERNETES_LEASES), bytes_text(undo->prefix));
    fflush(stdout);
    fputs("warning: undo cannot recognise locks in plain values, such as Kubernetes'\nLeases. An "
          "old value can give a lock to its former holder.\n",
          stderr);
    if (undo->report.has_leases || in_range)
        fputs(
            "warning: the selected keys include " KUBERNETES_LEASES
            ", where Kubernetes elects\nleaders. Use a longer prefix or --match to leave it out.\n",
            stderr);
}

static void print_counts(const struct undo *undo)
{
    const struct undo_report *report = &undo->report;
    uint64_t unlisted = 0;
    uint64_t differing = 0;
    for (size_t i = 0; i < UNDO_ACTIONS; i++) {
        unlisted += report->counts[i] - min_u64(report->counts[i], report->limit);
        differing += report->counts[i];
    }
    if (unlisted > 0)
        printf("... and %s more; --limit 0 lists all\n", format_count(unlisted).text);
    printf("%sKeys: ", differing > 0 ? "\n" : "");
    for (size_t i = 0; i < UNDO_ACTIONS; i++) {
        if (report->counts[i] > 0)
            printf("%s %s, ", format_count(report->counts[i]).text,
                   undo->apply ? actions[i].applied : actions[i].planned);
    }
    if (undo->code != EXIT_CODE_OK) {
        puts("and no more confirmed.");
        return;
    }
    printf("%s already the same.\n", format_count(undo->compared - differing).text);
    if (undo->compared == 0)
        puts("No key matches, now or at that time. Consul's keys need --consul and --from.");
    if (report->counts[UNDO_KEEP] > 0 && !undo->apply)
        puts("Add --delete-new to delete the new keys.");
    if (report->counts[UNDO_CONFLICT] > 0)
        puts("The keys in conflict are left as they are. To review them, run the command\nwithout "
             "--apply and --unchanged-since.");
}

void undo_report_end(struct undo *undo)
{
    struct undo_report *report = &undo->report;
    bool complete = undo->code == EXIT_CODE_OK;
    bool has_command = undo->apply ? !complete : complete && writes_of(undo) > 0;
    char *command = undo_command(undo);
    clear_progress(undo);
    if (undo->session->json) {
        json_array_end(&report->json);
        json_object_begin(&report->json, "counts");
        for (size_t i = 0; i < UNDO_ACTIONS; i++)
            json_u64(&report->json, actions[i].name, report->counts[i]);
        json_object_end(&report->json);
        json_bool(&report->json, "complete", complete);
        json_text(&report->json, "command", command);
        json_end(&report->json);
    } else {
        print_counts(undo);
    }
    if (writes_of(undo) > 0)
        warn_of_locks(undo);
    if (!undo->session->json && has_command)
        printf("\n%s, run:\n  %s\n",
               undo->apply ? "The undo is incomplete. To continue"
                           : "Nothing was changed. To apply this",
               command);
    free(command);
}
