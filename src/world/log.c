/* How a line of the log looks and how it gets out.
 *
 * Invariant: what is written is valid JSON whatever the arguments hold: text is escaped,
 * bytes that are not UTF-8 are replaced, and fields that would be cut are left out. */
#include "world/log.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* How long one line may wait for a reader that is slow; after a drop lines do not wait at all. */
#define LOG_PATIENCE_MS 20
/* A message longer than this is cut: escaped at its worst it still fits with all the rest. */
#define LOG_MESSAGE_MAX 512

uint64_t log_wall_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static struct bytes log_message(const char *message)
{
    return bytes_of(message, strnlen(message, LOG_MESSAGE_MAX));
}

static void log_digits(struct text *text, uint64_t value, unsigned width)
{
    uint64_t ceiling = 1;
    for (unsigned i = 1; i < width; i++)
        ceiling *= 10;
    for (; ceiling > 1 && value < ceiling; ceiling /= 10)
        text_add(text, "0");
    text_u64(text, value);
}

static void log_time(struct text *text, uint64_t wall_us)
{
    time_t seconds = (time_t)(wall_us / 1000000);
    struct tm tm;
    gmtime_r(&seconds, &tm);
    log_digits(text, (uint64_t)tm.tm_year + 1900, 4);
    const int fields[5] = {tm.tm_mon + 1, tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec};
    for (int i = 0; i < 5; i++) {
        text_bytes(text, bytes_of(&"--T::"[i], 1));
        log_digits(text, (uint64_t)fields[i], 2);
    }
    text_add(text, ".");
    log_digits(text, wall_us % 1000000, 6);
    text_add(text, "Z");
}

static void log_render_json(struct text *line, uint64_t wall_us, const char *level,
                            const char *caller, const char *message, const char *fields)
{
    text_add(line, "{\"level\":\"");
    text_add(line, level);
    text_add(line, "\",\"ts\":\"");
    log_time(line, wall_us);
    text_add(line, "\",\"caller\":\"");
    text_add(line, caller);
    text_add(line, "\",\"msg\":");
    text_json(line, log_message(message));
    text_add(line, fields);
    text_add(line, "}\n");
}

static void log_render_console(struct text *line, uint64_t wall_us, const char *level,
                               const char *caller, const char *message, const char *fields)
{
    log_time(line, wall_us);
    text_add(line, "\t");
    for (const char *c = level; *c != '\0'; c++) {
        char upper = (char)(*c - ('a' - 'A'));
        text_bytes(line, bytes_of(&upper, 1));
    }
    text_add(line, "\t");
    text_add(line, caller);
    text_add(line, "\t");
    text_bytes(line, log_message(message));
    if (fields[0] != '\0') {
        text_add(line, "\t{");
        text_add(line, fields + 1);
        text_add(line, "}");
    }
    text_add(line, "\n");
}

void log_render(struct text *line, enum log_format format, uint64_t wall_us, const char *level,
                const char *caller, const char *message, const char *fields)
{
    struct text begin = *line;
    for (int attempt = 0; attempt < 2; attempt++) {
        *line = begin;
        if (format == LOG_CONSOLE)
            log_render_console(line, wall_us, level, caller, message, fields);
        else
            log_render_json(line, wall_us, level, caller, message, fields);
        if (!line->truncated)
            return;
        fields = ",\"truncated\":true";
    }
}

static bool log_put(struct log *log, struct bytes line)
{
    struct pollfd ready = {.fd = log->fd, .events = POLLOUT};
    int patience = log->dropped > 0 ? 0 : LOG_PATIENCE_MS;
    if (poll(&ready, 1, patience) != 1 || (ready.revents & POLLOUT) == 0)
        return false;
    ssize_t written;
    do
        written = write(log->fd, line.data, line.size);
    while (written < 0 && errno == EINTR);
    return written == (ssize_t)line.size;
}

void log_write(struct log *log, enum log_level level, const char *caller, const char *message,
               const char *fields)
{
    static const char *const words[] = {"debug", "info", "warn", "error"};
    if (level < log->level)
        return;
    char room[LOG_LINE_MAX];
    if (log->dropped > 0) {
        char count[64];
        struct text counted = text_of(count, sizeof count);
        log_field_u64(&counted, "lines", log->dropped);
        struct text line = text_of(room, sizeof room);
        log_render(&line, log->format, log_wall_us(), "warn", "world/log",
                   "log lines were dropped because nobody read them", count);
        if (log_put(log, bytes_of(line.data, line.size)))
            log->dropped = 0;
    }
    struct text line = text_of(room, sizeof room);
    log_render(&line, log->format, log_wall_us(), words[level], caller, message, fields);
    if (!log_put(log, bytes_of(line.data, line.size)))
        log->dropped++;
}

static void log_key(struct text *fields, const char *key)
{
    text_add(fields, ",\"");
    text_add(fields, key);
    text_add(fields, "\":");
}

void log_field_text(struct text *fields, const char *key, const char *value)
{
    log_key(fields, key);
    text_json(fields, bytes_text(value));
}

void log_field_u64(struct text *fields, const char *key, uint64_t value)
{
    log_key(fields, key);
    text_u64(fields, value);
}

/* What the real program does on a panic: says where and why in one line of the log's format, and
 * aborts, so that a core can be kept and a supervisor sees an abnormal end. */

static enum log_format panic_format;

static void panic_hook(const char *file, int line, const char *what)
{
    char caller_room[256];
    struct text caller = text_of(caller_room, sizeof caller_room);
    text_add(&caller, file);
    text_add(&caller, ":");
    text_i64(&caller, line);

    char line_room[LOG_LINE_MAX];
    struct text out = text_of(line_room, sizeof line_room);
    log_render(&out, panic_format, log_wall_us(), "fatal", caller.data, what, "");
    ssize_t written = write(STDERR_FILENO, out.data, out.size);
    (void)written; /* there is nobody left to tell */
    abort();
}

void panic_hook_install(enum log_format format)
{
    panic_format = format;
    panic_set_hook(panic_hook);
}
