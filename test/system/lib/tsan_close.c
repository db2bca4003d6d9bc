/* Linked into the ThreadSanitizer build of synod, so that it sees libuv close a descriptor.
 *
 * libuv closes with syscall(), and ThreadSanitizer intercepts neither that nor openat(). It would
 * take a file that reuses the number of a closed socket for that socket, and report a race. */
#include <dlfcn.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

long syscall(long sysno, ...)
{
    long a[6]; /* like libc, pass on all six arguments, whether or not the call has them */
    va_list list;
    va_start(list, sysno);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(list, long);
    va_end(list);
    if (sysno == SYS_close)
        return close((int)a[0]);
    long (*next)(long, ...) = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
    return next(sysno, a[0], a[1], a[2], a[3], a[4], a[5]);
}
