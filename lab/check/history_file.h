/*
 * Saves and loads a history as JSON lines (doc/formats/history.md), to keep it or to check
 * histories that programs in other languages have recorded.
 *
 * Invariant: a saved history loads back unchanged. The reader is strict: an unknown, missing or
 * repeated field is an error.
 */
#ifndef SYNOD_CHECK_HISTORY_FILE_H
#define SYNOD_CHECK_HISTORY_FILE_H

#include "check/history.h"

/* Appends the whole file. The caller sets the buffer's limit, and must check it for overflow. */
void history_write(const struct history *history, struct buffer *buffer);
/* Appends one operation, without the end of the line. */
void history_write_operation(const struct history *history, uint32_t number, struct buffer *buffer);
/* Reads a whole file into an empty history. On STATUS_INVALID, `error` names the line and the
 * problem, and the history holds the operations before that line. */
enum status history_read(struct history *history, struct bytes input,
                         struct text *error) MUST_CHECK;

#endif
