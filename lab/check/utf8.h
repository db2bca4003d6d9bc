/*
 * UTF-8 validation and encoding, to decide whether JSON can hold a byte string as text. Only
 * well-formed UTF-8 passes: no overlong forms, no surrogates, nothing above U+10FFFF.
 */
#ifndef SYNOD_CHECK_UTF8_H
#define SYNOD_CHECK_UTF8_H

#include "base/base.h"

/* The length of the first character in bytes; 0 if there is no valid one. */
size_t utf8_length(struct bytes bytes);
bool utf8_is(struct bytes bytes);
/* Writes a character's bytes, 1 to 4; returns how many. */
size_t utf8_encode(uint32_t character, uint8_t ret_bytes[4]);

#endif
