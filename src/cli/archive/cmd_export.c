/* synod archive export: writes the state at a time, a revision or a slot as an ordinary backup. */
#include "archive/options/replay.h"
#include "cli/archive/archive.h"
#include "cli/archive/export_access.h"
#include "cli/backup/backup.h"
#include "session/signals.h"
#include "world/real.h"

#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>

static const struct option flags[] = {
    {"force", OPTION_BOOL, .group = "Export",
     .help = "export even if a prefix was moved to or from this cluster later"},
    {"old-users", OPTION_BOOL,
     .help = "export the users, roles, tokens and authentication switch of that time, instead of "
             "the archive's last ones"},
    {"json", OPTION_BOOL, .help = "print the result as JSON"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "archive export",
    .summary = "write a backup of the state at a time, a revision or a slot",
    .arguments = "ARCHIVE FILE",
    .description =
        "Replays the archive, and writes a backup that `synod snapshot restore` and etcd's tools\n"
        "can restore. It needs no cluster, and about as much memory as a member. A time that the\n"
        "archive does not cover is an error. FILE is replaced once the backup is complete.\n"
        "Unless it was an export of the same history that the archive still covers, it is kept as\n"
        "FILE.kept-TIME. The backup is not encrypted, and contains password hashes. Under sudo, "
        "it\n"
        "belongs to the user who ran sudo, if its directory does.\n"
        "The backup has the last users, roles and tokens in the archive, so that a restore brings\n"
        "back no revoked access.\n",
    .examples =
        "  synod archive export /backup/prod out.db --key-file backup.key --as-of latest\n"
        "  synod archive export s3://bucket/prod out.db --key-file backup.key --as-of 10m\n",
    .arguments_min = 2,
    .arguments_max = 2,
    .tables = {replay_flags, flags, archive_flags},
};

/* --- The file --------------------------------------------------------------------------------- */

/* The file's name until it is complete; empty: there is none. */
static char partial[PATH_MAX];

static void remove_partial(void)
{
    if (partial[0] != '\0')
        unlink(partial);
}

static void on_signal(int number)
{
    remove_partial();
    signal_die(number); /* NOLINT(bugprone-signal-handler): it is made for handlers */
}

static enum exit_code cannot_write(const char *path, const char *why)
{
    progress_clear();
    print_safely(stderr, "synod archive export: cannot write %s: %s\n", path, why);
    return EXIT_CODE_FAILED;
}

/* The file has mode 0600. However the program ends, short of SIGKILL, it is then removed. */
static enum exit_code create_partial(const char *path, int *ret_fd)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    char name[sizeof partial];
    struct stat existing;
    if (strcmp(path, "-") == 0)
        return cannot_write(path, "an export cannot go to standard output; name a file");
    if (path[0] == '\0' || (stat(path, &existing) == 0 && !S_ISREG(existing.st_mode)))
        return cannot_write(path, "it must be a regular file, or not exist");
    if ((size_t)snprintf(name, sizeof name, "%s.part-XXXXXX", path) >= sizeof name)
        return cannot_write(path, strerror(ENAMETOOLONG));
    *ret_fd = mkostemp(name, O_CLOEXEC);
    if (*ret_fd < 0)
        return cannot_write(path, strerror(errno));
    memcpy(partial, name, sizeof partial);
    atexit(remove_partial);
    signal(SIGXFSZ, SIG_IGN);
    for (size_t i = 0; i < COUNT_OF(signals); i++) {
        if (signal(signals[i], on_signal) == SIG_IGN)
            signal(signals[i], SIG_IGN); /* as under nohup */
    }
    return EXIT_CODE_OK;
}

/* So that scp can fetch the file after `ssh HOST sudo synod archive export`. */
static void give_to_sudo_user(int fd, const char *path)
{
    const char *user = getenv("SUDO_UID");
    char *copy = allocated(strdup(path));
    struct stat parent;
    if (geteuid() == 0 && user != NULL && stat(dirname(copy), &parent) == 0 && parent.st_uid != 0 &&
        parent.st_uid == strtoul(user, NULL, 10) && fchown(fd, parent.st_uid, (gid_t)-1) != 0)
        print_safely(stderr, "synod archive export: warning: only root can read %s: %s\n", path,
                     strerror(errno));
    free(copy);
}

/* Returns NULL, or the cause of the failure. */
static const char *write_backup(struct backup *backup, int fd, uint64_t *ret_size)
{
    uint8_t sum[DATABASE_SUM_SIZE];
    struct buffer piece;
    const char *failure = NULL;
    buffer_init(&piece, mem_system(), INT32_MAX);
    *ret_size = sizeof sum;
    for (enum backup_state state = BACKUP_MORE; state == BACKUP_MORE && failure == NULL;) {
        state = backup_next(backup, &piece);
        *ret_size += piece.size;
        if (state != BACKUP_MORE && state != BACKUP_WHOLE)
            failure = "the state is too large for etcd's format";
        else if (!write_fully(fd, buffer_bytes(&piece)))
            failure = strerror(errno);
        else if (piece.size > 0)
            progress_show("Writing the backup", *ret_size, backup_size(backup));
    }
    buffer_release(&piece);
    backup_sum(backup, sum);
    if (failure == NULL && (!write_fully(fd, bytes_of(sum, sizeof sum)) || fsync(fd) != 0))
        failure = strerror(errno);
    return failure;
}

/* An archive does not record its cluster's lineage. This ID stands in for it, so that an export
 * replaces only an export of the same history. */
static uint64_t lineage_of(const struct archive_history *history)
{
    return hash_fold(hash_fold(history->cluster, history->generation), history->created_ms) | 1;
}

/* Operators export several times to one file until they have found the right time. Copies of states
 * that the archive still has would only spread its secrets. */
static uint64_t stored_slot_of(const struct archive_history *history)
{
    bool intact = history->damage[0] == '\0' && history->hole[0] == '\0';
    return intact ? history->end.next_slot - 1 : 0;
}

struct written {
    uint64_t size;
    char kept[PATH_MAX]; /* see keep_other_history */
};

static enum exit_code write_file(struct machine *machine, const struct archive_history *history,
                                 int fd, const char *path, struct written *ret_written)
{
    struct backup *backup =
        backup_begin(machine, machine_term(machine), lineage_of(history), mem_system());
    const char *failure =
        backup != NULL ? write_backup(backup, fd, &ret_written->size) : "OpenSSL has no SHA-256";
    backup_end(backup);
    progress_clear();
    if (failure == NULL)
        failure = keep_other_history(partial, path, stored_slot_of(history), ret_written->kept);
    if (failure == NULL && (rename(partial, path) != 0 || !sync_parent(path)))
        failure = strerror(errno);
    if (failure != NULL)
        return cannot_write(path, failure);
    partial[0] = '\0';
    return EXIT_CODE_OK;
}

/* --- The command ------------------------------------------------------------------------------ */

/* Only the key's path can show where the cluster's directory is. */
static struct bytes cluster_directory(const struct options *options)
{
    static const char suffix[] = "secrets/archive.key";
    const char *key = options_string(options, "key-file");
    size_t size = strlen(key) - min_u64(strlen(key), strlen(suffix));
    if (strcmp(key + size, suffix) != 0 || (size > 0 && key[size - 1] != '/'))
        return bytes_text("DIR");
    return size == 0 ? bytes_text(".") : bytes_of(key, max_u64(size - 1, 1));
}

static void apply_command(char *into, size_t capacity, struct bytes directory, const char *path)
{
    struct text apply = text_of(into, capacity);
    text_shell_word(&apply, "synod apply ", directory);
    text_shell_word(&apply, " --ssh --restore ", bytes_text(path));
}

static void print_result(const struct options *options, const struct replayed *replayed,
                         const struct export_access *access, struct slot_digests digests,
                         const struct written *written)
{
    const char *path = options->arguments[1];
    char line[4 * PATH_MAX + 128];
    struct text restore = text_of(line, sizeof line);
    text_shell_word(&restore, "synod snapshot restore ", bytes_text(path));
    char apply_line[8 * PATH_MAX + 128];
    struct bytes directory = cluster_directory(options);
    apply_command(apply_line, sizeof apply_line, directory, path);
    if (options_bool(options, "json")) {
        struct json json = json_begin();
        json_text(&json, "file", path);
        json_u64(&json, "size", written->size);
        if (written->kept[0] != '\0')
            json_text(&json, "kept", written->kept);
        json_u64(&json, "history", replayed->history);
        json_id(&json, "cluster", replayed->cluster);
        json_u64(&json, "slot", replayed->slot);
        json_i64(&json, "revision", replayed->revision);
        json_u64(&json, "time_ms", replayed->time_ms);
        json_u64(&json, "history_digest", digests.history);
        json_u64(&json, "state_digest", digests.state);
        json_text(&json, "restore", line);
        json_text(&json, "apply", apply_line);
        export_access_json(access, &json);
        json_end(&json);
        return;
    }
    printf("Exported revision %" PRId64 " (history %" PRIu64 ", slot %" PRIu64, replayed->revision,
           replayed->history, replayed->slot);
    if (replayed->time_ms != 0)
        printf(", %s", format_utc(replayed->time_ms).text);
    print_safely(stdout, ") to %s, %s.\n", path, format_size(written->size).text);
    export_access_print(access);
    char absolute[PATH_MAX];
    bool unknown = bytes_is(directory, "DIR");
    if (unknown)
        apply_command(apply_line, sizeof apply_line, bytes_text("."),
                      realpath(path, absolute) != NULL ? absolute : path);
    printf("To restore a cluster from synod init%s:\n%s\n",
           unknown ? ", run this in the directory that has its cluster.yaml.\nIf that is on "
                     "another machine, copy the file there first"
                   : "",
           apply_line);
    printf(
        "For another cluster, run this on each member, with its --data-dir, --name and --initial-* "
        "flags:\n%s\n",
        line);
}

static enum exit_code export_state(struct opened_archive *opened, const struct options *options,
                                   int fd)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct replayed replayed;
    struct export_access access;
    struct written written = {0};
    enum exit_code code = export_replay(opened, options, &access, &replayed);
    if (code != EXIT_CODE_OK)
        return code;
    struct replay_source source = replay_source_of(opened, &error);
    bool force = options_bool(options, "force");
    bool early = !force && !archive_no_later_arrival(source, &replayed);
    if (early)
        text_add(&error, ", or add --force to export this state without all of those keys");
    if (force || (!early && archive_no_later_move(source, &replayed))) {
        struct slot_digests digests = replay_digests(replayed.machine);
        export_access_apply(&access, &replayed);
        const struct archive_history *history =
            archive_history_numbered(opened->archive, replayed.history);
        code = write_file(replayed.machine, history, fd, options->arguments[1], &written);
        if (code == EXIT_CODE_OK)
            print_result(options, &replayed, &access, digests, &written);
    } else {
        progress_clear();
        code = opened_archive_fail(opened, why);
    }
    export_access_release(&access);
    machine_free(replayed.machine);
    return code;
}

static bool same_file(const char *a, const char *b)
{
    struct stat first;
    struct stat second;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

static enum exit_code run(struct options *options)
{
    struct opened_archive opened;
    int fd = -1;
    if (same_file(options->arguments[1], options_string(options, "key-file")))
        return cannot_write(options->arguments[1], "it is the archive's key; choose another name");
    enum exit_code code = opened_archive_open(options, options->arguments[0], &opened);
    if (code == EXIT_CODE_OK)
        code = create_partial(options->arguments[1], &fd);
    if (code == EXIT_CODE_OK) {
        give_to_sudo_user(fd, options->arguments[1]);
        code = export_state(&opened, options, fd);
        close(fd);
    }
    opened_archive_close(&opened);
    return code;
}

const struct subcommand cmd_archive_export = {&spec, .run = run};
