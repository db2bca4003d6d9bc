/* Parses flags and environment variables, and reads their values. options_help.c prints the help.
 * Values use Go's notations, for compatibility with etcd's flags.
 *
 * A value keeps both its text and its parsed form, which are always set together. Every text goes
 * through value_set, whether it comes from a flag, a variable, a default or the caller. */
#include "terminal/options_internal.h"
#include "terminal/print.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>

struct option_value {
    const struct option *option;
    const char *text; /* as written, or NULL; borrowed, possibly from `copy` */
    char *copy;       /* owned; may be NULL */
    int64_t number;   /* numbers, durations in ns, booleans as 0 and 1 */
    char **parts;     /* of a list; owned, and each part too */
    size_t parts_count;
    enum option_source source;
    bool adjusted; /* the text was out of bounds, so `number` was replaced */
};

/* --- Values ----------------------------------------------------------------------------------- */

static void value_clear(struct option_value *value)
{
    for (size_t i = 0; i < value->parts_count; i++)
        free(value->parts[i]);
    free(value->parts);
    free(value->copy);
    const struct option *option = value->option;
    memset(value, 0, sizeof *value);
    value->option = option;
}

static bool bool_parse(const char *text, bool *ret_bool)
{
    static const char *const yes[] = {"1", "t", "T", "true", "TRUE", "True"};
    static const char *const no[] = {"0", "f", "F", "false", "FALSE", "False"};
    for (size_t i = 0; i < COUNT_OF(yes); i++) {
        if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
            *ret_bool = strcmp(text, yes[i]) == 0;
            return true;
        }
    }
    return false;
}

static bool check_bounds(const struct option *option, int64_t number, struct text *error)
{
    if ((option->minimum == 0 && option->maximum == 0) ||
        (number >= option->minimum && number <= option->maximum))
        return true;
    if (option->kind == OPTION_DURATION)
        return text_fail(error, "must be between %gs and %gs", (double)option->minimum / 1e9,
                         (double)option->maximum / 1e9);
    return text_fail(error, "must be between %" PRId64 " and %" PRId64, option->minimum,
                     option->maximum);
}

static bool quantity_parse(const struct option *option, const char *text, int64_t *ret_number)
{
    return option->kind == OPTION_DURATION ? duration_parse(text, ret_number)
                                           : integer_parse(text, option->rules, ret_number);
}

/* Applies OPTION_CLAMP and OPTION_RESET. A negative count stays an error. */
static int64_t within_bounds(const struct option *option, int64_t number)
{
    if ((option->rules & (OPTION_CLAMP | OPTION_RESET)) == 0 || option->maximum == 0 ||
        (number >= option->minimum && number <= option->maximum) ||
        (number < 0 && option->kind == OPTION_NUMBER))
        return number;
    if ((option->rules & OPTION_CLAMP) != 0 && number > 0)
        return number < option->minimum ? option->minimum : option->maximum;
    ensure(option->preset != NULL && quantity_parse(option, option->preset, &number));
    return number;
}

static void list_add(struct option_value *value, const char *text)
{
    for (const char *at = text; *at != '\0';) {
        size_t length = strcspn(at, ",");
        if (length > 0) {
            value->parts =
                allocated(realloc(value->parts, (value->parts_count + 1) * sizeof(char *)));
            value->parts[value->parts_count++] = allocated(strndup(at, length));
        }
        at += length + (at[length] == ',' ? 1 : 0);
    }
}

void choices_text(const struct option *option, struct text *out)
{
    const char *name;
    for (size_t i = 0; (name = option->choice(i)) != NULL; i++) {
        if (i > 0)
            text_add(out, option->choice(i + 1) == NULL ? " or " : ", ");
        text_add(out, name);
    }
}

/* Validates and stores a text. A list that was set by the same source is appended to. */
static bool value_set(struct option_value *value, const char *text, enum option_source source,
                      struct text *error)
{
    int64_t number = 0;
    bool boolean = true;
    switch (value->option->kind) {
    case OPTION_STRING:
        if (value->option->choice != NULL && choice_bit(value->option->choice, text) == 0) {
            text_add(error, "must be ");
            choices_text(value->option, error);
            return false;
        }
        break;
    case OPTION_LIST:
        if (value->source != source || source == OPTION_FROM_DEFAULT)
            value_clear(value);
        list_add(value, text);
        break;
    case OPTION_BOOL:
        if (!bool_parse(text, &boolean) && (value->option->rules & OPTION_ANY) == 0)
            return text_fail(error, "must be true or false");
        number = boolean ? 1 : 0;
        break;
    case OPTION_NUMBER:
        if (!quantity_parse(value->option, text, &number))
            return text_fail(error, "must be %s",
                             (value->option->rules & OPTION_UNITS) != 0
                                 ? "a size, such as 1048576 or 8MiB"
                                 : "a whole number");
        break;
    case OPTION_DURATION:
        if (!quantity_parse(value->option, text, &number))
            return text_fail(error, "%s",
                             duration_overflows(text)
                                 ? DURATION_LIMIT
                                 : "must be a duration with units, such as 100ms or 1m30s");
        break;
    }
    int64_t given = number;
    number = within_bounds(value->option, given);
    if ((value->option->kind == OPTION_NUMBER || value->option->kind == OPTION_DURATION) &&
        !check_bounds(value->option, number, error))
        return false;
    value->text = text;
    value->number = number;
    value->adjusted = number != given;
    value->source = source;
    return true;
}

uint32_t choice_bit(const char *(*choice)(size_t i), const char *text)
{
    for (size_t i = 0; choice(i) != NULL; i++)
        if (strcmp(choice(i), text) == 0)
            return 1U << i;
    return 0;
}

/* --- Command lines ---------------------------------------------------------------------------- */

const struct option *spec_option(const struct options_spec *spec, size_t index)
{
    for (size_t t = 0; t < OPTIONS_TABLES_MAX && spec->tables[t] != NULL; t++) {
        for (const struct option *o = spec->tables[t]; o->name != NULL; o++)
            if (index-- == 0)
                return o;
    }
    return NULL;
}

void option_env_name(const struct options_spec *spec, const struct option *option, const char *name,
                     char *ret_name, size_t capacity)
{
    ret_name[0] = '\0';
    if (option->env != NULL) {
        snprintf(ret_name, capacity, "%s", option->env);
    } else if (spec->env_prefix != NULL) {
        snprintf(ret_name, capacity, "%s%s", spec->env_prefix, name);
        for (char *at = ret_name; *at != '\0'; at++)
            *at = *at == '-' ? '_' : (char)toupper((unsigned char)*at);
    }
}

enum options_result options_complain(const struct options_spec *spec, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    fprintf(stderr, "synod %s: ", spec->command);
    vprint_safely(stderr, format, arguments);
    fprintf(stderr, "\nRun 'synod %s --help' for usage.\n", spec->command);
    va_end(arguments);
    return OPTIONS_BAD;
}

int options_exit_code(enum options_result result)
{
    if (result == OPTIONS_CONFLICT)
        return 1;
    return result == OPTIONS_BAD ? 2 : 0;
}

static struct option_value *value_find(const struct options *options, const char *name)
{
    for (size_t i = 0; i < options->values_count; i++) {
        const struct option *o = options->values[i].option;
        if (strcmp(o->name, name) == 0 || (o->alias != NULL && strcmp(o->alias, name) == 0))
            return &options->values[i];
    }
    return NULL;
}

static enum options_result complain_unknown(const struct options *options, const char *typed)
{
    const char **names = allocated(calloc(options->values_count + 1, sizeof *names));
    size_t count = 0;
    for (size_t i = 0; i < options->values_count; i++)
        if (options->values[i].option->help != NULL)
            names[count++] = options->values[i].option->name;
    const char *near = nearest_name(typed, names, count);
    if (near != NULL)
        options_complain(options->spec, "unknown flag --%s (did you mean --%s?)", typed, near);
    else
        options_complain(options->spec, "unknown flag --%s", typed);
    free(names);
    return OPTIONS_BAD;
}

/* Parses the flag at argv[*at], which begins with a dash, and advances *at over its value. */
static enum options_result parse_flag(struct options *options, int argc, char **argv, int *at)
{
    const char *typed = argv[*at] + (argv[*at][1] == '-' ? 2 : 1);
    const char *equals = strchr(typed, '=');
    size_t length = equals != NULL ? (size_t)(equals - typed) : strlen(typed);
    char name[128];
    snprintf(name, sizeof name, "%.*s", (int)length, typed);
    if (strcmp(name, "h") == 0 || strcmp(name, "help") == 0) {
        if (equals != NULL && strcmp(equals, "=json") == 0)
            options_print_json(options->spec, stdout);
        else
            options_print_help(options->spec, stdout);
        return OPTIONS_HELP;
    }
    struct option_value *value = value_find(options, name);
    if (value == NULL)
        return complain_unknown(options, name);
    const char *text = equals != NULL ? equals + 1 : "true";
    if (equals == NULL && value->option->kind != OPTION_BOOL) {
        if (*at + 1 >= argc)
            return options_complain(options->spec, "flag --%s needs a value", name);
        text = argv[++*at];
    }
    char buffer[256];
    struct text error = text_of(buffer, sizeof buffer);
    if (!value_set(value, text, OPTION_FROM_FLAG, &error))
        return options_complain(options->spec, "invalid value \"%s\" for --%s: %s", text, name,
                                buffer);
    return OPTIONS_RUN;
}

static const char *value_env(const struct options_spec *spec, const struct option *option,
                             char *ret_name, size_t capacity)
{
    option_env_name(spec, option, option->name, ret_name, capacity);
    const char *text = ret_name[0] != '\0' ? getenv(ret_name) : NULL;
    if ((text == NULL || text[0] == '\0') && option->alias != NULL) {
        option_env_name(spec, option, option->alias, ret_name, capacity);
        text = ret_name[0] != '\0' ? getenv(ret_name) : NULL;
    }
    if (text == NULL && option->env_other != NULL) {
        snprintf(ret_name, capacity, "%s", option->env_other);
        text = getenv(ret_name);
    }
    return text != NULL && text[0] != '\0' ? text : NULL;
}

static bool env_is_overridden(const struct options *options)
{
    for (size_t i = 0; i < options->values_count; i++) {
        const struct option_value *value = &options->values[i];
        char env[160];
        if ((value->option->rules & OPTION_OVERRIDE) != 0 &&
            ((value->source == OPTION_FROM_FLAG && value->text[0] != '\0') ||
             value_env(options->spec, value->option, env, sizeof env) != NULL))
            return true;
    }
    return false;
}

/* The variable of a flag's older name does not conflict with the flag. */
static bool env_conflicts(const struct options_spec *spec, const struct option *option,
                          const char *env)
{
    char own[160];
    option_env_name(spec, option, option->name, own, sizeof own);
    return spec->env_is_exclusive && strcmp(env, own) == 0;
}

static enum options_result parse_env(struct options *options)
{
    bool overridden = env_is_overridden(options);
    for (size_t i = 0; i < options->values_count; i++) {
        struct option_value *value = &options->values[i];
        char env[160];
        const char *text = value_env(options->spec, value->option, env, sizeof env);
        if (text == NULL)
            continue;
        if (value->source == OPTION_FROM_FLAG) {
            if (!overridden && env_conflicts(options->spec, value->option, env)) {
                (void)options_complain(options->spec,
                                       "conflicting environment variable %s is shadowed by "
                                       "corresponding command-line flag --%s (either unset the "
                                       "variable or drop the flag)",
                                       env, value->option->name);
                return OPTIONS_CONFLICT;
            }
            continue;
        }
        char buffer[256];
        struct text error = text_of(buffer, sizeof buffer);
        if (value_set(value, text, OPTION_FROM_ENV, &error) || overridden)
            continue;
        /* Another program's variable may be valid for that program. */
        if (value->option->env_other == NULL || strcmp(env, value->option->env_other) != 0)
            return options_complain(options->spec, "invalid value \"%s\" in %s: %s", text, env,
                                    buffer);
        fprintf(stderr, "synod %s: warning: ignoring %s: %s\n", options->spec->command, env,
                buffer);
    }
    return OPTIONS_RUN;
}

bool options_env_commented(const struct options *options, size_t *cursor, char *ret_name,
                           size_t name_capacity)
{
    while (*cursor < options->values_count) {
        const struct option_value *value = &options->values[(*cursor)++];
        const char *text = value_env(options->spec, value->option, ret_name, name_capacity);
        if (value->source == OPTION_FROM_ENV && text != NULL &&
            (strstr(text, " #") != NULL || strstr(text, "\t#") != NULL))
            return true;
    }
    return false;
}

static enum options_result check_arguments(const struct options *options)
{
    const struct options_spec *spec = options->spec;
    if (options->arguments_count < spec->arguments_min)
        return options_complain(spec, "missing argument: %s", spec->arguments);
    if (spec->arguments_max >= 0 && options->arguments_count > spec->arguments_max) {
        return options_complain(spec, "unexpected argument \"%s\"",
                                options->arguments[spec->arguments_max]);
    }
    return OPTIONS_RUN;
}

static enum options_result parse_words(struct options *options, int argc, char **argv)
{
    bool only_arguments = false;
    options->arguments_before_dashes = -1;
    for (int i = 1; i < argc; i++) {
        if (only_arguments || argv[i][0] != '-' || argv[i][1] == '\0') {
            options->arguments[options->arguments_count++] = argv[i];
        } else if (strcmp(argv[i], "--") == 0) {
            only_arguments = true;
            options->arguments_before_dashes = options->arguments_count;
        } else {
            enum options_result result = parse_flag(options, argc, argv, &i);
            if (result != OPTIONS_RUN)
                return result;
        }
    }
    return OPTIONS_RUN;
}

void options_reset(struct options *options)
{
    for (size_t i = 0; i < options->values_count; i++) {
        struct option_value *value = &options->values[i];
        const char *preset = value->option->preset;
        struct text unread = text_of((char[1]){0}, 1);
        value_clear(value);
        if (preset != NULL && !value_set(value, preset, OPTION_FROM_DEFAULT, &unread))
            panic("a flag's default is invalid for its type");
    }
}

void options_init(struct options *options, const struct options_spec *spec)
{
    *options = (struct options){.spec = spec};
    while (spec_option(spec, options->values_count) != NULL)
        options->values_count++;
    options->values = allocated(calloc(options->values_count + 1, sizeof *options->values));
    for (size_t i = 0; i < options->values_count; i++)
        options->values[i].option = spec_option(spec, i);
    options_reset(options);
}

enum options_result options_parse(struct options *options, const struct options_spec *spec,
                                  int argc, char **argv)
{
    options_init(options, spec);
    options->arguments =
        allocated(calloc((size_t)(argc > 0 ? argc : 1), sizeof *options->arguments));
    enum options_result result = parse_words(options, argc, argv);
    if (result == OPTIONS_RUN)
        result = parse_env(options);
    if (result == OPTIONS_RUN)
        result = check_arguments(options);
    if (result != OPTIONS_RUN)
        options_release(options);
    return result;
}

void options_release(struct options *options)
{
    for (size_t i = 0; i < options->values_count; i++)
        value_clear(&options->values[i]);
    free(options->values);
    free(options->arguments);
    *options = (struct options){0};
}

static const struct option_value *value_of(const struct options *options, const char *name)
{
    const struct option_value *value = value_find(options, name);
    if (value == NULL)
        panic(name);
    return value;
}

static const struct option_value *value_as(const struct options *options, const char *name,
                                           enum option_kind kind)
{
    const struct option_value *value = value_of(options, name);
    ensure(value->option->kind == kind);
    return value;
}

const struct option *options_flag(const struct options *options, const char *name)
{
    const struct option_value *value = value_find(options, name);
    return value != NULL ? value->option : NULL;
}

const char *options_string(const struct options *options, const char *name)
{
    const struct option_value *value = value_as(options, name, OPTION_STRING);
    return value->text != NULL ? value->text : "";
}

const char *options_file(const struct options *options, const char *name)
{
    const char *file = options_string(options, name);
    return file[0] != '\0' ? file : NULL;
}

bool options_bool(const struct options *options, const char *name)
{
    return value_as(options, name, OPTION_BOOL)->number != 0;
}

int64_t options_number(const struct options *options, const char *name)
{
    return value_as(options, name, OPTION_NUMBER)->number;
}

int64_t options_duration_ns(const struct options *options, const char *name)
{
    return value_as(options, name, OPTION_DURATION)->number;
}

const char *const *options_list(const struct options *options, const char *name, size_t *ret_count)
{
    const struct option_value *value = value_as(options, name, OPTION_LIST);
    *ret_count = value->parts_count;
    return (const char *const *)value->parts;
}

const char *options_text(const struct options *options, const char *name)
{
    const struct option_value *value = value_of(options, name);
    return value->text != NULL ? value->text : "";
}

void options_join(const struct options *options, int first, struct text *out)
{
    for (int i = first; i < options->arguments_count; i++)
        text_print(out, "%s%s", i > first ? " " : "", options->arguments[i]);
}

enum option_source options_source(const struct options *options, const char *name)
{
    return value_of(options, name)->source;
}

bool options_given(const struct options *options, const char *name)
{
    return options_source(options, name) != OPTION_FROM_DEFAULT;
}

bool options_set(struct options *options, const char *name, const char *text, char *ret_error,
                 size_t error_capacity)
{
    struct option_value *value = value_find(options, name);
    struct text error = text_of(ret_error, error_capacity);
    if (value == NULL)
        return text_fail(&error, "unknown flag --%s", name);
    value_clear(value);
    char *copy = allocated(strdup(text));
    bool valid = value_set(value, copy, OPTION_FROM_CALLER, &error);
    value->copy = copy;
    return valid;
}

void options_rewrite(struct options *options, const char *name, const char *text)
{
    struct option_value *value = value_find(options, name);
    ensure(value != NULL);
    struct option_value fresh = {.option = value->option};
    struct text unread = text_of((char[1]){0}, 1);
    char *copy = allocated(strdup(text));
    bool valid = value_set(&fresh, copy, value->source, &unread);
    fresh.copy = copy;
    value_clear(valid ? value : &fresh);
    if (valid)
        *value = fresh;
}

bool options_adjusted(const struct options *options, const char *name)
{
    return value_of(options, name)->adjusted;
}
