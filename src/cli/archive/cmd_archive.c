/* synod archive: chooses the action, and implements keygen, list and retire. */
#include "archive/run/feed.h"
#include "cli/archive/archive.h"
#include "world/log.h"

#include <errno.h>

/* --- keygen ----------------------------------------------------------------------------------- */

static const struct options_spec keygen_spec = {
    .command = "archive keygen",
    .summary = "create an encryption key for an archive",
    .arguments = "FILE",
    .description = "Without this key, the archive cannot be read. Keep a copy in another place\n"
                   "than the archive and the members. An existing file is never replaced.\n",
    .examples = "  synod archive keygen backup.key\n",
    .arguments_min = 1,
    .arguments_max = 1,
};

static enum exit_code keygen(struct options *options)
{
    const char *path = options->arguments[0];
    int error = archive_key_file_write(path);
    if (error == 0)
        print_safely(
            stdout,
            "wrote %s; keep a copy elsewhere, because the archive cannot be read without it\n",
            path);
    else
        print_safely(stderr, "synod archive keygen: %s: %s\n", path,
                     error == EEXIST
                         ? "the file exists, and may be the key of an archive; choose another name"
                         : strerror(error));
    return error == 0 ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

/* --- list ------------------------------------------------------------------------------------- */

static const struct option list_flags[] = {
    {"json", OPTION_BOOL, .group = "Output", .help = "print JSON, which includes the bases"},
    {.name = NULL},
};

static const struct options_spec list_spec = {
    .command = "archive list",
    .summary = "show which times an archive can restore",
    .arguments = "ARCHIVE",
    .description =
        "Every time from FROM to TO can be restored. VERIFIED is the newest time up to which the\n"
        "archiver has replayed the history. A restored or wiped cluster begins a new history.\n"
        "REVISION is archived, and includes every write that was acknowledged by TO.\n"
        "Times that need a missing object, or one that the archiver has found damaged, are left\n"
        "out, so a history can have several rows. `verify` finds all damaged objects.\n"
        "Exit codes: 0 success, 1 the archive cannot be read or a history is damaged, 2 usage "
        "error.\n",
    .examples = "  synod archive list s3://bucket/prod --key-file backup.key\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {list_flags, archive_flags},
};

static void history_json(struct json *json, const struct archive_history *history)
{
    uint64_t from_ms;
    uint64_t to_ms;
    json_object_begin(json, NULL);
    json_u64(json, "history", history->number);
    json_id(json, "cluster", history->cluster);
    if (history->damage[0] != '\0')
        json_text(json, "damage", history->damage);
    if (archive_covers(history, &from_ms, &to_ms)) {
        json_u64(json, "from_ms", from_ms);
        json_u64(json, "to_ms", to_ms);
    }
    if (history->hole[0] != '\0')
        json_text(json, "missing", history->hole);
    if (history->unreadable[0] != '\0')
        json_text(json, "unreadable", history->unreadable);
    json_array_begin(json, "spans");
    for (struct archive_span span = {0}; archive_next_span(history, &span);) {
        json_object_begin(json, NULL);
        json_u64(json, "from_ms", span.from_ms);
        json_u64(json, "to_ms", span.to_ms);
        json_object_end(json);
    }
    json_array_end(json);
    json_u64(json, "verified_ms", history->end.verified_ms);
    json_u64(json, "last_slot", max_u64(history->end.next_slot, 1) - 1);
    json_i64(json, "revision", history->end.revision);
    json_u64(json, "chunks", history->chunks);
    json_array_begin(json, "bases");
    for (uint32_t i = 0; i < history->catalog.bases_count; i++) {
        const struct archive_base *base = &history->catalog.bases[i];
        json_object_begin(json, NULL);
        json_u64(json, "slot", base->slot);
        json_id(json, "id", base->id);
        json_u64(json, "size", base->size);
        json_u64(json, "time_ms", base->time_ms);
        json_u64(json, "verified_ms", base->verified_ms);
        json_text(json, "release", base->release);
        json_object_end(json);
    }
    json_array_end(json);
    json_object_end(json);
}

static void print_json(struct archive *archive)
{
    struct json json = json_begin();
    json_array_begin(&json, "histories");
    for (uint32_t i = 0; i < archive_histories_count(archive); i++)
        history_json(&json, archive_history(archive, i));
    json_array_end(&json);
    json_end(&json);
}

static void add_row(struct table *table, const struct archive_history *history,
                    const struct archive_span *span)
{
    uint64_t verified_ms = history->end.verified_ms;
    if (span != NULL && (verified_ms < span->from_ms || verified_ms > span->to_ms))
        verified_ms = 0;
    table_cell(table, "%" PRIu64, history->number);
    table_cell(table, "%" PRIx64, history->cluster);
    table_cell(table, "%s", span != NULL ? format_utc(span->from_ms).text : "-");
    table_cell(table, "%s", span != NULL ? format_utc(span->to_ms).text : "-");
    table_cell(table, "%s", verified_ms != 0 ? format_utc(verified_ms).text : "-");
    table_cell(table, "%" PRIu32, history->catalog.bases_count);
    if (span != NULL && span->to_ms != history->end.covered_ms)
        table_cell(table, "-");
    else
        table_cell(table, "%" PRId64, history->end.revision);
}

static void print_table(struct archive *archive)
{
    struct table table;
    uint64_t newest_ms = 0;
    bool has_base = false;
    table_init(&table, (const char *const[]){"HISTORY", "CLUSTER", "FROM", "TO", "VERIFIED",
                                             ">BASES", ">REVISION", NULL});
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        const struct archive_history *history = archive_history(archive, i);
        bool covers = false;
        for (struct archive_span span = {0}; archive_next_span(history, &span); covers = true) {
            add_row(&table, history, &span);
            newest_ms = max_u64(newest_ms, span.to_ms);
        }
        if (!covers)
            add_row(&table, history, NULL);
        has_base |= history->catalog.bases_count > 0;
    }
    table_print(&table, stdout);
    table_release(&table);
    if (newest_ms > log_wall_us() / 1000 + ARCHIVE_SKEW_MS)
        fputs("warning: the archive has times in the future; check the clocks of the archiver and "
              "of this machine\n",
              stderr);
    if (newest_ms == 0 && has_base)
        puts("No time is covered. If that lasts, check the archiver's log and the clocks.\n"
             "`--as-of latest` needs no covered time.");
    else if (newest_ms == 0)
        puts("Nothing can be restored yet: `synod archive run` has not finished its first base.");
}

static enum exit_code list(struct options *options)
{
    struct opened_archive opened;
    char problem[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(problem, sizeof problem);
    enum exit_code code = opened_archive_open(options, options->arguments[0], &opened);
    if (code == EXIT_CODE_OK && !archive_apply_notes(opened.archive, &error))
        code = opened_archive_fail(&opened, problem);
    if (code == EXIT_CODE_OK) {
        (options_bool(options, "json") ? print_json : print_table)(opened.archive);
        fflush(stdout);
        for (uint32_t i = 0; i < archive_histories_count(opened.archive); i++) {
            const struct archive_history *history = archive_history(opened.archive, i);
            bool has_hole = history->hole[0] != '\0';
            char why[256];
            snprintf(why, sizeof why,
                     "the object %s is %s, so only the listed times can be restored; restore "
                     "it from a copy of the archive",
                     has_hole ? history->hole : history->unreadable,
                     has_hole ? "missing" : "damaged");
            if (history->damage[0] != '\0')
                code = opened_archive_fail(&opened, history->damage);
            else if (has_hole || history->unreadable[0] != '\0')
                code = opened_archive_fail(&opened, why);
        }
    }
    opened_archive_close(&opened);
    return code;
}

/* --- retire ----------------------------------------------------------------------------------- */

static const struct options_spec retire_spec = {
    .command = "archive retire",
    .summary = "tell the cluster that its archiver was stopped on purpose",
    .description =
        "Ends the warning of synod status about a stopped archiver. It changes no archive. Stop\n"
        "the archiver first, because its next report undoes this.\n"
        "The members also forget which directories had an archive. So every archiver that is\n"
        "waiting for a missing volume begins a new archive, even under the mount point.\n"
        "With authentication it needs the root role.\n" SESSION_EXIT_HELP,
    .examples = "  synod archive retire --endpoints 10.0.0.1:2379\n",
    .tables = {session_flags},
};

static enum exit_code retire(struct session *session, const struct options *options)
{
    Synod__V1__BackupReport report = SYNOD__V1__BACKUP_REPORT__INIT;
    (void)options;
    report.kind = SYNOD__V1__BACKUP_REPORT__KIND__RETIRED;
    enum exit_code code = session_try(session, &feed_report_method, &report.base);
    if (code != EXIT_CODE_OK && session->rpc.status.code == GRPC_UNIMPLEMENTED) {
        fputs("synod archive retire: this endpoint is etcd or a proxy; connect to a member\n",
              stderr);
    } else if (code != EXIT_CODE_OK) {
        session_explain(session, &feed_report_method, code);
    } else if (session->json) {
        const Synod__V1__BackupReportResponse *response = session_response(session);
        struct json json = json_answer(response->header);
        json_end(&json);
    } else {
        puts("the cluster no longer expects an archiver");
    }
    return code;
}

/* --- The actions ------------------------------------------------------------------------------ */

static const struct subcommand cmd_archive_keygen = {&keygen_spec, .run = keygen};
static const struct subcommand cmd_archive_list = {&list_spec, .run = list};
static const struct subcommand cmd_archive_retire = {&retire_spec, .in_session = retire};

static const struct subcommand *const actions[] = {
    &cmd_archive_keygen, &cmd_archive_run,    &cmd_archive_list,
    &cmd_archive_verify, &cmd_archive_export, &cmd_archive_retire,
};

static const struct options_spec spec = {
    .command = "archive",
    .summary = "back up continuously, and restore to any point in time",
    .arguments = "keygen | run | list | verify | export | retire",
    .description =
        "  keygen   create an encryption key\n"
        "  run      follow the cluster's log into an archive\n"
        "  list     show which times can be restored\n"
        "  verify   replay an archive, to prove that it can be restored\n"
        "  export   write a backup of one point in time\n"
        "  retire   end the status warning about an archiver that was stopped on purpose\n\n"
        "An archive is a directory or s3://BUCKET/PREFIX. Each action has its own flags:\n"
        "see `synod archive ACTION --help`. `synod undo` puts back individual keys.\n",
    .examples =
        "  synod archive keygen backup.key\n"
        "  synod archive run s3://bucket/prod --key-file backup.key --retain 7d\n"
        "  synod archive export s3://bucket/prod --key-file backup.key --as-of 10m out.db\n",
    .arguments_min = 1,
    .arguments_max = -1,
};

static enum exit_code unknown_action(struct options *options)
{
    return usage_error(options,
                       "unknown action \"%s\": use keygen, run, list, verify, export or retire",
                       options->arguments[0]);
}

static int archive_main(int argc, char **argv)
{
    for (size_t i = 0; argc > 1 && i < COUNT_OF(actions); i++) {
        if (strcmp(argv[1], actions[i]->spec->command + strlen("archive ")) == 0)
            return command_run(actions[i], argc - 1, argv + 1);
    }
    return command_run(&(struct subcommand){&spec, .run = unknown_action}, argc, argv);
}

const struct subcommand cmd_archive = {&spec, .main = archive_main};
