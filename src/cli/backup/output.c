/* The destination of a snapshot. A file is written under a temporary name and then renamed, so a
 * failure never damages an earlier backup. Standard output, a FIFO or a character device is written
 * directly. */
#include "cli/backup/backup.h"

#include <libgen.h>
#include <sys/file.h>

const char output_busy[] = "another command is saving this file";
static const char not_a_file[] = "not a regular file";

static bool is_open_as(const struct stat *file, int fd)
{
    struct stat opened;
    return fstat(fd, &opened) == 0 && opened.st_dev == file->st_dev &&
           opened.st_ino == file->st_ino;
}

/* Closes `fd`. If standard error was closed, `fd` has its number, and would get the messages. */
static const char *attach(struct save_output *output, int fd, const char *problem)
{
    int copy = problem == NULL ? fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1) : -1;
    if (copy >= 0)
        output->file = allocated(fdopen(copy, "w"));
    else if (problem == NULL)
        problem = strerror(errno);
    close(fd);
    return problem;
}

/* Two commands that shared the temporary file would publish each other's incomplete data. A file
 * system without locks is no reason to fail. */
static const char *claim(int fd, const char *partial)
{
    struct stat file;
    if ((flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) || lstat(partial, &file) != 0 ||
        !is_open_as(&file, fd))
        return output_busy;
    return ftruncate(fd, 0) == 0 ? NULL : strerror(errno);
}

const char *output_open_file(struct save_output *output, const char *path)
{
    *output = (struct save_output){.name = path};
    if ((size_t)snprintf(output->partial, PATH_MAX, "%s.part", path) >= PATH_MAX)
        return strerror(ENAMETOOLONG);
    snprintf(output->path, PATH_MAX, "%s", path);
    int fd = open(output->partial, O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    return fd >= 0 ? attach(output, fd, claim(fd, output->partial)) : strerror(errno);
}

static const char *open_stream(struct save_output *output, int fd)
{
    struct stat file;
    if (fd < 0)
        return strerror(errno);
    if (isatty(fd))
        return attach(output, fd,
                      "refusing to write a snapshot to a terminal; redirect the output, and run "
                      "kubectl exec or docker exec without -t");
    bool mixed =
        fstat(fd, &file) == 0 && !S_ISCHR(file.st_mode) && is_open_as(&file, STDERR_FILENO);
    return attach(output, fd,
                  mixed ? "messages would damage the snapshot; send standard error elsewhere"
                        : NULL);
}

static const char *open_stdout(struct save_output *output)
{
    *output = (struct save_output){.name = "standard output", .is_stdout = true};
    return open_stream(output, fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
}

const char *output_open(struct save_output *output, const char *argument)
{
    struct stat entry;
    struct stat file;
    char target[PATH_MAX];
    if (strcmp(argument, "-") == 0)
        return open_stdout(output);
    if (lstat(argument, &entry) != 0 || S_ISREG(entry.st_mode))
        return output_open_file(output, argument);
    *output = (struct save_output){.name = argument};
    if (stat(argument, &file) != 0)
        return errno == ENOENT ? "the target of this symbolic link is missing" : strerror(errno);
    if (!S_ISCHR(entry.st_mode) && is_open_as(&file, STDOUT_FILENO)) /* such as /dev/stdout */
        return open_stdout(output);
    if (S_ISFIFO(file.st_mode) || S_ISCHR(file.st_mode) || is_open_as(&file, STDERR_FILENO))
        return open_stream(output, open(argument, O_WRONLY | O_NOCTTY | O_CLOEXEC));
    if (!S_ISREG(file.st_mode))
        return S_ISDIR(file.st_mode) ? "is a directory; name a file, or use synod backup"
                                     : not_a_file;
    const char *problem =
        realpath(argument, target) != NULL ? output_open_file(output, target) : strerror(errno);
    output->name = argument;
    return problem;
}

/* Pipes and most devices cannot be synced. */
const char *output_sync(struct save_output *output)
{
    bool synced = fflush(output->file) == 0 && (fsync(fileno(output->file)) == 0 ||
                                                (errno == EINVAL && output->path[0] == '\0'));
    return synced ? NULL : strerror(errno);
}

const char *output_publish(struct save_output *output)
{
    const char *path = output->path;
    struct stat entry;
    if (output->partial[0] == '\0')
        return NULL;
    if (lstat(path, &entry) == 0 && !S_ISREG(entry.st_mode) && !S_ISLNK(entry.st_mode))
        return not_a_file;
    if (rename(output->partial, path) != 0)
        return strerror(errno);
    output->partial[0] = '\0';
    return sync_parent(path) ? NULL : strerror(errno);
}

void output_close(struct save_output *output)
{
    if (output->partial[0] != '\0')
        unlink(output->partial);
    fclose(output->file);
}
