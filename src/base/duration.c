/* Parses durations in Go's notation, such as "1h30m", with the additional unit "d" for days. */
#include "base/text.h"

#include <string.h>

struct duration_unit {
    const char *name;
    double ns;
};

/* Longer names first, so that "ms" is not read as "m". */
static const struct duration_unit units[] = {
    {"ns", 1},  {"us", 1e3}, {"\xc2\xb5s", 1e3}, {"\xce\xbcs", 1e3}, {"ms", 1e6},
    {"s", 1e9}, {"m", 60e9}, {"h", 3600e9},      {"d", 86400e9},
};

static const struct duration_unit *unit_at(const char *text)
{
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        if (strncmp(text, units[i].name, strlen(units[i].name)) == 0)
            return &units[i];
    return NULL;
}

/* Avoids strtod, whose decimal point depends on the locale. */
static bool read_decimal(const char **at, double *ret_number)
{
    double weight = 1;
    bool point = false;
    bool digits = false;
    for (*ret_number = 0; (**at >= '0' && **at <= '9') || (**at == '.' && !point); ++*at) {
        if (**at == '.') {
            point = true;
            continue;
        }
        weight /= point ? 10 : 1;
        *ret_number = *ret_number * (point ? 1 : 10) + (**at - '0') * weight;
        digits = true;
    }
    return digits;
}

/* The length in nanoseconds, without the sign. Negative if the text is not a duration. */
static double magnitude(const char *text)
{
    double total = 0;
    const char *at = text + (text[0] == '-' || text[0] == '+' ? 1 : 0);
    if (strcmp(at, "0") == 0)
        return 0;
    if (*at == '\0')
        return -1;
    while (*at != '\0') {
        double number;
        const struct duration_unit *unit = read_decimal(&at, &number) ? unit_at(at) : NULL;
        if (unit == NULL)
            return -1;
        total += number * unit->ns;
        at += strlen(unit->name);
    }
    return total;
}

bool duration_overflows(const char *text)
{
    return magnitude(text) > 0x1p63;
}

bool duration_parse(const char *text, int64_t *ret_ns)
{
    double total = magnitude(text);
    if (total < 0 || total > 0x1p63)
        return false;
    int64_t ns = total < 0x1p63 ? (int64_t)(total + 0.5) : INT64_MAX;
    *ret_ns = text[0] == '-' ? -ns : ns;
    return true;
}
