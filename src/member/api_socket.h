/* The Unix socket in the data directory, on which a member that serves ZooKeeper's clients serves
 * its whole API. It takes its permissions from the umask, like the member's files. */
#ifndef SYNOD_MEMBER_API_SOCKET_H
#define SYNOD_MEMBER_API_SOCKET_H

#include "base/base.h"

#define API_SOCKET_NAME "synod.sock"
#define API_SOCKET_RELATIVE_URL "unix://" API_SOCKET_NAME

struct api_socket {
    char url[128]; /* valid until api_socket_release */
    /* The path does not fit in a socket address or in --endpoints. So `url` leads through
     * `descriptor`, and works only in this process. */
    bool indirect;
    int descriptor;
};

/* The socket need not exist. False, with errno: the directory does not. */
bool api_socket_locate(struct api_socket *ret_socket, const char *directory) MUST_CHECK;
/* For the holder of the directory's lock: removes what an earlier process has left, and tests that
 * the socket can be created. False, with errno: it cannot. */
bool api_socket_prepare(const struct api_socket *own) MUST_CHECK;
/* Also accepts a zeroed one. */
void api_socket_release(struct api_socket *own);

#endif
