/* Formats log lines and writes them to standard error, files or journald. Also the panic hook.
 *
 * A JSON line is valid whatever the arguments contain: text is escaped, invalid UTF-8 is replaced,
 * and fields that would be cut off are omitted. */
#include "world/log.h"

#include "base/unicode.h"
#include "world/log_outputs.h"
#include "world/retry.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/* How long a line may wait for a slow reader. After a drop, lines do not wait at all. */
#define LOG_WAIT_MS 20
/* Longer messages are cut, so that the line fits even if every byte needs an escape. */
#define LOG_MESSAGE_MAX 512

/* syslog's priorities; its header clashes with enum log_level. */
enum {
    LOG_PRIORITY_CRITICAL = 2,
    LOG_PRIORITY_ERROR = 3,
    LOG_PRIORITY_WARNING = 4,
    LOG_PRIORITY_INFO = 6,
    LOG_PRIORITY_DEBUG = 7,
};

static _Atomic uint64_t lines_dropped;
/* If there are any outputs, they replace standard error for every log that writes there. */
static struct log outputs[LOG_OUTPUTS_MAX + 1]; /* standard error always fits */
static size_t outputs_count;
static int journal_fd = -1;
static const struct sockaddr_un journal_address = {AF_UNIX, "/run/systemd/journal/socket"};
static enum log_format panic_format;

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
            text_print(line, "\t%s\t", caller);
            text_escaped(line, bytes_of(message, strnlen(message, LOG_MESSAGE_MAX)));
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

/* journald's native protocol. The message has a length in front, so it may hold any byte. */
static bool journal_send(const char *level, const struct text *line)
{
    int priority = strcmp(level, "debug") == 0   ? LOG_PRIORITY_DEBUG
                   : strcmp(level, "info") == 0  ? LOG_PRIORITY_INFO
                   : strcmp(level, "warn") == 0  ? LOG_PRIORITY_WARNING
                   : strcmp(level, "error") == 0 ? LOG_PRIORITY_ERROR
                                                 : LOG_PRIORITY_CRITICAL;
    char datagram[LOG_LINE_MAX + 128];
    size_t size = (size_t)snprintf(datagram, sizeof datagram,
                                   "PRIORITY=%d\nSYSLOG_IDENTIFIER=%.64s\nMESSAGE\n", priority,
                                   program_invocation_short_name);
    store_u64((uint8_t *)datagram + size, line->size - 1);
    memcpy(datagram + size + 8, line->data, line->size);
    return sendto(journal_fd, datagram, size + 8 + line->size, MSG_NOSIGNAL,
                  (const struct sockaddr *)&journal_address, sizeof journal_address) >= 0;
}

static bool log_put(struct log *log, const char *level, const char *caller, const char *message,
                    const char *fields)
{
    char buffer[LOG_LINE_MAX];
    struct text line = text_of(buffer, sizeof buffer);
    log_render(&line, log->format, log_wall_us(), level, caller, message, fields);
    if (log->fd == journal_fd)
        return journal_send(level, &line);
    struct pollfd ready = {.fd = log->fd, .events = POLLOUT};
    int wait_ms = log->dropped > 0 ? 0 : LOG_WAIT_MS;
    if (poll(&ready, 1, wait_ms) != 1 || (ready.revents & POLLOUT) == 0)
        return false;
    return RETRY_ON_EINTR(write(log->fd, line.data, line.size)) == (ssize_t)line.size;
}

static void log_put_counted(struct log *log, const char *level, const char *caller,
                            const char *message, const char *fields)
{
    if (log->dropped > 0) {
        char count[64];
        struct text counted = text_of(count, sizeof count);
        log_field_u64(&counted, "lines", log->dropped);
        if (log_put(log, "warn", "world/log",
                    "log lines were dropped because the log output was blocked", count))
            log->dropped = 0;
    }
    if (log_put(log, level, caller, message, fields))
        return;
    log->dropped++;
    lines_dropped++;
}

uint64_t log_lines_dropped(void)
{
    return lines_dropped;
}

static void log_distribute(struct log *log, const char *level, const char *caller,
                           const char *message, const char *fields)
{
    if (log->fd != STDERR_FILENO || outputs_count == 0) {
        log_put_counted(log, level, caller, message, fields);
        return;
    }
    for (size_t i = 0; i < outputs_count; i++) {
        outputs[i].format = log->format;
        log_put_counted(&outputs[i], level, caller, message, fields);
    }
}

void log_write(struct log *log, enum log_level level, const char *caller, const char *message,
               const char *fields)
{
    static const char *const words[] = {"debug", "info", "warn", "error"};
    if (level >= log->level)
        log_distribute(log, words[level], caller, message, fields);
}

void log_fatal(const char *caller, const char *message, const char *fields)
{
    struct log log = {.fd = STDERR_FILENO, .format = panic_format};
    log_distribute(&log, "fatal", caller, message, fields);
}

static bool has_output(int fd)
{
    for (size_t i = 0; i < outputs_count; i++) {
        if (outputs[i].fd == fd)
            return true;
    }
    return false;
}

bool log_reaches_stderr(void)
{
    return outputs_count == 0 || has_output(STDERR_FILENO);
}

static int open_journal(void)
{
    if (journal_fd < 0 && access(journal_address.sun_path, W_OK) == 0)
        journal_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    return journal_fd;
}

/* A file that is named twice gets each line once. */
static int open_file(const char *path)
{
    struct stat opened;
    struct stat known;
    int fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0644);
    for (size_t i = 0; fd >= 0 && i < outputs_count; i++) {
        if (fstat(fd, &opened) == 0 && fstat(outputs[i].fd, &known) == 0 &&
            opened.st_dev == known.st_dev && opened.st_ino == known.st_ino) {
            close(fd);
            return outputs[i].fd;
        }
    }
    return fd;
}

int log_output_add(const char *name)
{
    int fd;
    if (strncmp(name, "file:///", 8) == 0)
        name += 7;
    if (strcmp(name, "default") == 0 || strcmp(name, "stderr") == 0 ||
        strcmp(name, "/dev/stderr") == 0)
        fd = STDERR_FILENO;
    else if (outputs_count >= LOG_OUTPUTS_MAX)
        return EMFILE;
    else if (strcmp(name, "stdout") == 0 || strcmp(name, "/dev/stdout") == 0)
        fd = STDOUT_FILENO;
    else
        fd = strcmp(name, "systemd/journal") == 0 ? open_journal() : open_file(name);
    if (fd < 0)
        return errno;
    if (!has_output(fd))
        outputs[outputs_count++] = (struct log){.fd = fd};
    return 0;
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

/* Logs the location and the reason of a panic in one line, and aborts, so that a core dump can be
 * kept and a supervisor sees an abnormal exit. */
static void panic_hook(const char *file, int line, const char *what)
{
    char caller_buffer[256];
    struct text caller = text_of(caller_buffer, sizeof caller_buffer);
    text_print(&caller, "%s:%d", file, line);

    char line_buffer[LOG_LINE_MAX];
    struct text out = text_of(line_buffer, sizeof line_buffer);
    log_render(&out, panic_format, log_wall_us(), "fatal", caller.data, what, "");
    ssize_t written = write(STDERR_FILENO, out.data, out.size);
    (void)written; /* a failure cannot be reported anywhere */
    for (size_t i = 0; i < COUNT_OF(outputs) && i < outputs_count; i++) {
        outputs[i].format = panic_format;
        if (outputs[i].fd != STDERR_FILENO)
            (void)log_put(&outputs[i], "fatal", caller.data, what, "");
    }
    abort();
}

void panic_hook_install(enum log_format format)
{
    panic_format = format;
    panic_set_hook(panic_hook);
}
