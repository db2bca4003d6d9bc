/* The difference between two short texts, by the longest common subsequence of their lines. */
#include "undo/internal.h"

#define LINES_MAX 100U
#define PRINTED_MAX 12U

struct lines {
    struct bytes line[LINES_MAX];
    size_t count;
};

static bool split(struct bytes text, struct lines *ret_lines)
{
    if (text.size > UNDO_SHOWN_BYTES || !bytes_utf8(text) ||
        (text.size > 0 && memchr(text.data, 0, text.size) != NULL))
        return false;
    for (ret_lines->count = 0; text.size > 0 && ret_lines->count < LINES_MAX;)
        ret_lines->line[ret_lines->count++] = bytes_cut(&text, '\n');
    return text.size == 0;
}

void print_line_difference(struct bytes before, struct bytes after)
{
    struct lines a;
    struct lines b;
    uint8_t common[LINES_MAX + 1][LINES_MAX + 1] = {{0}}; /* of a from line i, and b from line j */
    size_t differing = 0;
    if (!split(before, &a) || !split(after, &b))
        return;
    for (size_t i = a.count; i-- > 0;) {
        for (size_t j = b.count; j-- > 0;)
            common[i][j] = (uint8_t)(bytes_equal(a.line[i], b.line[j])
                                         ? common[i + 1][j + 1] + 1U
                                         : max_u64(common[i + 1][j], common[i][j + 1]));
    }
    for (size_t i = 0, j = 0; i < a.count || j < b.count;) {
        if (i < a.count && j < b.count && bytes_equal(a.line[i], b.line[j])) {
            i++;
            j++;
            continue;
        }
        bool removed = j == b.count || (i < a.count && common[i + 1][j] >= common[i][j + 1]);
        struct bytes line = removed ? a.line[i++] : b.line[j++];
        if (++differing > PRINTED_MAX)
            continue;
        printf("%12s ", removed ? "-" : "+");
        print_value(line, "\n");
    }
    if (differing > PRINTED_MAX)
        printf("%11s(%zu more)\n", "", differing - PRINTED_MAX);
}
