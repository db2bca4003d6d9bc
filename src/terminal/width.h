/* The width of text in a terminal, where an East Asian character or an emoji takes 2 columns and a
 * combining mark none. The text must already be escaped (print.h). */
#ifndef SYNOD_TERMINAL_WIDTH_H
#define SYNOD_TERMINAL_WIDTH_H

#include "base/base.h"

size_t width_of(struct bytes text);
/* The longest beginning of the text that fits into the columns. */
struct bytes width_clip(struct bytes text, size_t columns);

#endif
