/* The files of a cluster's directory, and the strings that go into them. */
#include "deploy/init.h"
#include "world/file_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

const char *init_quote(struct init *init, const char *value)
{
    size_t size = strlen(value);
    if (size > 0 && strspn(value, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                  "0123456789_-.,:/=@+") == size)
        return value;
    struct text quoted = text_of(arena_alloc(&init->arena, 2 * size + 3), 2 * size + 3);
    text_add(&quoted, "\"");
    for (const char *at = value; *at != '\0'; at++)
        text_print(&quoted, "%s%c", strchr("\"\\$`", *at) != NULL ? "\\" : "", *at);
    text_add(&quoted, "\"");
    return quoted.data;
}

const char *init_path(struct init *init, const char *name)
{
    return init_format(init, "%s/%s", init->directory, name);
}

bool init_exists(struct init *init, const char *name)
{
    struct stat status;
    return lstat(init_path(init, name), &status) == 0 || (errno != ENOENT && errno != ENOTDIR);
}

bool init_read(struct init *init, const char *name, const char **ret_text)
{
    const char *path = init_path(init, name);
    *ret_text = NULL;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return errno == ENOENT ||
               text_fail(&init->error, "cannot read %s: %s", path, strerror(errno));
    char *data = allocated(malloc(GENERATED_SIZE_MAX));
    size_t size = fread(data, 1, GENERATED_SIZE_MAX, file);
    if (ferror(file))
        text_print(&init->error, "cannot read %s: %s", path, strerror(errno));
    else if (size == GENERATED_SIZE_MAX || memchr(data, 0, size) != NULL)
        text_print(&init->error, "%s must be UTF-8 text of less than 4 MiB", path);
    else
        *ret_text = arena_string(&init->arena, bytes_of(data, size));
    free(data);
    fclose(file);
    return *ret_text != NULL;
}

/* The temporary name keeps the ending, so that .gitignore covers it. */
static bool replace(struct init *init, const char *path, const char *text, mode_t mode)
{
    const char *base = strrchr(path, '/') + 1;
    const char *temporary = init_format(init, "%.*s.tmp.%s", (int)(base - path), path, base);
    return file_replace(AT_FDCWD, temporary, path, bytes_text(text), mode) ||
           text_fail(&init->error, "cannot write %s: %s", path, strerror(errno));
}

bool init_write(struct init *init, const char *name, const char *text, mode_t mode)
{
    const char *old;
    if (!init_read(init, name, &old))
        return false;
    if (old != NULL && strcmp(old, text) == 0)
        return true;
    if (init->watched != NULL) {
        const char *mark = init_format(init, "%s/" UNREPORTED, init->watched);
        if (!init_exists(init, mark) && !replace(init, init_path(init, mark), "", 0600))
            return false;
    }
    init->written++;
    return replace(init, init_path(init, name), text, mode);
}

bool init_folder(struct init *init, const char *name)
{
    const char *path = init_path(init, name);
    const char *ignore = init_format(init, "%s/.gitignore", name);
    if (mkdir(path, 0700) == 0 ? !sync_parent(path) : errno != EEXIST)
        return text_fail(&init->error, "cannot create %s: %s", path, strerror(errno));
    return init_exists(init, ignore) || init_write(init, ignore, "*\n", 0600);
}
