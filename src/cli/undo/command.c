/* Builds the shell command that applies a preview: the user's flags, with fixed revisions. */
#include "cli/undo/undo.h"

#include <stdlib.h>

#define PLAIN "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@%+,-"

/* Text that a terminal cannot show needs $'...', which bash, zsh and POSIX 2024 have. */
static void print_word(FILE *out, struct bytes word)
{
    size_t plain = 0;
    while (plain < word.size && strchr(PLAIN, word.data[plain]) != NULL)
        plain++;
    bool printable = bytes_printable(word);
    bool quoted = plain < word.size || word.size == 0;
    fputs(!quoted ? " " : printable ? " '" : " $'", out);
    for (size_t i = 0; i < word.size; i++) {
        uint8_t byte = word.data[i];
        if (!printable && strchr(PLAIN, byte) == NULL)
            fprintf(out, "\\%03o", byte);
        else if (byte == '\'')
            fputs("'\\''", out);
        else
            fputc(byte, out);
    }
    fputs(quoted ? "'" : "", out);
}

static void print_flag(FILE *out, const struct options *options, const struct option *flag)
{
    static const char *const replaced[] = {"as-of",           "revision", "slot",    "history",
                                           "unchanged-since", "apply",    "password"};
    for (size_t i = 0; i < COUNT_OF(replaced); i++) {
        if (strcmp(flag->name, replaced[i]) == 0)
            return;
    }
    if (options_source(options, flag->name) != OPTION_FROM_FLAG)
        return;
    if (flag->kind == OPTION_BOOL) {
        fprintf(out, " --%s%s", flag->name, options_bool(options, flag->name) ? "" : "=false");
        return;
    }
    const char *text = options_text(options, flag->name);
    const char *const *values = &text;
    size_t count = 1;
    if (flag->kind == OPTION_LIST)
        values = options_list(options, flag->name, &count);
    for (size_t i = 0; i < count; i++) {
        struct bytes value = bytes_text(values[i]);
        fprintf(out, " --%s", flag->name);
        /* --user may contain the password. */
        print_word(out, strcmp(flag->name, "user") == 0 ? bytes_cut(&value, ':') : value);
    }
}

char *undo_command(const struct undo *undo)
{
    const struct option *const *tables = undo->options->spec->tables;
    bool like_flag = undo->prefix[0] == '-';
    char *command = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&command, &size));
    fputs("synod undo", out);
    if (!like_flag)
        print_word(out, bytes_text(undo->prefix));
    for (size_t i = 0; i < OPTIONS_TABLES_MAX && tables[i] != NULL; i++) {
        for (const struct option *flag = tables[i]; flag->name != NULL; flag++)
            print_flag(out, undo->options, flag);
    }
    if (undo->source.machine != NULL)
        fprintf(out, " --history %" PRIu64 " --slot %" PRIu64, undo->source.history,
                undo->source.slot);
    else
        fprintf(out, " --revision %" PRId64, undo->source.revision);
    fprintf(out, " --unchanged-since %" PRIu64 " --apply%s", undo->unchanged_since,
            like_flag ? " --" : "");
    if (like_flag)
        print_word(out, bytes_text(undo->prefix));
    fclose(out);
    return allocated(command);
}
