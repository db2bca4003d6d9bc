/* synod snapshot: saves the whole database of one member to a file, looks at such a file, and makes
 * a member's directory of it. */
#include "cli/backup/restore.h"
#include "cli/backup/snapshot_save.h"
#include "cli/cli.h"
#include "cli/file_map.h"
#include "cli/serve/serve.h"
#include "consensus/engine.h"

#include <errno.h>

static const struct option flags[] = {
    {"data-dir", OPTION_STRING, .group = "Restoring", .hint = "DIR",
     .help = "the directory to make (default NAME.etcd)"},
    {"name", OPTION_STRING, .preset = "default", .hint = "NAME",
     .help = "the member's name, as in --initial-cluster"},
    {"initial-cluster", OPTION_STRING, .preset = "default=http://localhost:2380",
     .hint = "NAME=URL,...", .help = "all members of the new cluster"},
    {"initial-cluster-token", OPTION_STRING, .preset = "etcd-cluster", .hint = "TOKEN",
     .help = "tells clusters apart that have the same addresses"},
    {"initial-advertise-peer-urls", OPTION_LIST, .preset = "http://localhost:2380",
     .hint = "URL,...", .help = "the member's addresses, as in --initial-cluster"},
    {"engine", OPTION_STRING, .preset = ENGINE_DEFAULT, .choice = engine_choice,
     .help = "with which the new cluster begins"},
    {"bump-revision", OPTION_NUMBER, .preset = "0", .maximum = INT64_C(1) << 60, .hint = "N",
     .help = "raise the revision by so much, so that clients do not take old for new"},
    {"mark-compacted", OPTION_BOOL,
     .help = "let all history count as compacted, so that whoever watches reads anew"},
    {"skip-hash-check", OPTION_BOOL, .help = "take a file whose checksum is wrong or missing"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "snapshot",
    .summary = "save the whole database to a file, look at it, restore it",
    .arguments = "save FILE | status FILE | verify FILE | restore FILE",
    .description =
        "A snapshot is the database of an etcd, so it goes both ways: etcd's tools restore what\n"
        "synod saved, and synod restores what etcd saved, or an etcd's own file, member/snap/db, "
        "once\n"
        "that etcd has stopped. Revisions and leases stay what they were.\n"
        "save takes it from the first endpoint that answers. --timeout bounds the time without\n"
        "progress.\n"
        "status says what is in it; verify also tries whether it can be restored, in memory.\n"
        "restore makes the data directory of one member. Do it for each member of the new cluster, "
        "with\n"
        "the same file, then start them with synod serve --data-dir. If clients go on that knew "
        "the\n"
        "cluster as it was later, add --bump-revision 1000000000 "
        "--mark-compacted.\n" SESSION_EXIT_HELP,
    .examples = "  synod snapshot save backup.db\n"
                "  synod snapshot save /backup/$(date +%F).db --endpoints 10.0.0.2:2379\n"
                "  synod snapshot status backup.db\n"
                "  synod snapshot restore backup.db --data-dir /var/lib/synod\n",
    .arguments_min = 2,
    .arguments_max = 2,
    .tables = {flags, session_flags},
};

static void print_answer(const struct session *session, const char *path, uint64_t size)
{
    char text[32];
    format_size(size, text, sizeof text);
    if (session->json) {
        struct json json = json_of(stdout);
        json_object_begin(&json, NULL);
        json_text(&json, "file", path);
        json_u64(&json, "size", size);
        json_object_end(&json);
        json_line(&json);
    } else {
        printf("%s saved to %s\n", text, path);
    }
}

static enum exit_code save(struct session *session, const struct options *options)
{
    uint64_t size;
    enum exit_code code = snapshot_save(session, options->arguments[1], &size);
    if (code == EXIT_CODE_OK)
        print_answer(session, options->arguments[1], size);
    return code;
}

/* --- Files ------------------------------------------------------------------------------------*/

static enum exit_code complain(const char *path, const char *why)
{
    fprintf(stderr, "synod snapshot: %s %s\n", path, why);
    return EXIT_CODE_FAILED;
}

static enum exit_code show_status(const char *path, const struct database *database, bool as_json)
{
    char why[256];
    struct text error = text_of(why, sizeof why);
    struct database_status status;
    char size[32];
    if (database_status(database, &error, &status) != STATUS_OK)
        return complain(path, why);
    format_size(status.size, size, sizeof size);
    if (as_json) {
        struct json json = json_of(stdout);
        json_object_begin(&json, NULL);
        json_u64(&json, "hash", status.hash);
        json_i64(&json, "revision", status.revision);
        json_u64(&json, "totalKey", status.pairs);
        json_u64(&json, "totalSize", status.size);
        json_object_end(&json);
        json_line(&json);
        return EXIT_CODE_OK;
    }
    printf("revision  %" PRId64 "\nentries   %" PRIu64 "\nsize      %s\nhash      %08" PRIx32
           "\nchecksum  %s\n",
           status.revision, status.pairs, size, status.hash,
           database->summed ? "right" : "none: cut short, or copied out of a data directory");
    return EXIT_CODE_OK;
}

static enum exit_code verify(const char *path, const struct database *database)
{
    char why[256];
    struct text error = text_of(why, sizeof why);
    struct restored found;
    if (!restore_try(database, &error, &found))
        return complain(path, why);
    printf("%s can be restored: revision %" PRId64 ", %" PRIu64 " keys, %" PRIu64
           " leases, %" PRIu32 " users\n",
           path, found.revision, found.keys, found.leases, found.users);
    return EXIT_CODE_OK;
}

static enum exit_code restore(const struct database *database, const struct options *options)
{
    char why[1024];
    char named[IDENTITY_NAME_MAX + 8];
    struct text error = text_of(why, sizeof why);
    struct restored restored;
    static struct restore request;
    request =
        (struct restore){.database = database,
                         .change = {.bump = options_number(options, "bump-revision"),
                                    .mark_compacted = options_bool(options, "mark-compacted")},
                         .directory = options_string(options, "data-dir")};
    snprintf(named, sizeof named, "%s.etcd", options_string(options, "name"));
    if (request.directory[0] == '\0')
        request.directory = named;
    if (!bootstrap_identity(options, 1, &request.identity, &error))
        return usage_error(options, "%s", why);
    if (!restore_directory(&request, &error, &restored)) {
        fprintf(stderr, "synod snapshot: %s\n", why);
        return EXIT_CODE_FAILED;
    }
    if (request.change.bump > 0 && !request.change.mark_compacted)
        fputs("Without --mark-compacted, clients that watch are not told to read anew.\n", stderr);
    printf("%s has %" PRIu64 " keys and %" PRIu64 " leases of revision %" PRId64
           ". Start its member:\n"
           "synod serve --name %s --data-dir %s ...\n",
           request.directory, restored.keys, restored.leases, restored.revision,
           options_string(options, "name"), request.directory);
    return EXIT_CODE_OK;
}

static enum exit_code with_database(const struct options *options, const struct database *database)
{
    const char *verb = options->arguments[0];
    if (!database->summed && strcmp(verb, "status") != 0 &&
        !options_bool(options, "skip-hash-check"))
        return complain(options->arguments[1], "has no checksum: it was cut short, or is an etcd's "
                                               "own file, which needs --skip-hash-check");
    if (strcmp(verb, "restore") == 0)
        return restore(database, options);
    if (strcmp(verb, "verify") == 0)
        return verify(options->arguments[1], database);
    return show_status(options->arguments[1], database, options_bool(options, "json"));
}

static enum exit_code with_file(const struct options *options)
{
    const char *path = options->arguments[1];
    char why[256];
    struct text error = text_of(why, sizeof why);
    struct database database;
    struct bytes bytes;
    if (!file_map(path, &bytes)) {
        fprintf(stderr, "synod snapshot: %s: %s\n", path, strerror(errno));
        return EXIT_CODE_FAILED;
    }
    bool unchecked = options_bool(options, "skip-hash-check");
    enum exit_code code = database_open(bytes, unchecked, &error, &database) == STATUS_OK
                              ? with_database(options, &database)
                              : complain(path, why);
    file_unmap(bytes);
    return code;
}

static int snapshot_main(int argc, char **argv)
{
    struct options options;
    enum options_result result = options_parse(&options, &spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    const char *verb = options.arguments[0];
    bool saves = strcmp(verb, "save") == 0;
    enum exit_code code = EXIT_CODE_OK;
    if (strcmp(verb, "status") == 0 || strcmp(verb, "verify") == 0 || strcmp(verb, "restore") == 0)
        code = with_file(&options);
    else if (!saves)
        code = usage_error(&options, "there is no \"snapshot %s\"", verb);
    options_release(&options);
    return saves ? command_run(&(struct subcommand){&spec, .in_session = save}, argc, argv)
                 : (int)code;
}

const struct subcommand cmd_snapshot = {&spec, .main = snapshot_main};
