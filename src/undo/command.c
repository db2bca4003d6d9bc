/* Builds the shell command that applies a preview: the user's flags, with fixed revisions. */
#include "undo/internal.h"

#include <stdlib.h>

/* The session ignores an invalid entry of ETCDCTL_ENDPOINTS, but would refuse it in a flag. */
static bool is_endpoint(const char *text)
{
    struct grpc_endpoint endpoint;
    char error[400];
    return grpc_endpoint_parse(text + strspn(text, " "), false, &endpoint, error, sizeof error);
}

static void print_flag(FILE *out, const struct options *options, const struct option *flag)
{
    static const char *const replaced[] = {"as-of",           "revision", "slot",     "history",
                                           "unchanged-since", "apply",    "password", "resume"};
    for (size_t i = 0; i < COUNT_OF(replaced); i++) {
        if (strcmp(flag->name, replaced[i]) == 0)
            return;
    }
    /* A variable may have been set for the preview only. The default may be another cluster. */
    bool endpoints = strcmp(flag->name, "endpoints") == 0;
    enum option_source source = options_source(options, flag->name);
    if (source != OPTION_FROM_FLAG && !(endpoints && source == OPTION_FROM_ENV))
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
    for (size_t i = 0, printed = 0; i < count; i++) {
        struct bytes value = bytes_text(values[i]);
        if (endpoints && !is_endpoint(values[i]))
            continue;
        bool joined = endpoints && printed++ > 0;
        if (!joined)
            fprintf(out, " --%s", flag->name);
        /* --user may contain the password. */
        print_shell_word(out, joined ? "," : " ",
                         strcmp(flag->name, "user") == 0 ? bytes_cut(&value, ':') : value);
    }
}

/* "synod VERB PREFIX FLAGS ENDING". The flags are all of the user's, or only the connection's. */
static char *build(const struct undo *undo, const char *verb, bool all_flags, const char *ending)
{
    const struct option *const *tables = undo->options->spec->tables;
    bool like_flag = undo->prefix[0] == '-';
    char *command = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&command, &size));
    fprintf(out, "synod %s", verb);
    if (!like_flag)
        print_shell_word(out, " ", bytes_text(undo->prefix));
    for (size_t i = 0; i < OPTIONS_TABLES_MAX && tables[i] != NULL; i++) {
        if (!all_flags && tables[i] != session_flags)
            continue;
        for (const struct option *flag = tables[i]; flag->name != NULL; flag++)
            print_flag(out, undo->options, flag);
    }
    fputs(ending, out);
    if (like_flag)
        print_shell_word(out, " -- ", bytes_text(undo->prefix));
    fclose(out);
    return allocated(command);
}

char *undo_command(const struct undo *undo)
{
    char *ending = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&ending, &size));
    if (undo->plan.path != NULL)
        print_shell_word(out, " --resume ", bytes_text(undo->plan.path));
    else if (undo->from_archive)
        fprintf(out, " --history %" PRIu64 " --slot %" PRIu64, undo->source.history,
                undo->source.slot);
    else
        fprintf(out, " --revision %" PRId64, undo->source.revision);
    if (undo->plan.path == NULL)
        fprintf(out, " --unchanged-since %" PRIu64, undo->unchanged_since);
    fputs(" --apply", out);
    fclose(out);
    char *command = build(undo, "undo", undo->plan.path == NULL, allocated(ending));
    free(ending);
    return command;
}

char *undo_preview_command(const struct undo *undo)
{
    return build(undo, "undo", true, " --revision REVISION");
}

char *undo_watch_command(const struct undo *undo, int64_t revision)
{
    char ending[64];
    snprintf(ending, sizeof ending, " --prefix --rev %" PRId64, revision);
    return build(undo, "watch", false, ending);
}
