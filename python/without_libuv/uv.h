/* Lets libsynod compile where libuv is not installed.
 *
 * net/net.h declares the server's streams next to the addresses and TLS settings that the library
 * uses. These types only make those declarations parse: the library never has a stream, and the
 * linker drops the functions that take one. A call to libuv would fail to link. */
#ifndef SYNOD_WITHOUT_LIBUV_UV_H
#define SYNOD_WITHOUT_LIBUV_UV_H

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>

#define UV_EAI_NODATA (-3007)
#define UV_EAI_NONAME (-3008)

typedef void *uv_loop_t, *uv_handle_t, *uv_stream_t, *uv_tcp_t, *uv_pipe_t;
typedef void *uv_connect_t, *uv_write_t, *uv_connection_cb;
typedef struct {
    char *base;
    size_t len;
} uv_buf_t;

#endif
