/* Finds and reads the configuration files. */
#include "agent/config/translate.h"
#include "world/real.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#define MIB ((size_t)1024 * 1024)
#define FILE_MAX MIB
#define TOTAL_MAX (16 * MIB)

struct agent_files agent_files_new(struct log *log)
{
    return (struct agent_files){.log = log,
                                .definitions = allocated(json_array()),
                                .settings = allocated(json_object()),
                                .node_meta = allocated(json_object())};
}

void agent_files_release(struct agent_files *files)
{
    json_decref(files->definitions);
    json_decref(files->settings);
    json_decref(files->node_meta);
}

const char *agent_files_setting(const struct agent_files *files, const char *name)
{
    const json_t *value = json_object_get(files->settings, name);
    return json_string_length(value) > 0 ? json_string_value(value) : NULL;
}

bool agent_files_flag(const struct agent_files *files, const char *name)
{
    const char *value = agent_files_setting(files, name);
    return value != NULL && strcmp(value, "true") == 0;
}

bool agent_files_parse(struct agent_files *files, const char *path, struct bytes contents,
                       struct text *error)
{
    struct arena arena;
    const struct translation t = {{path, &arena, error}, files};
    files->bytes_read += contents.size;
    if (contents.size > FILE_MAX)
        return text_fail(hcl_next_problem(error),
                         "%s is larger than 1 MiB; split it into several files", path);
    if (files->bytes_read > TOTAL_MAX)
        return text_fail(hcl_next_problem(error),
                         "%s: the configuration files exceed 16 MiB in total", path);
    if (contents.size == 0) {
        char line[LOG_LINE_MAX];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "source", path);
        log_write(files->log, LOG_WARN, "cli/agent", "a configuration file is empty", line);
    }
    arena_init(&arena, mem_system());
    const struct hcl_node *root = hcl_parse(&t.file, contents);
    bool valid = root != NULL && translate_settings(&t, root);
    valid &= root != NULL && translate_definitions(&t, root);
    arena_release(&arena);
    return valid;
}

static bool cannot_read(const char *path, struct text *error)
{
    return text_fail(hcl_next_problem(error), "cannot read %s: %s", path, strerror(errno));
}

static bool read_file(struct agent_files *files, const char *path, struct text *error)
{
    struct stat info;
    if (stat(path, &info) == 0 && !S_ISREG(info.st_mode)) /* a pipe would block a reload */
        return text_fail(hcl_next_problem(error), "%s is not a regular file", path);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return cannot_read(path, error);
    uint8_t *data = allocated(malloc(FILE_MAX + 1));
    size_t size = fread(data, 1, FILE_MAX + 1, file);
    bool valid = ferror(file) ? cannot_read(path, error)
                              : agent_files_parse(files, path, bytes_of(data, size), error);
    fclose(file);
    free(data);
    return valid;
}

static bool is_directory(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 && S_ISDIR(info.st_mode);
}

static int is_configuration(const struct dirent *entry)
{
    const char *dot = strrchr(entry->d_name, '.');
    return dot != NULL && (strcmp(dot, ".json") == 0 || strcmp(dot, ".hcl") == 0);
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static bool read_directory(struct agent_files *files, const char *directory, struct text *error)
{
    struct dirent **entries = NULL;
    const char *separator = directory[strlen(directory) - 1] == '/' ? "" : "/";
    int count = scandir(directory, &entries, is_configuration, by_name);
    bool valid = count >= 0 || cannot_read(directory, error);
    for (int i = 0; i < count; i++) {
        char path[PATH_MAX + NAME_MAX + 2];
        snprintf(path, sizeof path, "%s%s%s", directory, separator, entries[i]->d_name);
        if (files->bytes_read <= TOTAL_MAX && !is_directory(path))
            valid &= read_file(files, path, error);
        free(entries[i]);
    }
    free((void *)entries);
    return valid;
}

/* As in Consul, either flag takes a file or a directory. */
static bool read_flag(struct agent_files *files, const struct options *options, const char *flag,
                      struct text *error)
{
    size_t count;
    const char *const *paths = options_list(options, flag, &count);
    bool valid = true;
    for (size_t i = 0; i < count; i++)
        valid &= is_directory(paths[i]) ? read_directory(files, paths[i], error)
                                        : read_file(files, paths[i], error);
    return valid;
}

bool agent_files_read(struct agent_files *files, const struct options *options, struct text *error)
{
    bool valid = read_flag(files, options, "config-dir", error);
    return read_flag(files, options, "config-file", error) && valid;
}
