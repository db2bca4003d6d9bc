/* The file that holds the changes of an undo, so that it can be finished without the history.
 *
 * It begins with MAGIC and the progress, which is updated in place and has its own checksum. Each
 * record has a size, a checksum of all records so far, and a body. The last one is the summary. */
#include "undo/internal.h"

#include "session/signals.h"
#include "world/file_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define MAGIC "synod undo plan 1\n"
#define MAGIC_SIZE (sizeof MAGIC - 1)
#define PROGRESS_SIZE 12U
#define HEADER_SIZE (MAGIC_SIZE + PROGRESS_SIZE)
#define CHANGE_HEADER_SIZE 8U
#define RECORD_MAX ((size_t)256 * 1024 * 1024)
#define FLUSH_BYTES ((size_t)4 * 1024 * 1024)
#define IN_MEMORY_MAX ((uint64_t)1024 * 1024 * 1024)

static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
static char unfinished[PATH_MAX]; /* the path of a plan that is still being written */

static void fail(struct undo *undo, const char *problem, const char *detail)
{
    undo_clear_progress(undo);
    fflush(stdout);
    print_safely(stderr, "synod undo: %s: %s: %s\n",
                 undo->plan.path != NULL ? undo->plan.path : "the plan", problem, detail);
    undo->code = EXIT_CODE_FAILED;
}

/* --- The format --------------------------------------------------------------------------------*/

static void code_state(struct codec *c, struct key_state *state)
{
    code_bool(c, &state->exists);
    code_sized(c, &state->value);
    code_varint(c, &state->flags);
    code_varint(c, &state->revision);
}

static void code_change(struct codec *c, struct key_change *change)
{
    unsigned action = change->action;
    struct bytes reason = BYTES_EMPTY; /* with its zero byte */
    if (change->reason != NULL)
        reason = bytes_of(change->reason, strlen(change->reason) + 1);
    code_byte(c, &action, UNDO_ACTIONS - 1);
    code_sized(c, &reason);
    code_check(c, reason.size == 0 || reason.data[reason.size - 1] == 0);
    code_sized(c, &change->now.key);
    code_state(c, &change->then);
    code_state(c, &change->now);
    code_varint(c, &change->then_size);
    code_varint(c, &change->now_size);
    change->action = (enum undo_action)action;
    change->reason = reason.size > 0 ? (const char *)reason.data : NULL;
}

static void code_summary(struct codec *c, struct undo *undo, struct bytes *prefix,
                         uint64_t *revision)
{
    bool consul = undo->model == &undo_consul;
    code_sized(c, prefix);
    code_bool(c, &consul);
    code_bool(c, &undo->from_archive);
    code_u64(c, &undo->cluster);
    code_varint(c, revision);
    code_signed(c, &undo->source.revision);
    code_varint(c, &undo->source.history);
    code_varint(c, &undo->source.slot);
    code_varint(c, &undo->source.time_ms);
    code_varint(c, &undo->written_ms);
    code_varint(c, &undo->uncertainty_ms);
    code_varint(c, &undo->compared);
    undo->model = consul ? &undo_consul : &undo_etcd;
}

static void encode_progress(uint8_t out[PROGRESS_SIZE], uint64_t done)
{
    struct buffer buffer = buffer_over(out, PROGRESS_SIZE);
    buffer_u64(&buffer, done);
    buffer_u32(&buffer, crc32c(0, buffer_bytes(&buffer)));
}

static void rewind_plan(struct undo_plan *plan)
{
    plan->offset = HEADER_SIZE;
    plan->checksum = 0;
    plan->position = 0;
}

/* --- Writing -----------------------------------------------------------------------------------*/

static void on_signal(int number)
{
    unlink(unfinished);
    signal_die(number);
}

static void handle_signals(void (*handler)(int))
{
    for (size_t i = 0; i < COUNT_OF(signals); i++) {
        if (signal(signals[i], handler) == SIG_IGN)
            signal(signals[i], SIG_IGN); /* as under nohup */
    }
    signals_keep_fatal();
}

static bool write_buffer(const struct undo_plan *plan)
{
    for (size_t at = 0; at < plan->buffer.size;) {
        ssize_t written = pwrite(plan->file, plan->buffer.data + at, plan->buffer.size - at,
                                 (off_t)(plan->offset + at));
        if (written < 0 && errno != EINTR)
            return false;
        at += written > 0 ? (size_t)written : 0;
    }
    return true;
}

/* Creates the file with the buffer's content. Its name is durable afterwards. */
static bool create_in(struct undo_plan *plan, const char *directory)
{
    char absolute[PATH_MAX];
    errno = ENAMETOOLONG;
    if (realpath(directory, absolute) != NULL &&
        (size_t)snprintf(unfinished, sizeof unfinished, "%s/synod-undo-XXXXXX", absolute) <
            sizeof unfinished)
        plan->file = mkostemp(unfinished, O_CLOEXEC);
    if (plan->file >= 0) {
        plan->path = allocated(strdup(unfinished));
        handle_signals(on_signal);
    }
    if (plan->file >= 0 && write_buffer(plan)) {
        (void)sync_directory(AT_FDCWD, absolute);
        return true;
    }
    snprintf(plan->unsaved, sizeof plan->unsaved, "cannot save the plan in %.200s: %s", directory,
             strerror(errno));
    handle_signals(SIG_DFL);
    undo_plan_remove(plan);
    return false;
}

static bool create(struct undo_plan *plan, bool durable)
{
    const char *chosen = getenv("TMPDIR");
    signal(SIGXFSZ, SIG_IGN);
    if (durable && chosen != NULL && chosen[0] != '\0') {
        if (create_in(plan, chosen))
            return true;
    } else if (durable && (create_in(plan, "/var/tmp") || create_in(plan, "/tmp"))) {
        return true;
    }
    plan->file = memfd_create("undo", MFD_CLOEXEC);
    return plan->file >= 0 && write_buffer(plan);
}

static void flush(struct undo *undo, bool last)
{
    struct undo_plan *plan = &undo->plan;
    bool saved = plan->file < 0 ? create(plan, !last || plan->writes > 0) : write_buffer(plan);
    plan->offset += plan->buffer.size;
    buffer_clear(&plan->buffer);
    if (!saved || (last && plan->path != NULL && fsync(plan->file) != 0))
        fail(undo, strerror(errno), "set TMPDIR to a directory with enough free space");
    else if (plan->path == NULL && plan->offset > IN_MEMORY_MAX)
        fail(undo, "over 1 GiB is too much for memory", "set TMPDIR to a writable directory");
}

/* Returns where the record begins in the buffer. */
static size_t begin_record(struct undo_plan *plan, bool last)
{
    if (plan->offset == 0 && plan->buffer.size == 0) {
        buffer_text(&plan->buffer, MAGIC);
        encode_progress(buffer_extend(&plan->buffer, PROGRESS_SIZE), 0);
    }
    size_t start = plan->buffer.size;
    buffer_zeros(&plan->buffer, CHANGE_HEADER_SIZE);
    buffer_u8(&plan->buffer, last);
    return start;
}

static void end_record(struct undo *undo, size_t start, bool last)
{
    struct undo_plan *plan = &undo->plan;
    if (plan->buffer.failed) {
        fail(undo, "a value is too large", "leave its key out with --match");
        return;
    }
    size_t size = plan->buffer.size - start - CHANGE_HEADER_SIZE;
    struct buffer header = buffer_over(plan->buffer.data + start, CHANGE_HEADER_SIZE);
    plan->checksum = crc32c(plan->checksum, bytes_of(header.data + CHANGE_HEADER_SIZE, size));
    buffer_u32(&header, (uint32_t)size);
    buffer_u32(&header, plan->checksum);
    if (last || plan->buffer.size >= FLUSH_BYTES)
        flush(undo, last);
}

void undo_plan_init(struct undo_plan *plan)
{
    *plan = (struct undo_plan){.file = -1};
    buffer_init(&plan->buffer, session_mem(), RECORD_MAX);
}

void undo_plan_add(struct undo *undo, const struct key_change *change)
{
    struct key_change saved = *change;
    if (change->action > UNDO_DELETE)
        saved.then.value = BYTES_EMPTY;
    if (change->action != UNDO_REVERT || change->now_size > UNDO_SHOWN_BYTES)
        saved.now.value = BYTES_EMPTY;
    undo->plan.writes += change->action <= UNDO_DELETE;
    size_t start = begin_record(&undo->plan, false);
    code_change(&(struct codec){.out = &undo->plan.buffer}, &saved);
    end_record(undo, start, false);
}

void undo_plan_finish(struct undo *undo)
{
    struct bytes prefix = bytes_text(undo->prefix);
    if (undo->code == EXIT_CODE_OK) {
        size_t start = begin_record(&undo->plan, true);
        code_summary(&(struct codec){.out = &undo->plan.buffer}, undo, &prefix, &undo->revision);
        end_record(undo, start, true);
    }
    if (undo->code != EXIT_CODE_OK)
        undo_plan_remove(&undo->plan);
    handle_signals(SIG_DFL);
    rewind_plan(&undo->plan);
}

/* It is not synced. If it is lost, the guards and the history still protect later edits. */
void undo_plan_note_done(struct undo_plan *plan, uint64_t position)
{
    uint8_t progress[PROGRESS_SIZE];
    plan->done = max_u64(plan->done, position);
    encode_progress(progress, plan->done);
    ssize_t written = pwrite(plan->file, progress, sizeof progress, MAGIC_SIZE);
    (void)written;
}

void undo_plan_remove(struct undo_plan *plan)
{
    if (plan->path != NULL && unlink(plan->path) != 0 && errno != ENOENT)
        print_safely(stderr, "warning: cannot remove %s, which contains the values: %s\n",
                     plan->path, strerror(errno));
    if (plan->file >= 0)
        close(plan->file);
    free(plan->path);
    plan->path = NULL;
    plan->file = -1;
}

void undo_plan_release(struct undo_plan *plan)
{
    if (plan->file >= 0)
        close(plan->file);
    free(plan->path);
    buffer_release(&plan->buffer);
}

/* --- Reading -----------------------------------------------------------------------------------*/

/* The next `size` bytes, borrowed until the next call. The reader has failed if they are missing.
 */
static struct reader take(struct undo_plan *plan, size_t size)
{
    buffer_clear(&plan->buffer);
    uint8_t *data = size > 0 ? buffer_extend(&plan->buffer, size) : NULL;
    if (data == NULL || pread(plan->file, data, size, (off_t)plan->offset) != (ssize_t)size)
        return (struct reader){.failed = true};
    plan->offset += size;
    return reader_of(buffer_bytes(&plan->buffer));
}

/* Reads a change and returns true, or leaves the codec at the summary, or failed. */
static bool read_change(struct undo_plan *plan, struct codec *c, struct key_change *ret_change)
{
    struct reader header = take(plan, CHANGE_HEADER_SIZE);
    uint32_t size = read_u32(&header);
    uint32_t checksum = read_u32(&header);
    bool last = false;
    *c = (struct codec){.in = take(plan, size)};
    if (!c->in.failed)
        plan->checksum = crc32c(plan->checksum, buffer_bytes(&plan->buffer));
    code_check(c, plan->checksum == checksum);
    code_bool(c, &last);
    if (last || c->in.failed)
        return false;
    *ret_change = (struct key_change){.position = plan->position++};
    code_change(c, ret_change);
    return !c->in.failed;
}

static void fail_damaged(struct undo *undo)
{
    fail(undo, "damaged, truncated, or not a plan of synod undo", "run a new preview");
}

static bool read_header(struct undo_plan *plan)
{
    uint8_t progress[PROGRESS_SIZE];
    struct reader header = take(plan, HEADER_SIZE);
    if (header.failed || !bytes_equal(read_bytes(&header, MAGIC_SIZE), bytes_text(MAGIC)))
        return false;
    plan->done = read_u64(&header);
    encode_progress(progress, plan->done);
    return memcmp(progress, plan->buffer.data + MAGIC_SIZE, PROGRESS_SIZE) == 0;
}

void undo_plan_load(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    struct codec c = {.in.failed = true};
    struct bytes prefix = BYTES_EMPTY;
    plan->path = allocated(strdup(options_string(undo->options, "resume")));
    plan->file = open(plan->path, O_RDWR | O_CLOEXEC);
    if (plan->file < 0) {
        fail(undo, strerror(errno),
             errno == ENOENT ? "undo removes its plan when it has finished; a new preview shows "
                               "what still differs"
                             : "--resume needs to read and write it");
        return;
    }
    if (read_header(plan)) {
        for (struct key_change change; read_change(plan, &c, &change);)
            continue;
    }
    code_summary(&c, undo, &prefix, &undo->unchanged_since);
    if (c.in.failed || lseek(plan->file, 0, SEEK_END) != (off_t)plan->offset)
        fail_damaged(undo);
    else if (!bytes_equal(prefix, bytes_text(undo->prefix)))
        fail(undo, "it is the plan for another prefix", "use the command that undo printed");
    rewind_plan(plan);
}

bool undo_plan_next(struct undo *undo, struct key_change *ret_change)
{
    struct codec c;
    if (undo->code != EXIT_CODE_OK)
        return false;
    bool found = read_change(&undo->plan, &c, ret_change);
    if (c.in.failed)
        fail_damaged(undo);
    return found;
}
