/* The process's log: one line per event, as JSON or as tab-separated columns. It goes to standard
 * error unless other outputs are configured (log_outputs.h).
 *
 * A stuck reader never blocks the member: a line waits at most 20 ms for each output, and is then
 * dropped. The next line that gets through reports how many were dropped. A line is written whole
 * or not at all, because it has at most PIPE_BUF bytes, which a writable pipe accepts at once. Use
 * it only on the core thread. */
#ifndef SYNOD_WORLD_LOG_H
#define SYNOD_WORLD_LOG_H

#include "world/world.h"

enum log_format {
    LOG_JSON,
    LOG_CONSOLE,
};

#define LOG_LINE_MAX 4096

struct log {
    int fd;
    enum log_level level;
    enum log_format format;
    uint64_t dropped; /* lines dropped since the last report of dropped lines */
};

/* `fields` is "" or JSON members, each preceded by a comma. Lines below the log's level are
 * ignored. */
void log_write(struct log *log, enum log_level level, const char *caller, const char *message,
               const char *fields);
/* The number of lines that all logs of this process have dropped. */
uint64_t log_lines_dropped(void);
/* Formats a line, including its newline. If the fields do not fit, all of them are replaced by
 * "truncated":true. `level` is one of "debug", "info", "warn", "error", "fatal".
 */
void log_render(struct text *line, enum log_format format, uint64_t wall_us, const char *level,
                const char *caller, const char *message, const char *fields);

/* Appends ,"key":"value" with the value escaped; bytes that are not UTF-8 become U+FFFD. */
void log_field_text(struct text *fields, const char *key, const char *value);
/* Appends ,"key":value */
void log_field_u64(struct text *fields, const char *key, uint64_t value);
/* Microseconds since 1970. */
uint64_t log_wall_us(void);

/* Makes panic() log one line in this format and abort. The program's state may be corrupt by then,
 * so the hook allocates nothing, takes no lock, and writes directly to the file descriptor. */
void panic_hook_install(enum log_format format);

#endif
