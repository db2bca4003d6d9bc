/* Finds the address of a data directory's Unix socket (api_socket.h). */
#include "member/api_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define SCHEME "unix://"

bool api_socket_locate(struct api_socket *ret_socket, const char *directory)
{
    struct sockaddr_un address;
    char real[PATH_MAX];
    *ret_socket = (struct api_socket){0};
    struct text url = text_of(ret_socket->url, sizeof ret_socket->url);
    if (realpath(directory, real) == NULL)
        return false;
    int descriptor = open(real, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (descriptor < 0)
        return false;
    bool fits = strlen(real) + sizeof "/" API_SOCKET_NAME <= sizeof address.sun_path;
    if (fits && strpbrk(real, ", ") == NULL) {
        (void)close(descriptor);
        text_print(&url, SCHEME "%s/" API_SOCKET_NAME, real);
        return true;
    }
    ret_socket->indirect = true;
    ret_socket->descriptor = descriptor;
    text_print(&url, SCHEME "/proc/self/fd/%d/" API_SOCKET_NAME, descriptor);
    return true;
}

bool api_socket_prepare(const struct api_socket *own)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    bool fits = bytes_to_string(bytes_text(own->url + strlen(SCHEME)), address.sun_path,
                                sizeof address.sun_path);
    ensure(fits);
    (void)unlink(address.sun_path);
    int probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0)
        return false;
    bool works = bind(probe, (struct sockaddr *)&address, sizeof address) == 0 &&
                 unlink(address.sun_path) == 0;
    int error = errno;
    (void)close(probe);
    errno = error;
    return works;
}

void api_socket_release(struct api_socket *own)
{
    if (own->indirect)
        (void)close(own->descriptor);
    own->indirect = false;
    own->url[0] = '\0';
}
