/* Executing synod or synod-lab from synod, also under qemu-user. */
#ifndef SYNOD_CLI_EXEC_H
#define SYNOD_CLI_EXEC_H

#define EXEC_SELF "/proc/self/exe"

/* Like execv, for a program of this one's architecture. If the kernel cannot run it, and this
 * process was started through an emulator, the same emulator runs it with the same options.
 * Returns only on failure, with errno set. */
void exec_program(const char *path, char **arguments);

#endif
