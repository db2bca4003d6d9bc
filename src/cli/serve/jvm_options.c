#include "cli/serve/jvm_options.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define PREFIX "zookeeper."
#define OPTIONS_FILE "-XX:VMOptionsFile="
#define DEPTH_MAX 3 /* Java follows a variable to an @FILE, and that to an OPTIONS_FILE */

static bool begins_with_any(const char *name, const char *const *prefixes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_begin(bytes_text(name), bytes_text(prefixes[i])))
            return true;
    }
    return false;
}

static const char *key_of_property(const char *name)
{
    static const char *const of_scripts[] = {"log.", "root.logger", "jmx.", "datadir.autocreate"};
    static const char *const file_only[] = {
        "data",         "clientPort",      "secureClientPort", "tickTime",        "maxClientCnxns",
        "minSession",   "maxSession",      "server.",          "dynamicConfig",   "sslQuorum",
        "quorumListen", "reconfigEnabled", "standalone",       "metricsProvider."};
    if (strncmp(name, "java.security.", 14) == 0 || strcmp(name, "jute.maxbuffer") == 0 ||
        strcmp(name, "readonlymode.enabled") == 0)
        return name;
    if (!bytes_begin(bytes_text(name), bytes_text(PREFIX)))
        return NULL;
    const char *key = name + strlen(PREFIX);
    if (begins_with_any(key, of_scripts, COUNT_OF(of_scripts)))
        return NULL;
    return begins_with_any(key, file_only, COUNT_OF(file_only)) ? name : key;
}

/* A variable or a file, as far as it has not been read. */
struct source {
    char *rest;
    enum jvm_syntax syntax;
};

/* The file of further options that this option names, or NULL. */
static const char *file_of(const char *option, enum jvm_syntax *ret_syntax)
{
    *ret_syntax = JVM_ARGUMENT_FILE;
    if (option[0] == '@' && option[1] != '@' && option[1] != '\0')
        return option + 1;
    *ret_syntax = JVM_QUOTED;
    if (bytes_begin(bytes_text(option), bytes_text(OPTIONS_FILE)))
        return option + strlen(OPTIONS_FILE);
    return NULL;
}

static const char *read_variable(struct properties *settings, struct source variable)
{
    struct source sources[DEPTH_MAX] = {variable};
    for (size_t depth = 1; depth > 0;) {
        char *option = properties_next_option(&sources[depth - 1].rest, sources[depth - 1].syntax);
        if (option == NULL) {
            depth--;
            continue;
        }
        enum jvm_syntax syntax;
        struct bytes file;
        const char *path = file_of(option, &syntax);
        if (path == NULL) {
            properties_add_option(settings, option, key_of_property);
            continue;
        }
        if (!properties_read_file(settings, path, &file))
            return path;
        if (depth == DEPTH_MAX || file.size > PROPERTIES_FILE_MAX) {
            errno = depth == DEPTH_MAX ? ELOOP : EFBIG;
            return path;
        }
        sources[depth++] = (struct source){arena_string(&settings->arena, file), syntax};
    }
    return NULL;
}

/* The variables of Java, and of ZooKeeper's and Kafka's scripts. A later one wins, as there. */
const char *jvm_options_read(struct properties *settings)
{
    static const struct {
        const char *name;
        enum jvm_syntax syntax;
    } variables[] = {{"JAVA_TOOL_OPTIONS", JVM_QUOTED}, {"JDK_JAVA_OPTIONS", JVM_QUOTED},
                     {"JAVA_OPTS", JVM_UNQUOTED},       {"SERVER_JVMFLAGS", JVM_UNQUOTED},
                     {"JVMFLAGS", JVM_UNQUOTED},        {"KAFKA_OPTS", JVM_UNQUOTED},
                     {"_JAVA_OPTIONS", JVM_QUOTED}};
    const char *unreadable = NULL;
    for (size_t i = 0; i < COUNT_OF(variables) && unreadable == NULL; i++) {
        const char *line = getenv(variables[i].name);
        if (line != NULL)
            unreadable = read_variable(
                settings, (struct source){arena_string(&settings->arena, bytes_text(line)),
                                          variables[i].syntax});
    }
    return unreadable;
}
