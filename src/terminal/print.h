/* Human-readable output of bytes, numbers and tables.
 *
 * Names, keys and values are arbitrary bytes. Characters that cannot be displayed (base/unicode.h)
 * are escaped (\n, \xff), so that no data can break or reorder a line, or send commands to the
 * terminal. */
#ifndef SYNOD_TERMINAL_PRINT_H
#define SYNOD_TERMINAL_PRINT_H

#include "base/base.h"

#include <stdio.h>

/* Returns its argument, the result of an allocation, and panics if that is NULL. */
void *allocated(void *memory);

/* Appends `before`, and the bytes quoted for a shell, without control characters. */
void text_shell_word(struct text *text, const char *before, struct bytes word);
void print_shell_word(FILE *out, const char *before, struct bytes word);

/* Well-formed UTF-8 without control or bidirectional characters. */
bool bytes_printable(struct bytes bytes);
/* Well-formed UTF-8 (control characters allowed): fits into a JSON string. */
bool bytes_utf8(struct bytes bytes);
/* Prints a key or a name. Backslashes are doubled, so that the bytes can be recovered. */
void print_escaped(FILE *out, struct bytes bytes);
/* The same, and ends the line on standard output. */
void print_line(struct bytes bytes);
/* Prints a value and then `end` on standard output. Bidirectional characters are escaped only for a
 * terminal, because they are legitimate in text. */
void print_value(struct bytes bytes, const char *end);
/* Returns a new string, escaped as print_value does for a pipe. The caller frees it. */
char *escape_bytes(struct bytes bytes);
/* fprintf for any sentence that contains a name or a server's text: the arguments are escaped.
 * Newlines are the only control characters that the format may contain. */
void print_safely(FILE *out, const char *format, ...) PRINTF_LIKE(2);
void vprint_safely(FILE *out, const char *format, va_list values);
/* Returns a new string, escaped like an argument of print_safely. The caller frees it. */
char *escape_message(const char *text);
/* A formatted number. `format_size(n).text` is valid until the end of the full expression. */
struct formatted {
    char text[32];
};
struct formatted format_size(uint64_t size); /* "1.5 MiB" */
struct formatted format_ns(double ns);    /* "850 us", "1.25 ms", "3.4 s": 3 significant digits */
struct formatted format_utc(uint64_t ms); /* "2026-12-28T08:00:00.123Z" */
struct formatted format_count(uint64_t count); /* "12,345,678" */
/* Whether stdout is a terminal whose locale is UTF-8. */
bool terminal_unicode(void);
bool terminal_stdout(void);

#define TABLE_COLUMNS_MAX 12

/* A table that is measured before it is printed. */
struct table {
    const char *titles[TABLE_COLUMNS_MAX];
    bool right[TABLE_COLUMNS_MAX]; /* right-aligned, for numbers */
    bool hidden[TABLE_COLUMNS_MAX];
    size_t columns;
    char **cells; /* row by row; owned */
    size_t cells_count;
    size_t cells_capacity;
};

/* `titles` is NULL-terminated. A leading '>' makes a column right-aligned. */
void table_init(struct table *table, const char *const *titles);
void table_release(struct table *table);
/* Escapes and adds the next cell. Cells fill the table row by row. */
void table_cell(struct table *table, const char *format, ...) __attribute__((format(printf, 2, 3)));
void table_bytes(struct table *table, struct bytes bytes); /* as print_escaped */
void table_value(struct table *table, struct bytes bytes); /* as print_value */
/* Makes table_print omit the column with this title. The last column cannot be hidden. */
void table_hide(struct table *table, const char *title);
/* An upper bound on the width of the lines that table_print would print. */
size_t table_width(const struct table *table);
/* Prints aligned columns with their titles. */
void table_print(const struct table *table, FILE *out);
/* Prints tab-separated cells without titles, for cut and awk. */
void table_print_tabs(const struct table *table, FILE *out);

#endif
