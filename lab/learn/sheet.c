/* The 80-column text canvas of `synod learn` (sheet.h): word wrapping, glossary highlighting, and
 * printing with or without colour and Unicode. */
#include "learn/sheet.h"

#include <stdarg.h>
#include <stdlib.h>

#define TEXT_MAX 8192

void sheet_clear(struct sheet *sheet)
{
    free(sheet->rows);
    sheet->rows = NULL;
    sheet->count = 0;
}

struct pen sheet_pen(struct sheet *sheet)
{
    return (struct pen){
        .sheet = sheet, .row = sheet->count + (sheet->count > 0), .width = SHEET_COLUMNS - 1};
}

void sheet_put(struct sheet *sheet, uint32_t row, uint32_t column, enum ink ink, char character)
{
    ensure(column < SHEET_COLUMNS);
    if (row >= sheet->count) {
        struct sheet_row *rows = realloc(sheet->rows, (row + 1) * sizeof *rows);
        ensure(rows != NULL);
        memset(rows + sheet->count, 0, (row + 1 - sheet->count) * sizeof *rows);
        sheet->rows = rows;
        sheet->count = row + 1;
    }
    sheet->rows[row].characters[column] = character;
    sheet->rows[row].inks[column] = (uint8_t)ink;
}

/* Each term is marked where the text first uses it. */
static void mark_terms(struct sheet *sheet, const char *text, uint8_t *inks)
{
    bool marked[TERMS_MAX] = {false};
    while (*text != '\0') {
        int term;
        size_t size = glossary_next(&text, &term).size;
        if (term >= 0 && !marked[term]) {
            memset(inks, INK_TERM, size);
            marked[term] = sheet->terms[term] = true;
        }
        inks += size;
    }
}

static size_t fitting(const char *text, size_t width)
{
    size_t size = strcspn(text, "\n");
    if (size <= width)
        return size;
    for (size = width; size > 0 && text[size] != ' ';)
        size--;
    return size > 0 ? size : width;
}

void pen_write(struct pen *pen, enum ink ink, const char *format, ...)
{
    char text[TEXT_MAX];
    uint8_t inks[TEXT_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ensure(pen->hang < pen->width);
    memset(inks, (int)ink, sizeof inks);
    if (ink == INK_PROSE)
        mark_terms(pen->sheet, text, inks);
    for (size_t at = 0; text[at] != '\0'; pen->row++) {
        uint32_t indent = at == 0 ? 0 : pen->hang;
        size_t size = fitting(text + at, pen->width - indent);
        for (uint32_t i = 0; i < size; i++, at++)
            sheet_put(pen->sheet, pen->row, pen->left + indent + i, inks[at], text[at]);
        pen->row += text[at] == '\n';
        at += strspn(text + at, " \n");
    }
}

void sheet_print(const struct sheet *sheet, uint32_t row, FILE *out)
{
    static const char ascii[] = " |-.><o> ";
    static const char *const unicode[] = {" ", "│", "─", "·", "►", "◄", "●", "→", " "};
    static const char *const colours[] = {"0",    "0",    "0;4",  "0;2",   "0;1",
                                          "0;36", "0;33", "0;32", "0;1;31"};
    if (row >= sheet->count)
        return;
    const struct sheet_row *r = &sheet->rows[row];
    uint32_t end = SHEET_COLUMNS;
    while (end > 0 && (r->characters[end - 1] == '\0' || r->characters[end - 1] == ' '))
        end--;
    for (uint32_t i = 0; i < end; i++) {
        uint8_t c = (uint8_t)r->characters[i];
        if (sheet->colour && (i == 0 || r->inks[i] != r->inks[i - 1]))
            fprintf(out, "\033[%sm", colours[r->inks[i]]);
        if (c >= sizeof ascii - 1)
            fputc(c < ' ' ? '?' : c, out);
        else if (sheet->unicode)
            fputs(unicode[c], out);
        else
            fputc(ascii[c], out);
    }
    if (sheet->colour)
        fputs("\033[0m", out);
}
