/* synod learn, sim, explore, check: handed to synod-lab, as git does with its commands. It stands
 * beside this program, or somewhere in PATH. */
#include "cli/commands.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#define LAB "synod-lab"

int cmd_lab(int argc, char **argv)
{
    char path[PATH_MAX];
    char *arguments[256] = {(char[]){LAB}};
    ssize_t size = readlink("/proc/self/exe", path, sizeof path - sizeof LAB);
    if (argc > 254) {
        fprintf(stderr, "synod %s: too many arguments\n", argv[0]);
        return 2;
    }
    for (int i = 0; i < argc; i++)
        arguments[i + 1] = argv[i];
    if (size > 0) {
        path[size] = '\0';
        memcpy(strrchr(path, '/') + 1, LAB, sizeof LAB);
        execv(path, arguments);
    }
    if (size <= 0 || errno == ENOENT)
        execvp(LAB, arguments);
    fprintf(stderr,
            "synod %s: it is a command of " LAB ", which is neither beside synod nor in PATH (%s); "
            "install the package, or build it in the directory of synod: ninja " LAB "\n",
            argv[0], strerror(errno));
    return 1;
}
