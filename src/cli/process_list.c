/* Secrets are recognized by the form of the words, before any flag is parsed. That also covers a
 * command line that is refused, and the COMMAND of `synod lock`. The program works on a copy, so
 * overwriting too much changes nothing but the process list. */
#include "cli/process_list.h"

#include "terminal/terminal.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <sys/prctl.h>

enum secret {
    SECRET_NONE,
    SECRET_WHOLE,
    SECRET_AFTER_COLON, /* NAME:PASSWORD */
    SECRET_UNKNOWN,     /* the word is not the value of a flag below */
};

/* The first pattern that matches the flag's name counts. */
static const struct {
    const char *pattern;
    enum secret secret;
} flags[] = {
    {"no-password", SECRET_UNKNOWN}, {"*password", SECRET_WHOLE},
    {"token", SECRET_WHOLE},         {"discovery-token", SECRET_WHOLE},
    {"*user", SECRET_AFTER_COLON},   {"*digest", SECRET_AFTER_COLON},
    {"endpoints", SECRET_NONE},
};

static char **shown; /* the arguments of main() */

/* What the value of this flag holds. The word may continue with "=VALUE". */
static enum secret secret_of_flag(const char *word)
{
    char name[64];
    size_t dashes = strspn(word, "-");
    snprintf(name, sizeof name, "%.*s", (int)strcspn(word + dashes, "="), word + dashes);
    for (size_t i = 0; dashes > 0 && i < COUNT_OF(flags); i++) {
        if (fnmatch(flags[i].pattern, name, 0) == 0)
            return flags[i].secret;
    }
    return SECRET_UNKNOWN;
}

static void hide(char *value, enum secret secret)
{
    char *colon = strchr(value, ':');
    if (secret == SECRET_WHOLE)
        memset(value, 'x', strlen(value));
    else if (secret == SECRET_AFTER_COLON && colon != NULL)
        memset(colon + 1, 'x', strlen(colon + 1));
}

/* SCHEME://USER:PASSWORD@HOST */
static void hide_url_login(char *word)
{
    char *scheme_end = strstr(word, "://");
    char *at = strrchr(word, '@');
    if (scheme_end != NULL && at != NULL && at > scheme_end)
        memset(scheme_end + 3, 'x', (size_t)(at - scheme_end - 3));
}

static char **copy_words(int count, char **words)
{
    size_t size = ((size_t)count + 1) * sizeof *words;
    for (int i = 0; i < count; i++)
        size += strlen(words[i]) + 1;
    char **copy = allocated(calloc(1, size));
    char *next = (char *)(copy + count + 1);
    for (int i = 0; i < count; i++) {
        copy[i] = next;
        next = stpcpy(next, words[i]) + 1;
    }
    return copy;
}

char **process_list_hide_secrets(int argc, char **argv)
{
    char **words = copy_words(argc, argv);
    enum secret of_arguments = SECRET_NONE;
    shown = argv;
    for (int i = 1; i < argc; i++) {
        enum secret as_value = SECRET_UNKNOWN;
        if (strchr(words[i - 1], '=') == NULL)
            as_value = secret_of_flag(words[i - 1]);
        enum secret as_flag = secret_of_flag(words[i]);
        const char *equals = strchr(words[i], '=');
        hide_url_login(argv[i]);
        if (as_value != SECRET_UNKNOWN)
            hide(argv[i], as_value);
        else if (as_flag != SECRET_UNKNOWN && equals != NULL)
            hide(argv[i] + (equals + 1 - words[i]), as_flag);
        else
            hide(argv[i], of_arguments);
        if (strcmp(words[i], "user") == 0) /* synod user add NAME:PASSWORD */
            of_arguments = SECRET_AFTER_COLON;
    }
    return words;
}

void process_list_rename(const char *name)
{
    (void)prctl(PR_SET_NAME, name);
    if (shown == NULL || shown[0] == NULL)
        return;
    size_t capacity = strlen(shown[0]) + 1;
    for (char **word = shown; *word != NULL; word++)
        memset(*word, 0, strlen(*word));
    snprintf(shown[0], capacity, "%s", name);
}
