/* synod journal: prints or verifies the log and the snapshots in a data directory. */
#include "cli/backup/backup.h"

static const struct option flags[] = {
    {"json", OPTION_BOOL, .group = "Flags", .help = "print one JSON object per line"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "journal",
    .summary = "dump or verify a member's log on disk",
    .arguments = "dump|verify DIR",
    .description =
        "dump prints one line for each record of the log in the data directory DIR.\n"
        "verify checks every record of the log and every block of the snapshots.\n"
        "Neither changes any file. A torn end of the log is not an error: a power "
        "failure can leave\n"
        "one, and it contains no acknowledged write. Damage in records that a snapshot has\n"
        "replaced is only a warning: the member skips those records.\n"
        "\n"
        "Exit codes: 0 intact, 1 damaged or unreadable, 2 usage, 3 no log in DIR.\n",
    .examples = "  synod journal verify /var/lib/synod\n"
                "  synod journal dump /var/lib/synod --json | jq .slot\n",
    .arguments_min = 2,
    .arguments_max = 2,
    .tables = {flags},
};

struct output {
    bool dump;
    bool json;
};

static void print_record(void *owner, const struct scan_record *record)
{
    const struct output *output = owner;
    const struct record_header *header = &record->header;
    if (!output->dump)
        return;
    bool located = header->flags & RECORD_LOCATED;
    if (!output->json) {
        printf("%10" PRIu64 "  %6" PRIu64 ":%-9" PRIu64 " type %-3u era %-4" PRIu32
               " slot %-10" PRIu64 " %s head %zu entry %zu%s\n",
               header->lsn, record->segment, record->offset, header->type, header->era,
               header->slot, located ? "value" : "     ", record->data.size, record->entry.size,
               header->batch == 0 ? "  (batch)" : "");
        return;
    }
    struct json json = json_begin();
    json_u64(&json, "lsn", header->lsn);
    json_u64(&json, "segment", record->segment);
    json_u64(&json, "offset", record->offset);
    json_u64(&json, "type", header->type);
    json_u64(&json, "era", header->era);
    json_u64(&json, "slot", header->slot);
    json_bool(&json, "located", located);
    json_u64(&json, "place_in_batch", header->batch);
    json_u64(&json, "head_size", record->data.size);
    json_u64(&json, "entry_size", record->entry.size);
    json_end(&json);
}

static const char *end_text(const struct scan *scan)
{
    return scan->ended && scan->end == SCAN_END_TORN ? "torn" : "clean";
}

static void print_summary(const struct inspection *inspection, const char *warning, bool as_json)
{
    const struct scan *scan = &inspection->scan;
    if (!as_json) {
        if (!inspection->failed)
            print_safely(stdout,
                         "whole: %" PRIu64 " segment%s, %" PRIu64 " record%s in %" PRIu64
                         " batch%s up to number %" PRIu64 ", %s end, %" PRIu64 " snapshot%s\n",
                         COUNTED(inspection->segments), COUNTED(scan->records), scan->batches,
                         scan->batches == 1 ? "" : "es", scan->lsn_next - 1, end_text(scan),
                         COUNTED(inspection->snapshots));
        return;
    }
    struct json json = json_begin();
    json_bool(&json, "whole", !inspection->failed);
    if (inspection->failed)
        json_text(&json, "error", inspection->error);
    if (warning[0] != '\0')
        json_text(&json, "warning", warning);
    json_u64(&json, "segments", inspection->segments);
    json_u64(&json, "records", scan->records);
    json_u64(&json, "batches", scan->batches);
    json_u64(&json, "bytes", scan->bytes);
    json_u64(&json, "last_lsn", scan->lsn_next - 1);
    json_text(&json, "end", end_text(scan));
    json_u64(&json, "snapshots", inspection->snapshots);
    json_id(&json, "cluster", scan->cluster);
    json_id(&json, "member", scan->member);
    json_end(&json);
}

static enum exit_code run_journal(struct options *options)
{
    const char *verb = options->arguments[0];
    struct output output = {strcmp(verb, "dump") == 0, options_bool(options, "json")};
    struct inspection inspection = {.directory = options->arguments[1],
                                    .check_snapshots = !output.dump,
                                    .owner = &output,
                                    .on_record = print_record};
    if (!output.dump && strcmp(verb, "verify") != 0)
        return usage_error(options, "unknown action \"%s\": use dump or verify", verb);
    inspect_directory(&inspection);
    if (inspection.segments == 0 && !inspection.failed) {
        print_safely(stderr, "synod journal: there is no log in %s\n", inspection.directory);
        return EXIT_CODE_NOTHING;
    }
    char line[256];
    struct text warning = text_of(line, sizeof line);
    if (!inspection.failed && inspection.scan.skip.from.lsn != 0) {
        scan_explain_skip(&inspection.scan.skip, &warning);
        (void)fflush(stdout); /* so that it does not split a line of the dump */
        print_safely(stderr, "synod journal: warning: %s\n", line);
    }
    if (!output.dump)
        print_summary(&inspection, line, output.json);
    if (inspection.failed)
        print_safely(stderr, "synod journal: %s\n", inspection.error);
    return inspection.failed ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}

const struct subcommand cmd_journal = {&spec, .run = run_journal};
