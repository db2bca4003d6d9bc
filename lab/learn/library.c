/* Looks up the files embedded in `synod learn`: lessons, functions in source files, and glossary
 * terms in prose. */
#include "learn/library.h"

#include "transcript/player.h"

#include <ctype.h>
#include <stdio.h>

extern const struct bytes learn_files; /* paths and texts, each ended by a zero byte */

/* Returns everything up to the separator, and consumes it with the separator. */
static struct bytes take(struct bytes *rest, char separator)
{
    const uint8_t *end = memchr(rest->data, separator, rest->size);
    struct bytes part = bytes_of(rest->data, end == NULL ? rest->size : (size_t)(end - rest->data));
    size_t taken = part.size + (end != NULL);
    *rest = bytes_of(rest->data + taken, rest->size - taken);
    return part;
}

struct bytes library_file(const char *path)
{
    for (struct bytes rest = learn_files; rest.size > 0;) {
        bool found = bytes_equal(take(&rest, '\0'), bytes_text(path));
        struct bytes text = take(&rest, '\0');
        if (found)
            return text;
    }
    return bytes_text("");
}

uint32_t library_lessons(struct story *ret_stories[LESSONS_MAX])
{
    uint32_t count = 0;
    for (struct bytes rest = learn_files; rest.size > 0;) {
        const char *path = (const char *)take(&rest, '\0').data;
        struct bytes text = take(&rest, '\0');
        char name[64];
        if (sscanf(path, "lab/learn/stories/%*[0-9]-%63[^.]", name) != 1)
            continue;
        ensure(count < LESSONS_MAX);
        ret_stories[count++] = transcript_play(name, text);
    }
    return count;
}

/* --- Source ---------------------------------------------------------------------------------- */

static bool names_function(struct bytes line, const char *name)
{
    struct bytes signature = take(&line, '(');
    size_t size = strlen(name);
    return signature.size > size && isalpha(signature.data[0]) &&
           strchr(" *", signature.data[signature.size - size - 1]) != NULL &&
           memcmp(signature.data + signature.size - size, name, size) == 0;
}

/* Relies on the formatter: a function's signature and braces start in column 0, after an empty
 * line. */
struct excerpt library_excerpt(const char *target)
{
    struct excerpt found = {.text = bytes_text("")};
    char name[64];
    if (sscanf(target, "%127s %63s", found.path, name) != 2)
        return found;
    struct bytes rest = library_file(found.path);
    const uint8_t *begin = rest.data;
    uint32_t first = 1;
    bool named = false;
    bool inside = false;
    for (uint32_t number = 1; rest.size > 0 && found.line == 0; number++) {
        struct bytes line = take(&rest, '\n');
        named |= names_function(line, name);
        inside |= named && bytes_equal(line, bytes_text("{"));
        if (inside && bytes_equal(line, bytes_text("}"))) {
            found.line = first;
            found.text = bytes_of(begin, (size_t)(line.data + 1 - begin));
        } else if (!inside && line.size == 0) {
            begin = rest.data;
            first = number + 1;
            named = false;
        }
    }
    return found;
}

/* --- The glossary ---------------------------------------------------------------------------- */

static void without_markup(struct bytes cell, char *into, size_t capacity)
{
    struct text text = text_of(into, capacity);
    bool address = false; /* of a link */
    for (size_t i = 1; i + 1 < cell.size; i++) {
        address |= cell.data[i - 1] == ']' && cell.data[i] == '(';
        if (!address && strchr("*`[]", cell.data[i]) == NULL)
            text_bytes(&text, bytes_of(cell.data + i, 1));
        address &= cell.data[i] != ')';
    }
}

const struct term *glossary_term(uint32_t i)
{
    static struct term terms[TERMS_MAX];
    static uint32_t count;
    struct bytes rest = count == 0 ? library_file("doc/glossary.md") : (struct bytes){0};
    while (rest.size > 0) {
        struct bytes row = take(&rest, '\n');
        if (row.size < 4 || memcmp(row.data, "| **", 4) != 0)
            continue;
        ensure(count < TERMS_MAX);
        struct term *term = &terms[count++];
        (void)take(&row, '|');
        term->marked = take(&row, '|');
        without_markup(term->marked, term->name, sizeof term->name);
        without_markup(take(&row, '|'), term->meaning, sizeof term->meaning);
        without_markup(take(&row, '|'), term->origin, sizeof term->origin);
    }
    return i < count ? &terms[i] : NULL;
}

/* Stories use these words in their everyday sense, so they are not linked to the glossary. */
static bool is_everyday(struct bytes word)
{
    static const char *const words[] = {"command", "group", "hold", "seat",  "join", "level",
                                        "machine", "place", "rank", "start", "turn", "watch"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
        if (bytes_equal(word, bytes_text(words[i])))
            return true;
    return false;
}

/* The length of the word, or an inflection of it, at the start of the text; 0 if it is not
 * there. */
static size_t form_of(const char *text, struct bytes word)
{
    static const char *const endings[] = {"", "s", "d", "ed"};
    if (word.size > 0 && word.data[word.size - 1] == 'y' &&
        strncasecmp(text, (const char *)word.data, word.size - 1) == 0 &&
        strncmp(text + word.size - 1, "ies", 3) == 0)
        return word.size + 2;
    if (word.size == 0 || strncasecmp(text, (const char *)word.data, word.size) != 0 ||
        is_everyday(word))
        return 0;
    for (size_t i = 0; i < sizeof endings / sizeof endings[0]; i++) {
        size_t size = strlen(endings[i]);
        if (strncasecmp(text + word.size, endings[i], size) == 0 &&
            !isalnum((uint8_t)text[word.size + size]))
            return word.size + size;
    }
    return 0;
}

/* The longest term at the start of the text. If a word has two entries, the later one wins. */
static size_t term_at(const char *text, int *ret_term)
{
    size_t longest = 0;
    for (uint32_t i = 0; glossary_term(i) != NULL; i++) {
        for (struct bytes rest = glossary_term(i)->marked; rest.size > 0;) {
            size_t size = form_of(text, take(&rest, '*'));
            if (size > 0 && size >= longest) {
                longest = size;
                *ret_term = (int)i;
            }
        }
    }
    return longest;
}

struct bytes glossary_next(const char **text, int *ret_term)
{
    const char *begin = *text;
    const char *at = begin;
    *ret_term = -1;
    for (; *at != '\0'; at++) {
        int term = -1;
        bool word = isalpha((uint8_t)*at) && (at == begin || !isalnum((uint8_t)at[-1]));
        size_t size = word ? term_at(at, &term) : 0;
        if (size > 0 && at == begin) {
            *ret_term = term;
            at += size;
        }
        if (size > 0)
            break;
    }
    *text = at;
    return bytes_of(begin, (size_t)(at - begin));
}
