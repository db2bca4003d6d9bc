/* Runs `synod archive verify` for the archiver, with the archiver's flags and secrets. */
#include "cli/archive/run.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define ARGUMENTS_MAX 32
#define REPEATS_MAX 3 /* so that frequent renewals of a secret cannot hide damage */
#define NO_LIMIT_MS (INT64_MAX / 2)
#define SECRET_SIZE_MAX ((size_t)4 * 1024 * 1024)

static const struct {
    const char *flag;
    const char *variable; /* which the bucket reads if the flag is not given */
} secrets[KEPT_FILES] = {
    [KEPT_KEY] = {"key-file", NULL},
    [KEPT_CREDENTIALS] = {"s3-credentials-file", "AWS_SHARED_CREDENTIALS_FILE"},
    [KEPT_CA] = {"s3-cacert", "AWS_CA_BUNDLE"},
};

/* --- Secrets ---------------------------------------------------------------------------------- */

/* Returns a descriptor that children inherit, or -1 with errno. */
static int copy_of(int file)
{
    uint8_t piece[4096];
    int copy = memfd_create("secret", 0);
    ssize_t size = 1;
    for (size_t total = 0; copy >= 0 && size > 0; total += (size_t)size) {
        errno = EFBIG;
        size = total <= SECRET_SIZE_MAX ? read(file, piece, sizeof piece) : -1;
        if (size < 0 || write(copy, piece, (size_t)size) != size) {
            close(copy);
            copy = -1;
        }
    }
    OPENSSL_cleanse(piece, sizeof piece);
    return copy;
}

static bool keep(struct kept_file *kept, const char *path)
{
    struct stat status;
    bool is_input = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0;
    int file = is_input ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    int copy = file >= 0 && fstat(file, &status) == 0 ? copy_of(file) : -1;
    if (copy < 0)
        print_safely(stderr, "synod archive run: %s: %s\n", path, strerror(errno));
    if (file >= 0)
        close(file);
    kept->path = path;
    kept->rereads = copy >= 0 && S_ISREG(status.st_mode) && !is_input;
    snprintf(kept->copy, sizeof kept->copy, "/proc/self/fd/%d", copy);
    return copy >= 0;
}

static const char *path_of(const struct options *options, size_t index)
{
    const char *path = options_file(options, secrets[index].flag);
    if (index != KEPT_KEY && strncmp(options->arguments[0], "s3://", 5) != 0)
        return NULL;
    const char *id = getenv("AWS_ACCESS_KEY_ID");
    if (path == NULL && index != KEPT_KEY &&
        (index != KEPT_CREDENTIALS || id == NULL || id[0] == '\0'))
        path = getenv(secrets[index].variable);
    return path != NULL && path[0] != '\0' ? path : NULL;
}

/* The key of an archive never changes, but the other files may be renewed. */
static const char *value_for_child(struct verify_child *verify, const char *flag)
{
    for (size_t i = 0; i < KEPT_FILES; i++) {
        struct kept_file *kept = &verify->kept[i];
        if (kept->path == NULL || strcmp(flag, secrets[i].flag) != 0)
            continue;
        kept->path_given = i != KEPT_KEY && kept->rereads && stat(kept->path, &kept->given) == 0 &&
                           access(kept->path, R_OK) == 0;
        return kept->path_given ? kept->path : kept->copy;
    }
    return options_given(verify->options, flag) ? options_text(verify->options, flag) : NULL;
}

static bool has_changed(const struct kept_file *kept)
{
    struct stat now;
    return stat(kept->path, &now) != 0 || now.st_ino != kept->given.st_ino ||
           now.st_size != kept->given.st_size || now.st_ctim.tv_sec != kept->given.st_ctim.tv_sec ||
           now.st_ctim.tv_nsec != kept->given.st_ctim.tv_nsec;
}

/* A file that has changed since value_for_child checked it may have been missing or incomplete when
 * the child read it. */
static bool lost_secret(const struct verify_child *verify)
{
    for (size_t i = 0; i < KEPT_FILES; i++) {
        if (verify->kept[i].path_given && has_changed(&verify->kept[i]))
            return true;
    }
    return false;
}

/* --- The child -------------------------------------------------------------------------------- */

static struct verify_child *child_of(struct verify_process *process)
{
    return container_of(process, struct verify_child, process);
}

/* The child inherits the two files as its standard output and error. */
static void spawn(struct verify_child *verify, char *const *argv)
{
    int output = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3);
    int errors = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3);
    verify->output = memfd_create("output", MFD_CLOEXEC);
    verify->errors = memfd_create("errors", MFD_CLOEXEC);
    if (output < 0 || errors < 0 || dup2(verify->output, STDOUT_FILENO) < 0 ||
        dup2(verify->errors, STDERR_FILENO) < 0 ||
        !child_start(&verify->child, argv, (const char *const[]){NULL}, &(struct bytes){0},
                     NO_LIMIT_MS))
        verify->child.code = -1;
    (void)dup2(output, STDOUT_FILENO);
    (void)dup2(errors, STDERR_FILENO);
    close(output);
    close(errors);
}

static void start(struct verify_process *process, uint64_t number, uint64_t base_slot)
{
    struct verify_child *verify = child_of(process);
    char history[40];
    char slot[40];
    struct arena arena;
    char *argv[ARGUMENTS_MAX] = {"/proc/self/exe", "archive", "verify", "--json", history, slot};
    size_t count = 6;
    verify->repeats = 0;
    verify->history = number;
    verify->base_slot = base_slot;
    snprintf(history, sizeof history, "--history=%" PRIu64, number);
    snprintf(slot, sizeof slot, "--from-base=%" PRIu64, base_slot);
    arena_init(&arena, session_mem());
    for (const struct option *flag = archive_flags; flag->name != NULL; flag++) {
        const char *value = value_for_child(verify, flag->name);
        if (value == NULL)
            continue;
        size_t size = strlen(flag->name) + strlen(value) + sizeof "--=";
        ensure(count + 3 < ARGUMENTS_MAX);
        argv[count] = arena_alloc(&arena, size);
        snprintf(argv[count++], size, "--%s=%s", flag->name, value);
    }
    argv[count++] = "--";
    argv[count] = verify->options->arguments[0];
    spawn(verify, argv);
    arena_release(&arena);
}

static bool read_result(int output, struct verify_outcome *outcome)
{
    json_t *result = lseek(output, 0, SEEK_SET) == 0 ? json_loadfd(output, 0, NULL) : NULL;
    json_t *bases = json_object_get(result, "bases");
    for (size_t i = 0; i < min_u64(json_array_size(bases), ARCHIVE_BASES_MAX); i++) {
        const char *id = json_string_value(json_object_get(json_array_get(bases, i), "id"));
        if (id != NULL)
            outcome->ids[outcome->ids_count++] = strtoull(id, NULL, 16);
    }
    outcome->verified_ms = (uint64_t)json_integer_value(json_object_get(result, "verified_ms"));
    json_decref(result);
    return outcome->ids_count > 0;
}

/* `code` is the child's exit code, or -1. */
static void read_failure(int errors, int code, struct verify_outcome *outcome)
{
    ssize_t size = pread(errors, outcome->why, sizeof outcome->why - 1, 0);
    while (size > 0 && outcome->why[size - 1] == '\n')
        size--;
    if (size > 0)
        outcome->why[size] = '\0';
    else
        snprintf(outcome->why, sizeof outcome->why, "`synod archive verify` %s",
                 code < 0                ? "could not be started"
                 : code == 128 + SIGKILL ? "was killed; it needs as much memory as a member"
                                         : "gave no result");
    outcome->kind = code == EXIT_CODE_UNREACHABLE ? OUTCOME_BUCKET_DOWN
                    : code == EXIT_CODE_FAILED    ? OUTCOME_DAMAGED
                                                  : OUTCOME_NONE;
}

static void close_files(struct verify_child *verify)
{
    close(verify->output);
    close(verify->errors);
}

static bool finish(struct verify_process *process, struct verify_outcome *ret_outcome)
{
    struct verify_child *verify = child_of(process);
    if (child_running(&verify->child))
        return false;
    if (verify->child.code != 0 && verify->repeats < REPEATS_MAX && lost_secret(verify)) {
        unsigned repeats = verify->repeats + 1;
        close_files(verify);
        start(process, verify->history, verify->base_slot);
        verify->repeats = repeats;
        return false;
    }
    *ret_outcome = (struct verify_outcome){.kind = OUTCOME_PASSED};
    if (verify->child.code != 0 || !read_result(verify->output, ret_outcome))
        read_failure(verify->errors, verify->child.code, ret_outcome);
    close_files(verify);
    return true;
}

static void kill_child(struct verify_process *process)
{
    struct verify_child *verify = child_of(process);
    if (verify->child.group != 0) {
        child_signal(&verify->child, SIGKILL);
        (void)waitpid(verify->child.group, NULL, 0);
    }
    verify->child = (struct child){0};
    close_files(verify);
}

bool verify_child_init(struct verify_child *verify, struct options *options)
{
    *verify = (struct verify_child){{start, finish, kill_child}, .options = options};
    if (access("/proc/self/exe", X_OK) != 0) {
        fputs("synod archive run: verification needs /proc: mount it\n", stderr);
        return false;
    }
    for (size_t i = 0; i < KEPT_FILES; i++) {
        char why[128];
        const char *path = path_of(options, i);
        if (path != NULL && !keep(&verify->kept[i], path))
            return false;
        if (path != NULL && !verify->kept[i].rereads)
            (void)options_set(options, secrets[i].flag, verify->kept[i].copy, why, sizeof why);
    }
    return true;
}
