/* A text canvas of 80 columns. Text can be placed anywhere, so that columns can sit side by side.
 * It is printed with colours and line-drawing characters, or as plain ASCII. */
#ifndef SYNOD_LEARN_SHEET_H
#define SYNOD_LEARN_SHEET_H

#include "learn/library.h"

#include <stdio.h>

#define SHEET_COLUMNS 80u

/* One byte each in a text; what is printed depends on the terminal. */
#define GLYPH_LANE "\001"
#define GLYPH_LINE "\002"
#define GLYPH_DOTS "\003"
#define GLYPH_RIGHT "\004"
#define GLYPH_LEFT "\005"
#define GLYPH_POINT "\006"
#define GLYPH_TO "\007"
#define GLYPH_BLANK "\010" /* a non-breaking space */

enum ink {
    INK_PLAIN,
    INK_PROSE, /* plain, with the terms of the glossary marked */
    INK_TERM,
    INK_FAINT,
    INK_BOLD,
    INK_MESSAGE,
    INK_CLIENT,
    INK_GOOD,
    INK_BAD,
};

struct sheet_row {
    char characters[SHEET_COLUMNS];
    uint8_t inks[SHEET_COLUMNS];
};

/* A zeroed sheet is empty, and prints as plain ASCII. */
struct sheet {
    struct sheet_row *rows;
    uint32_t count;
    bool colour;
    bool unicode;
    bool terms[TERMS_MAX]; /* the glossary terms that its prose has used */
};

/* Where the next text goes. */
struct pen {
    struct sheet *sheet;
    uint32_t row;
    uint32_t left;
    uint32_t width;
    uint32_t hang; /* the indent of continuation rows */
};

/* Frees the rows; the sheet may be used again. */
void sheet_clear(struct sheet *sheet);
/* A full-width pen, one empty row below the sheet's content. */
struct pen sheet_pen(struct sheet *sheet);
void sheet_put(struct sheet *sheet, uint32_t row, uint32_t column, enum ink ink, char character);
/* Writes word-wrapped text, and moves the pen below it. */
void pen_write(struct pen *pen, enum ink ink, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Prints one row, without an end of line; nothing if there is no such row. */
void sheet_print(const struct sheet *sheet, uint32_t row, FILE *out);

#endif
