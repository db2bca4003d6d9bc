/* Finds the environment variables that look like settings, but that a command does not read. */
#include "terminal/options_internal.h"

#include <fnmatch.h>
#include <stdlib.h>

extern char **environ;

/* A prefix comes before those that it begins with. */
static const char *const prefixes[] = {"SYNOD_ARCHIVE_", "SYNOD_", "ETCD_"};

/* An encryption key. In the other commands, the flag of the same name is a TLS key. */
static const char archive_key[] = "SYNOD_ARCHIVE_KEY_FILE";

/* Patterns of NAME=VALUE. These are no mistake, unless the command has a flag of that name. */
static const char *const expected[] = {
    /* for the client commands in the same shell */
    "SYNOD_ENDPOINTS=*", "SYNOD_CACERT=*", "SYNOD_CERT=*", "SYNOD_KEY=*", "SYNOD_USER=*",
    "SYNOD_PASSWORD=*", "SYNOD_TIMEOUT=*", "SYNOD_INSECURE_SKIP_TLS_VERIFY=*",
    /* from the systemd units */
    "SYNOD_ARCHIVE=*", "SYNOD_STRICT_EXIT_CODE=*",
    /* from Kubernetes, for each service in the namespace */
    "*_SERVICE_HOST=*", "*_SERVICE_PORT=*", "*_SERVICE_PORT_*=*", "*_PORT=*://*", "*_PORT_[0-9]*=*",
    /* for the test scripts that start the command */
    "SYNOD_TEST_*"};

static bool is_expected(const char *variable)
{
    for (size_t i = 0; i < COUNT_OF(expected); i++) {
        if (fnmatch(expected[i], variable, 0) == 0)
            return true;
    }
    return false;
}

static bool is_read_as(const struct options_spec *spec, const struct option *option,
                       const char *name)
{
    char env[OPTIONS_ENV_SIZE];
    option_env_name(spec, option, option->name, env, sizeof env);
    if (strcmp(env, name) != 0 && option->alias != NULL)
        option_env_name(spec, option, option->alias, env, sizeof env);
    return strcmp(env, name) == 0;
}

/* The flag that would have this variable if all flags had `prefix`, or if that is NULL, the flag
 * that has it. NULL: there is none. */
static const struct option *flag_of(const struct options_spec *spec, const char *prefix,
                                    const char *name)
{
    const struct options_spec other = {.env_prefix = prefix};
    const struct option *option;
    for (size_t i = 0; (option = spec_option(spec, i)) != NULL; i++) {
        const struct option plain = {.name = option->name, .alias = option->alias};
        if (prefix != NULL ? is_read_as(&other, &plain, name) : is_read_as(spec, option, name))
            break;
    }
    return option;
}

static const char *prefix_of(const struct options_spec *spec, const char *variable)
{
    for (size_t i = 0; i <= COUNT_OF(prefixes); i++) {
        const char *prefix = i < COUNT_OF(prefixes) ? prefixes[i] : spec->env_prefix;
        if (prefix != NULL && strncmp(variable, prefix, strlen(prefix)) == 0)
            return prefix;
    }
    return NULL;
}

bool options_env_unknown(const struct options_spec *spec, size_t *cursor,
                         struct unknown_variable *ret_found)
{
    while (environ[*cursor] != NULL) {
        const char *variable = environ[(*cursor)++];
        const char *prefix = prefix_of(spec, variable);
        *ret_found = (struct unknown_variable){0};
        snprintf(ret_found->name, sizeof ret_found->name, "%.*s", (int)strcspn(variable, "="),
                 variable);
        if (prefix == NULL || flag_of(spec, NULL, ret_found->name) != NULL)
            continue;
        const struct option *flag = flag_of(spec, prefix, ret_found->name);
        if (flag == NULL && is_expected(variable))
            continue;
        if (flag != NULL && flag->help != NULL)
            option_env_name(spec, flag, flag->name, ret_found->right, sizeof ret_found->right);
        bool related =
            strcmp(ret_found->name, archive_key) != 0 && strcmp(ret_found->right, archive_key) != 0;
        ret_found->flag = related && ret_found->right[0] != '\0' ? flag : NULL;
        return true;
    }
    return false;
}
