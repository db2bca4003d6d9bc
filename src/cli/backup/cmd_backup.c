/* synod backup: keeps the newest backups of a cluster in a directory.
 *
 * Invariant: nothing older is deleted before a new, up-to-date backup is on the disk and has been
 * restored, in memory, from what was written. Until then, the file has a temporary name. */
#include "cli/backup/backup.h"

#include <sys/file.h>

#define LOCK_WAIT_MS 2000
#define STEM_FORMAT "synod-%Y%m%dT%H%M%SZ"

static const struct option flags[] = {
    {"every", OPTION_DURATION, .group = "Backups", .preset = "0", .maximum = SECOND * 86400 * 366,
     .help = "keep running, and take a backup at this interval; 0: take one and exit"},
    {"keep", OPTION_NUMBER, .preset = "24", .minimum = 1, .maximum = 1000000, .hint = "N",
     .help = "number of backups to keep; older ones in DIR are deleted"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "backup",
    .summary = "take verified backups periodically, and keep the newest",
    .arguments = "DIR",
    .description =
        "Each backup is verified by reading it back and restoring it in memory. If a backup "
        "fails,\n"
        "the command reports it, keeps the older files, and tries again after the next interval.\n"
        "If no endpoint has a quorum, it writes DIR/" UNCONFIRMED
        ".db, deletes nothing, and fails.\n"
        "It deletes only backups that this cluster has written.\n"
        "The files have the format of synod snapshot save. Restore them with synod snapshot "
        "restore\n"
        "or with etcd's tools.\n" SAVE_EXIT_HELP,
    .examples = "  synod backup --every 1h --keep 24 /backup\n"
                "  synod backup /backup --endpoints 10.0.0.2:2379,10.0.0.3:2379\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

static bool restorable(const char *path, struct restored *ret_found)
{
    char why[256];
    struct text error = text_of(why, sizeof why);
    struct database database;
    struct bytes bytes;
    if (!file_map(path, &bytes)) {
        print_safely(stderr, "synod backup: %s: %s\n", path, strerror(errno));
        return false;
    }
    bool good = database_open(bytes, false, &error, &database) == STATUS_OK &&
                restore_try(&database, &error, ret_found);
    file_unmap(bytes);
    if (!good)
        print_safely(stderr, "synod backup: discarding the new backup: %s %s\n", path, why);
    return good;
}

static void print_contents(const struct restored *found)
{
    if (found->keys > 0 || found->streams + found->znodes + found->consul_keys == 0)
        printf(", %" PRIu64 " key%s", COUNTED(found->keys));
    if (found->streams > 0)
        printf(", %" PRIu64 " stream%s", COUNTED(found->streams));
    if (found->znodes > 0)
        printf(", %" PRIu64 " znode%s", COUNTED(found->znodes));
    if (found->consul_keys > 0)
        printf(", %" PRIu64 " Consul key%s", COUNTED(found->consul_keys));
}

struct made {
    char stem[SERIES_NAME_SIZE];
    struct save_output output;
    struct saved saved;
    struct restored found;
};

/* The backup of another cluster may be choosing its name too. A file system without locks is no
 * reason to fail, and neither is a lasting lock, as in `flock DIR synod backup DIR`. */
static const char *publish(const char *directory, struct made *made)
{
    char stem[PATH_MAX];
    snprintf(stem, sizeof stem, "%s/%s", directory, made->saved.current ? made->stem : UNCONFIRMED);
    int lock = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (unsigned waited_ms = 0;
         waited_ms < LOCK_WAIT_MS && flock(lock, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
         waited_ms += 10)
        uv_sleep(10);
    const char *problem = publish_beside(&made->output, stem, ".db");
    if (lock >= 0)
        close(lock);
    return problem;
}

/* The file gets its name only after it has been verified. */
static enum exit_code save(struct session *session, const struct options *options,
                           struct made *made)
{
    const char *directory = options->arguments[0];
    struct save_output *output = &made->output;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s.db", directory, made->stem);
    const char *problem = output_open_file(output, path);
    if (problem == output_busy) {
        snprintf(path, sizeof path, "%s/%s-%08" PRIx32 ".db", directory, made->stem,
                 (uint32_t)(uv_hrtime() ^ (uint64_t)getpid()));
        problem = output_open_file(output, path);
    }
    enum exit_code code = report_problem(options, path, problem);
    if (code != EXIT_CODE_OK)
        return code;
    output->name = output->path;
    code = snapshot_save(session, options, false, output, &made->saved);
    if (code == EXIT_CODE_OK && !restorable(output->partial, &made->found))
        code = EXIT_CODE_FAILED;
    if (code == EXIT_CODE_OK)
        code = report_problem(options, output->path, publish(directory, made));
    output_close(output);
    return code;
}

static enum exit_code make_in(struct session *session, const struct options *options)
{
    const char *directory = options->arguments[0];
    struct made made;
    struct tm parts;
    time_t now = time(NULL);
    gmtime_r(&now, &parts);
    strftime(made.stem, sizeof made.stem, STEM_FORMAT, &parts);
    if (strlen(directory) + SERIES_NAME_SIZE >= PATH_MAX)
        return usage_error(options, "the path DIR is too long");
    enum exit_code code = save(session, options, &made);
    if (code != EXIT_CODE_OK)
        return code;
    const char *path = made.output.path;
    print_safely(stdout, "%s: %s, revision %" PRId64, path, format_size(made.saved.size).text,
                 made.found.revision);
    print_contents(&made.found);
    putchar('\n');
    fflush(stdout);
    if (!made.saved.current)
        return report_unconfirmed(options, &made.output);
    series_prune(directory, strrchr(path, '/') + 1, options_number(options, "keep"),
                 made.found.revision);
    snapshot_report(session, &made.saved);
    return EXIT_CODE_OK;
}

static enum exit_code make(const struct options *options)
{
    struct session session;
    enum exit_code code = session_open(&session, options);
    if (code == EXIT_CODE_OK) {
        code = make_in(&session, options);
        session_release(&session);
    }
    return code;
}

/* Intervals count from the first backup, so that they do not drift by a backup's duration. */
static void wait_for_next(uint64_t first_ns, uint64_t every_ns)
{
    uint64_t ns = every_ns - (uv_hrtime() - first_ns) % every_ns;
    struct timespec left = {(time_t)(ns / SECOND), (long)(ns % SECOND)};
    while (nanosleep(&left, &left) != 0)
        continue;
}

static enum exit_code run_backup(struct options *options)
{
    const char *directory = options->arguments[0];
    if (strcmp(directory, "-") == 0)
        return usage_error(options, "DIR must be a directory; to write to standard output, use "
                                    "`synod snapshot save -`");
    if ((mkdir(directory, 0700) != 0 && errno != EEXIST) || access(directory, W_OK | X_OK) != 0) {
        print_safely(stderr, "synod backup: %s: %s\n", directory, strerror(errno));
        return EXIT_CODE_FAILED;
    }
    /* A password that has to be typed is asked for once, not for each backup. */
    struct login login;
    char error[128];
    if (login_read(options, &login) != EXIT_CODE_OK ||
        !options_set(options, "password", login.password, error, sizeof error)) {
        return EXIT_CODE_USAGE;
    }
    int64_t every_ns = options_duration_ns(options, "every");
    uint64_t first_ns = uv_hrtime();
    enum exit_code code = make(options);
    while (every_ns > 0 && code != EXIT_CODE_USAGE) {
        wait_for_next(first_ns, (uint64_t)every_ns);
        code = make(options);
    }
    return code;
}

const struct subcommand cmd_backup = {&spec, .run = run_backup};
