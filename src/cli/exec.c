/*
 * Executes a program, through the emulator if this process runs under qemu-user.
 *
 * qemu-user makes /proc/self describe the emulated program, but /proc/thread-self still describes
 * the emulator. Its command line is its own options, followed by this program's arguments.
 */
#include "cli/exec.h"

#include "cli/cli.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#define EMULATOR "/proc/thread-self/exe"
#define WORDS_MAX 1024u

static size_t count_words(char **words)
{
    size_t count = 0;
    while (words[count] != NULL)
        count++;
    return count;
}

/* Reads up to WORDS_MAX + 1 words of the real command line; free each. */
static size_t read_command_line(char **ret_words)
{
    FILE *file = fopen("/proc/thread-self/cmdline", "re");
    if (file == NULL)
        return 0;
    size_t count = 0;
    for (; count <= WORDS_MAX; count++) {
        size_t capacity = 0;
        ret_words[count] = NULL;
        if (getdelim(&ret_words[count], &capacity, '\0', file) < 0) {
            free(ret_words[count]);
            break;
        }
    }
    fclose(file);
    return count;
}

static void exec_emulated(const char *path, char **arguments)
{
    char *words[WORDS_MAX + 1];
    char *command[WORDS_MAX + 1] = {NULL};
    size_t count = read_command_line(words);
    size_t own = count_words(cli_arguments);
    size_t passed = count_words(arguments);
    if (count > own && count <= WORDS_MAX && count - own + passed <= WORDS_MAX) {
        memcpy(command, words, (count - own) * sizeof *words);
        memcpy(command + count - own, arguments, passed * sizeof *arguments);
        command[count - own] = (char *)(uintptr_t)path;
        execv(EMULATOR, command);
    }
    for (size_t i = 0; i < count; i++)
        free(words[i]);
}

void exec_program(const char *path, char **arguments)
{
    char self[PATH_MAX] = "";
    execv(path, arguments);
    if (errno != ENOEXEC)
        return;
    if (strcmp(path, EXEC_SELF) != 0)
        exec_emulated(path, arguments);
    else if (readlink(path, self, sizeof self - 1) > 0)
        exec_emulated(self, arguments);
    errno = ENOEXEC;
}
