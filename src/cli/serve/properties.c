/* Parses Java properties. Unlike Java, it skips a byte order mark and leaves UTF-8 as it is. */
#include "cli/serve/properties.h"

#include "base/unicode.h"
#include "world/real.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BLANKS " \t\f"
#define SPACES BLANKS "\r\n"

static struct property *lookup(struct properties *properties, const char *key)
{
    for (size_t i = 0; i < properties->count; i++) {
        if (strcmp(properties->of[i].key, key) == 0)
            return &properties->of[i];
    }
    return NULL;
}

const struct property *properties_find(struct properties *properties, const char *key)
{
    struct property *found = lookup(properties, key);
    if (found != NULL)
        found->used = true;
    return found;
}

static bool add(struct properties *properties, struct property property)
{
    struct property *place = lookup(properties, property.key);
    if (place == NULL && properties->count == PROPERTIES_MAX)
        return false;
    *(place != NULL ? place : &properties->of[properties->count++]) = property;
    return true;
}

static char *trim(char *text)
{
    size_t size = strlen(text);
    while (size > 0 && (unsigned char)text[size - 1] <= ' ')
        text[--size] = '\0';
    while (*text != '\0' && (unsigned char)*text <= ' ')
        text++;
    return text;
}

/* Reads the four digits of a \u escape. 0: they are invalid. */
static unsigned long read_unit(const char *from)
{
    char digits[5] = "";
    for (size_t i = 0; i < 4; i++) {
        if (!isxdigit((unsigned char)from[i]))
            return 0;
        digits[i] = from[i];
    }
    return strtoul(digits, NULL, 16);
}

static char *write_utf8(char *to, unsigned long code)
{
    static const unsigned char leads[] = {0, 0xc0, 0xe0, 0xf0};
    unsigned more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    *to++ = (char)(leads[more] | code >> 6 * more);
    while (more-- > 0)
        *to++ = (char)(0x80 | (code >> 6 * more & 0x3f));
    return to;
}

/* In place: no escape is shorter than what it stands for. */
static bool unescape(char *text)
{
    static const char letters[] = "tnrf";
    char *to = text;
    for (const char *from = text; *from != '\0'; from++) {
        if (*from != '\\' || from[1] == '\0') {
            *to++ = *from;
        } else if (*++from != 'u') {
            const char *letter = strchr(letters, *from);
            *to++ = *(letter != NULL ? &"\t\n\r\f"[letter - letters] : from);
        } else {
            unsigned long code = read_unit(from + 1);
            if (code == 0)
                return false;
            from += 4;
            unsigned long low = from[1] == '\\' && from[2] == 'u' ? read_unit(from + 3) : 0;
            if (code >> 10 == 0x36 && low >> 10 == 0x37) { /* a surrogate pair */
                code = 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff));
                from += 6;
            }
            to = write_utf8(to, code);
        }
    }
    *to = '\0';
    return true;
}

/* The key ends at the first "=", ":" or blank that is not escaped. */
static const char *add_line(struct properties *properties, char *line)
{
    char *end = line;
    while (*end != '\0' && strchr("=:" BLANKS, *end) == NULL)
        end += end[0] == '\\' && end[1] != '\0' ? 2 : 1;
    char *value = end + strspn(end, BLANKS);
    value += *value == '=' || *value == ':';
    *end = '\0';
    if (!unescape(line) || !unescape(value))
        return "has a malformed \\uXXXX escape; write a backslash as \\\\";
    if (!add(properties, (struct property){.key = trim(line), .value = trim(value)}))
        return "has more than 4096 settings";
    return NULL;
}

static char *after_line_end(char *at)
{
    return at + (at[0] == '\r' && at[1] == '\n' ? 2 : at[0] != '\0');
}

/* Joins the line at `*rest` with its continuations, in place. Empty for a comment. */
static char *next_line(char **rest)
{
    char *line = *rest + strspn(*rest, BLANKS);
    char *from = line;
    char *to = line;
    if (*line == '#' || *line == '!')
        from += strcspn(from, "\r\n");
    while (strchr("\r\n", *from) == NULL) {
        if (*from == '\\' && strchr("\r\n", from[1]) != NULL) {
            from = after_line_end(from + 1);
            from += strspn(from, BLANKS);
            continue;
        }
        if (*from == '\\')
            *to++ = *from++;
        *to++ = *from++;
    }
    *rest = after_line_end(from);
    *to = '\0';
    return line;
}

bool properties_read_file(struct properties *properties, const char *path,
                          struct bytes *ret_contents)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    uint8_t *buffer = mem_alloc(mem_system(), PROPERTIES_FILE_MAX + 1);
    size_t size = fread(buffer, 1, PROPERTIES_FILE_MAX + 1, file);
    int error = ferror(file) ? errno : 0;
    (void)fclose(file);
    *ret_contents = arena_copy(&properties->arena, bytes_of(buffer, size));
    mem_free(mem_system(), buffer, PROPERTIES_FILE_MAX + 1);
    errno = error;
    return error == 0;
}

const char *properties_parse(struct properties *properties, struct bytes file)
{
    if (bom_is_wide(file))
        return BOM_WIDE_ERROR;
    if (file.size > PROPERTIES_FILE_MAX)
        return "is larger than 1 MiB";
    if (file.size > 0 && memchr(file.data, 0, file.size) != NULL)
        return "is not a text file; save it as UTF-8";
    const char *problem = NULL;
    char *rest = arena_string(&properties->arena, bom_skip(file));
    while (problem == NULL && *rest != '\0') {
        /* Files that were concatenated have byte order marks in the middle. */
        rest += strncmp(rest, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
        char *line = next_line(&rest);
        if (*line != '\0')
            problem = add_line(properties, line);
    }
    return problem;
}

/* In an argument file, between quotes. `from` is after the backslash. Returns what follows. */
static char *take_escape(char *from, char **to)
{
    static const char letters[] = "tnrf";
    if (strchr("\r\n", *from) != NULL)
        return from + strspn(from, SPACES);
    const char *letter = strchr(letters, *from);
    *(*to)++ = *(letter != NULL ? &"\t\n\r\f"[letter - letters] : from);
    return from + 1;
}

char *properties_next_option(char **rest, enum jvm_syntax syntax)
{
    bool in_file = syntax == JVM_ARGUMENT_FILE;
    char *from = *rest + strspn(*rest, SPACES);
    char *option = from;
    char *to = from;
    char quote = '\0';
    if (*from == '\0')
        return NULL;
    while (*from != '\0') {
        char next = *from++;
        if (quote == '\0' ? strchr(SPACES, next) != NULL : in_file && strchr("\r\n", next) != NULL)
            break;
        if (in_file && quote == '\0' && next == '#') {
            from += strcspn(from, "\r\n");
            break;
        }
        if (next == quote)
            quote = '\0';
        else if (quote == '\0' && syntax != JVM_UNQUOTED && (next == '"' || next == '\''))
            quote = next;
        else if (quote != '\0' && in_file && next == '\\')
            from = take_escape(from, &to);
        else
            *to++ = next;
    }
    *rest = from;
    *to = '\0';
    return option;
}

void properties_add_option(struct properties *properties, char *option,
                           const char *(*key_of)(const char *name))
{
    if (strncmp(option, "-D", 2) != 0)
        return;
    char *value = option;
    const char *key = key_of(strsep(&value, "=") + 2);
    if (key != NULL)
        (void)add(properties, (struct property){key, value != NULL ? value : "", .from_jvm = true});
}
