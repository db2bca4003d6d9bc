/* Measures text with the C library's width table, whatever the locale of the process. */
#include "terminal/width.h"

#include "base/unicode.h"

#include <locale.h>
#include <wchar.h>

/* Without the C.UTF-8 locale, every character counts as 1 column. */
static size_t character_width(struct bytes character)
{
    static locale_t utf8;
    if (character.size == 1)
        return 1;
    if (utf8 == (locale_t)0)
        utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    locale_t before = uselocale(utf8);
    int width = wcwidth((wchar_t)utf8_point(character));
    uselocale(before);
    return width < 0 ? 1 : (size_t)width;
}

static size_t take_character(struct bytes *text)
{
    return character_width(bytes_take(text, (size_t)max_u64(utf8_size(*text), 1)));
}

size_t width_of(struct bytes text)
{
    size_t width = 0;
    while (text.size > 0)
        width += take_character(&text);
    return width;
}

struct bytes width_clip(struct bytes text, size_t columns)
{
    struct bytes rest = text;
    size_t size = 0;
    for (size_t width = 0; rest.size > 0 && (width += take_character(&rest)) <= columns;)
        size = text.size - rest.size;
    return bytes_of(text.data, size);
}
