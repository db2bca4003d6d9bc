/* Preloaded into synod: appends the name of each environment variable that the program itself looks
 * up to the file $GETENV_LOG. Lookups by shared libraries and child processes are left out. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

static int log_file = -1;

static char *find(const char *name)
{
    size_t length = strlen(name);
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        if (strncmp(*entry, name, length) == 0 && (*entry)[length] == '=')
            return *entry + length + 1;
    }
    return NULL;
}

__attribute__((constructor)) static void open_log(void)
{
    const char *path = find("GETENV_LOG");
    if (path != NULL)
        log_file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    unsetenv("LD_PRELOAD");
}

static char *look_up(const char *name, const void *return_address)
{
    Dl_info caller;
    Dl_info program;
    if (dladdr(return_address, &caller) != 0 &&
        dladdr((const void *)getauxval(AT_ENTRY), &program) != 0 &&
        caller.dli_fbase == program.dli_fbase)
        dprintf(log_file, "%s\n", name);
    return find(name);
}

char *getenv(const char *name)
{
    return look_up(name, __builtin_return_address(0));
}

char *secure_getenv(const char *name)
{
    return look_up(name, __builtin_return_address(0));
}
