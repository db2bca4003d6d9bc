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

static void log_time(struct text *text, uint64_t wall_us)
{
    time_t seconds = (time_t)(wall_us / 1000000);
    struct tm tm;
    gmtime_r(&seconds, &tm);
    text_print(text, "%04d-%02d-%02dT%02d:%02d:%02d.%06" PRIu64 "Z", tm.tm_year + 1900,
               tm.tm_mon + 1, tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec, wall_us % 1000000);
}

void log_render(struct text *line, enum log_format format, uint64_t wall_us, const char *level,
                const char *caller, const char *message, const char *fields)
{
    struct text begin = *line;
    for (int attempt = 0; attempt < 2; attempt++) {
        *line = begin;
        if (format == LOG_CONSOLE) {
            log_time(line, wall_us);
            text_add(line, "\t");
            for (const char *c = level; *c != '\0'; c++)
                text_print(line, "%c", *c - 'a' + 'A');
            text_print(line, "\t%s\t%.*s", caller, LOG_MESSAGE_MAX, message);
            if (fields[0] != '\0')
                text_print(line, "\t{%s}", fields + 1);
            text_add(line, "\n");
        } else {
            text_print(line, "{\"level\":\"%s\",\"ts\":\"", level);
            log_time(line, wall_us);
            text_print(line, "\",\"caller\":\"%s\",\"msg\":", caller);
            text_json(line, bytes_of(message, strnlen(message, LOG_MESSAGE_MAX)));
            text_print(line, "%s}\n", fields);
        }
        if (!line->truncated)
            return;
        fields = ",\"truncated\":true";
    }
}

static bool log_put(struct log *log, const char *level, const char *caller, const char *message,
                    const char *fields)
{
    char room[LOG_LINE_MAX];
    struct text line = text_of(room, sizeof room);
    log_render(&line, log->format, log_wall_us(), level, caller, message, fields);
    struct pollfd ready = {.fd = log->fd, .events = POLLOUT};
    int patience = log->dropped > 0 ? 0 : LOG_PATIENCE_MS;
    if (poll(&ready, 1, patience) != 1 || (ready.revents & POLLOUT) == 0)
        return false;
    return TEMP_FAILURE_RETRY(write(log->fd, line.data, line.size)) == (ssize_t)line.size;
}

void log_write(struct log *log, enum log_level level, const char *caller, const char *message,
               const char *fields)
{
    static const char *const words[] = {"debug", "info", "warn", "error"};
    if (level < log->level)
        return;
    if (log->dropped > 0) {
        char count[64];
        struct text counted = text_of(count, sizeof count);
        log_field_u64(&counted, "lines", log->dropped);
        if (log_put(log, "warn", "world/log", "log lines were dropped because nobody read them",
                    count))
            log->dropped = 0;
    }
    if (!log_put(log, words[level], caller, message, fields))
        log->dropped++;
}

void log_field_text(struct text *fields, const char *key, const char *value)
{
    text_print(fields, ",\"%s\":", key);
    text_json(fields, bytes_text(value));
}

void log_field_u64(struct text *fields, const char *key, uint64_t value)
{
    text_print(fields, ",\"%s\":%" PRIu64, key, value);
}

/* What the real program does on a panic: says where and why in one line of the log's format, and
 * aborts, so that a core can be kept and a supervisor sees an abnormal end. */

static enum log_format panic_format;

static void panic_hook(const char *file, int line, const char *what)
{
    char caller_room[256];
    struct text caller = text_of(caller_room, sizeof caller_room);
    text_print(&caller, "%s:%d", file, line);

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
