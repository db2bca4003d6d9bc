/* Prints --help as text or JSON, and suggests a correction for a mistyped name.
 *
 * Requested help is the only output that the parser writes to stdout. Errors go to stderr. */
#include "terminal/options_internal.h"

#include "terminal/json.h"

#include <sys/ioctl.h>
#include <unistd.h>

#define COLUMN_MAX 30 /* flags longer than this get a line of their own */

static size_t help_width(FILE *out)
{
    struct winsize size;
    if (isatty(fileno(out)) && ioctl(fileno(out), TIOCGWINSZ, &size) == 0 && size.ws_col > 40)
        return size.ws_col < 110 ? size.ws_col : 110;
    return 90;
}

/* Prints `text` indented to `column`, and wraps it at `width`. */
static void print_wrapped(FILE *out, const char *text, size_t column, size_t width)
{
    size_t at = column;
    while (*text != '\0') {
        size_t length = strcspn(text, " ");
        if (at > column && at + 1 + length > width) {
            fprintf(out, "\n%*s", (int)column, "");
            at = column;
        } else if (at > column) {
            fputc(' ', out);
            at++;
        }
        fwrite(text, 1, length, out);
        at += length;
        text += length;
        text += strspn(text, " ");
    }
    fputc('\n', out);
}

static const char *kind_hint(const struct option *option)
{
    static const char *const hints[] = {[OPTION_STRING] = "TEXT",
                                        [OPTION_BOOL] = "",
                                        [OPTION_NUMBER] = "N",
                                        [OPTION_DURATION] = "DURATION",
                                        [OPTION_LIST] = "A,B,..."};
    return option->hint != NULL ? option->hint : hints[option->kind];
}

static void option_label(const struct option *option, char *ret_label, size_t capacity)
{
    const char *hint = kind_hint(option);
    snprintf(ret_label, capacity, "--%s%s%s", option->name, hint[0] != '\0' ? " " : "", hint);
}

static void print_option(const struct option *option, FILE *out, size_t column, size_t width)
{
    char label[160];
    char buffer[1024];
    struct text text = text_of(buffer, sizeof buffer);
    option_label(option, label, sizeof label);
    text_add(&text, option->help);
    if (option->choice != NULL) {
        text_add(&text, ". Values: ");
        choices_text(option, &text);
    }
    if (option->preset != NULL && option->preset[0] != '\0' &&
        !(option->kind == OPTION_BOOL && strcmp(option->preset, "false") == 0))
        text_print(&text, " (default %s)", option->preset);
    if (option->env != NULL && option->env[0] != '\0')
        text_print(&text, " [$%s]", option->env);
    if (strlen(label) + 4 > column)
        fprintf(out, "  %s\n%*s", label, (int)column, "");
    else
        fprintf(out, "  %-*s", (int)column - 2, label);
    print_wrapped(out, buffer, column, width);
}

static size_t label_column(const struct options_spec *spec)
{
    size_t longest = 0;
    const struct option *option;
    for (size_t i = 0; (option = spec_option(spec, i)) != NULL; i++) {
        char label[160];
        option_label(option, label, sizeof label);
        size_t length = strlen(label);
        if (option->help != NULL && length > longest && length <= COLUMN_MAX)
            longest = length;
    }
    return longest + 4;
}

void options_print_help(const struct options_spec *spec, FILE *out)
{
    size_t width = help_width(out);
    size_t column = label_column(spec);
    bool has_options = spec_option(spec, 0) != NULL;
    fprintf(out, "synod %s - %s\n\nUsage:\n  synod %s%s%s%s\n", spec->command, spec->summary,
            spec->command, has_options ? " [flags]" : "", spec->arguments != NULL ? " " : "",
            spec->arguments != NULL ? spec->arguments : "");
    if (spec->description != NULL)
        fprintf(out, "\n%s", spec->description);
    if (spec->examples != NULL)
        fprintf(out, "\nExamples:\n%s", spec->examples);
    const struct option *option;
    for (size_t i = 0; (option = spec_option(spec, i)) != NULL; i++) {
        if (option->group != NULL || i == 0)
            fprintf(out, "\n%s:\n", option->group != NULL ? option->group : "Flags");
        if (option->help != NULL)
            print_option(option, out, column, width);
    }
    if (spec->env_prefix != NULL) {
        fprintf(out,
                "\nEvery flag can also be set as an environment variable: --log-level is "
                "%sLOG_LEVEL.\n",
                spec->env_prefix);
    }
}

void options_print_json(const struct options_spec *spec, FILE *out)
{
    struct json json = json_of(out);
    const struct option *option;
    json_object_begin(&json, NULL);
    json_text(&json, "summary", spec->summary);
    json_text(&json, "arguments", spec->arguments);
    json_text(&json, "description", spec->description);
    json_text(&json, "examples", spec->examples);
    json_array_begin(&json, "flags");
    for (size_t i = 0; (option = spec_option(spec, i)) != NULL; i++) {
        char variable[160];
        if (option->help == NULL)
            continue;
        option_env_name(spec, option, option->name, variable, sizeof variable);
        json_object_begin(&json, NULL);
        json_text(&json, "name", option->name);
        json_text(&json, "value", kind_hint(option));
        json_text(&json, "help", option->help);
        json_text(&json, "variable", variable);
        json_text(&json, "group", option->group);
        json_text(&json, "default", option->preset);
        json_array_begin(&json, "choices");
        for (size_t c = 0; option->choice != NULL && option->choice(c) != NULL; c++)
            json_text(&json, NULL, option->choice(c));
        json_array_end(&json);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_object_end(&json);
    json_line(&json);
}

/* The Levenshtein distance, computed in one row. SIZE_MAX if `b` is too long for that row. */
static size_t distance(const char *a, const char *b)
{
    size_t row[65];
    size_t length = strlen(b);
    if (length > 64)
        return SIZE_MAX;
    for (size_t j = 0; j <= length; j++)
        row[j] = j;
    for (size_t i = 1; a[i - 1] != '\0'; i++) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= length; j++) {
            size_t above = row[j];
            row[j] = min_u64(diagonal + (a[i - 1] != b[j - 1]), min_u64(above, row[j - 1]) + 1);
            diagonal = above;
        }
    }
    return row[length];
}

const char *nearest_name(const char *typed, const char *const *names, size_t count)
{
    const char *best = NULL;
    size_t best_distance = strlen(typed) / 3 + 2;
    for (size_t i = 0; i < count; i++) {
        size_t d = distance(typed, names[i]);
        if (d < best_distance) {
            best = names[i];
            best_distance = d;
        }
    }
    if (best != NULL || strlen(typed) < 3)
        return best;
    for (size_t i = 0; i < count; i++) {
        ensure(names[i] != NULL);
        if (strncmp(typed, names[i], strlen(typed)) == 0)
            return names[i];
    }
    return NULL;
}
