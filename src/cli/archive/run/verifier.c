/* Runs `synod archive verify` after each new base. It is a child process, because a replay needs a
 * member's memory, and running out of that must not stop the archiving.
 *
 * A replay begins at the newest verified base. If it fails, the next one begins at the newest base,
 * and if that fails too, a fresh base is taken. So retention resumes after any damage. */
#include "cli/archive/run/archiver.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define ARGUMENTS_MAX 32
#define NO_LIMIT_MS (INT64_MAX / 2)

static void close_files(struct verifier *verifier)
{
    close(verifier->output);
    close(verifier->errors);
}

void verifier_end(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    if (verifier->child.group != 0) {
        child_signal(&verifier->child, SIGKILL);
        (void)waitpid(verifier->child.group, NULL, 0);
        close_files(verifier);
    }
    memset(verifier, 0, sizeof *verifier);
}

bool verifier_wants_base(const struct archiver *a)
{
    return a->verifier.failed && a->verifier.from_id == newest_base(a->history)->id &&
           newest_base(a->history)->verified_ms == 0 && archiver_may_try(a, ACTIVITY_VERIFY);
}

/* The child inherits the two files as its standard output and error. */
static bool spawn(struct verifier *verifier, char *const *argv)
{
    int output = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3);
    int errors = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3);
    verifier->output = memfd_create("output", MFD_CLOEXEC);
    verifier->errors = memfd_create("errors", MFD_CLOEXEC);
    bool started = output >= 0 && errors >= 0 && dup2(verifier->output, STDOUT_FILENO) >= 0 &&
                   dup2(verifier->errors, STDERR_FILENO) >= 0 &&
                   child_start(&verifier->child, argv, (const char *const[]){NULL},
                               &(struct bytes){0}, NO_LIMIT_MS);
    (void)dup2(output, STDOUT_FILENO);
    (void)dup2(errors, STDERR_FILENO);
    close(output);
    close(errors);
    return started;
}

/* `code` is the child's exit code, or -1. */
static void fail(struct archiver *a, int code)
{
    char why[ERROR_MAX];
    ssize_t size = pread(a->verifier.errors, why, sizeof why - 1, 0);
    while (size > 0 && why[size - 1] == '\n')
        size--;
    if (size > 0)
        why[size] = '\0';
    else
        snprintf(why, sizeof why, "`synod archive verify` %s",
                 code < 0                ? "could not be started"
                 : code == 128 + SIGKILL ? "was killed; it needs as much memory as a member"
                                         : "gave no result");
    if (code == EXIT_CODE_UNREACHABLE) { /* the replay starts again after the next chunk */
        a->verifier.from_id = a->verifier.newest_id = 0;
        (void)archiver_failed(a, ACTIVITY_BUCKET, why);
        return;
    }
    a->verifier.failed = true;
    (void)archiver_failed(a, ACTIVITY_VERIFY, why);
}

static void start(struct archiver *a, const struct archive_base *from)
{
    char history[40];
    char slot[40];
    struct arena arena;
    char *argv[ARGUMENTS_MAX] = {"/proc/self/exe", "archive", "verify", "--json", history, slot};
    size_t count = 6;
    snprintf(history, sizeof history, "--history=%" PRIu64, a->number);
    snprintf(slot, sizeof slot, "--from-base=%" PRIu64, from->slot);
    arena_init(&arena, cli_mem());
    for (const struct option *flag = archive_flags; flag->name != NULL; flag++) {
        const char *value = options_text(a->options, flag->name);
        size_t size = strlen(flag->name) + strlen(value) + sizeof "--=";
        if (!options_given(a->options, flag->name))
            continue;
        ensure(count + 3 < ARGUMENTS_MAX);
        argv[count] = arena_alloc(&arena, size);
        snprintf(argv[count++], size, "--%s=%s", flag->name, value);
    }
    argv[count++] = "--";
    argv[count] = a->options->arguments[0];
    a->verifier.from_id = from->id;
    a->verifier.newest_id = newest_base(a->history)->id;
    archiver_log_base(a, "verifying the archive from a base", from);
    if (!spawn(&a->verifier, argv)) {
        fail(a, -1);
        close_files(&a->verifier);
    }
    arena_release(&arena);
}

static bool read_result(struct verifier *verifier)
{
    json_t *result =
        lseek(verifier->output, 0, SEEK_SET) == 0 ? json_loadfd(verifier->output, 0, NULL) : NULL;
    json_t *bases = json_object_get(result, "bases");
    verifier->ids_count = 0;
    for (size_t i = 0; i < min_u64(json_array_size(bases), ARCHIVE_BASES_MAX); i++) {
        const char *id = json_string_value(json_object_get(json_array_get(bases, i), "id"));
        if (id != NULL)
            verifier->ids[verifier->ids_count++] = strtoull(id, NULL, 16);
    }
    verifier->verified_ms = (uint64_t)json_integer_value(json_object_get(result, "verified_ms"));
    json_decref(result);
    return verifier->ids_count > 0;
}

static void finish(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    if (verifier->child.code == 0 && read_result(verifier)) {
        verifier->failed = false;
        a->flush_now = true;
        archiver_succeeded(a, ACTIVITY_VERIFY);
        archiver_log(a, LOG_INFO, "verified the archive", "up-to",
                     format_utc(verifier->verified_ms).text);
    } else {
        fail(a, verifier->child.code);
    }
    close_files(verifier);
}

void verifier_step(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    if (verifier->child.group != 0) {
        if (!child_running(&verifier->child))
            finish(a);
        return;
    }
    const struct archive_base *newest = a->attached && a->leads ? newest_base(a->history) : NULL;
    if (newest != NULL && newest->verified_ms != 0)
        verifier->failed = false; /* another archiver has verified it */
    if (newest == NULL || newest->verified_ms != 0 || verifier->ids_count > 0 ||
        a->history->end.covered_ms < newest->time_ms ||
        a->backoffs[ACTIVITY_BUCKET].delay_ms != 0 ||
        newest->id == (verifier->failed ? verifier->from_id : verifier->newest_id))
        return;
    const struct archive_base *from = newest;
    while (!verifier->failed && from > a->history->catalog.bases && from->verified_ms == 0)
        from--;
    start(a, from);
}
