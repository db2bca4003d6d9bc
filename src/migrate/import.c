/* Chooses the source from the arguments of `synod import`, and runs the import. */
#include "migrate/import.h"

#include "migrate/copy/record.h"
#include "migrate/copy/risk.h"
#include "migrate/migrate.h"

/* The one without a word comes last. */
static const struct import_source *const sources[] = {&zookeeper_source, &consul_source,
                                                      &etcd_source};
#define SOURCES_USAGE                                                                              \
    "expected etcd's comma-separated endpoints, or \"zookeeper SOURCE\", or \"consul URL\""

/* Environment variables are ignored, because they may be meant for other commands. */
enum exit_code import_check_flags(const struct options *options, const char *what,
                                  const char *const *allowed)
{
    for (const struct option *flag = options->spec->tables[0]; flag->name != NULL; flag++) {
        bool fits = strcmp(flag->name, "check") == 0 || strcmp(flag->name, "accept") == 0;
        for (size_t i = 0; allowed[i] != NULL; i++)
            fits |= strcmp(flag->name, allowed[i]) == 0;
        if (!fits && options_source(options, flag->name) == OPTION_FROM_FLAG)
            return usage_error(options,
                               "--%s does not apply to %s: remove the flag, or use another source",
                               flag->name, what);
    }
    return EXIT_CODE_OK;
}

enum exit_code import_finish(struct import *import)
{
    if (import->check.only) {
        check_report(import);
    } else {
        record_finish(import);
        import_report(import, "done", "Clients can connect to this cluster now.\n");
    }
    return import->code;
}

enum exit_code migrate_import(struct session *session, const struct options *options)
{
    const struct import_source *source = sources[0];
    for (size_t i = 1; source->word != NULL && strcmp(source->word, options->arguments[0]) != 0;)
        source = sources[i++];
    if (options->arguments_count < source->arguments_min ||
        options->arguments_count > source->arguments_max)
        return usage_error(options, SOURCES_USAGE);
    enum exit_code code = source->check_usage(options);
    if (code != EXIT_CODE_OK)
        return code;
    if (options_given(options, "source-cert") != options_given(options, "source-key"))
        return usage_error(options, "--source-cert and --source-key must be set together");
    uint32_t accepted;
    code = risk_read_accepted(options, &accepted);
    if (code != EXIT_CODE_OK)
        return code;
    struct import import;
    import_init(&import, source, session, options);
    import.check.only = options_bool(options, "check");
    import.check.accepted = accepted;
    session->synod->leaves_full = true;
    code = source->run(&import);
    import_release(&import);
    return code;
}
