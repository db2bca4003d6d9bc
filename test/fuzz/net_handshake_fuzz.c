/* Fuzz target: what a stranger sends instead of a handshake, to a listener that takes both TLS and
 * plain bytes. The first byte says in pieces of which size. Whatever it is, the stream is lost or
 * waits, its owner hears only what was said plainly, and nothing stays behind.
 *
 * Certificates are reached in two ways. In TLS 1.2 they travel unencrypted, and one of the seeds
 * has a client's. And the input is read as one that an authority has vouched for, whose name would
 * be a user's. */
#include "libc_mem.h"
#include "net/secure.h"

#include "base/containers.h"
#include "base/status.h"

#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

struct subject {
    struct net_stream stream;
    uint8_t buffer[65536];
    bool spoke;
    bool over;
};

static struct mem memory = {.resize = libc_resize};

static uv_buf_t on_room(struct net_stream *stream)
{
    struct subject *subject = container_of(stream, struct subject, stream);
    return uv_buf_init((char *)subject->buffer, sizeof subject->buffer);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    ensure(bytes.size > 0);
    container_of(stream, struct subject, stream)->spoke = true;
}

static void on_lost(struct net_stream *stream, int error)
{
    ensure(error < 0 && net_loop_why(stream->net, error)[0] != '\0');
    net_stream_close(stream);
}

static void on_closed(struct net_stream *stream)
{
    container_of(stream, struct subject, stream)->over = true;
}

static struct net_tls *tls_of(bool asks)
{
    static const char *const host = "127.0.0.1";
    struct net_tls *tls;
    char buffer[256];
    struct text error = text_of(buffer, sizeof buffer);
    char folder[] = "/tmp/synod-fuzz-XXXXXX";
    static char certificate[64]; /* borrowed by what is opened */
    static char key[64];
    ensure(mkdtemp(folder) != NULL);
    (void)snprintf(certificate, sizeof certificate, "%s/cert.pem", folder);
    (void)snprintf(key, sizeof key, "%s/key.pem", folder);
    ensure(net_tls_self_sign(certificate, key, &host, 1, 365, &error) == STATUS_OK);
    const struct net_tls_config config = {.accepts = true,
                                          .asks = asks,
                                          .certificate = certificate,
                                          .key = key,
                                          .trusted = certificate};
    ensure(net_tls_open(&config, &error, &tls) == STATUS_OK);
    (void)unlink(certificate);
    (void)unlink(key);
    (void)rmdir(folder);
    return tls;
}

/* A name is whole, or it is none. */
static void read_name(const uint8_t *data, size_t size)
{
    char buffer[16];
    struct text name = text_of(buffer, sizeof buffer);
    X509 *certificate = d2i_X509(NULL, &data, (long)size);
    if (certificate != NULL && verify_common_name(certificate, &name))
        ensure(name.size > 0 && strlen(buffer) == name.size && !name.truncated);
    X509_free(certificate);
    ERR_clear_error();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct net_events events = {
        .buffer = on_room, .read = on_read, .lost = on_lost, .closed = on_closed};
    static struct net_tls *tls;
    static uv_loop_t loop;
    static struct subject subject;
    struct net_loop net;
    int ends[2];
    if (tls == NULL) {
        tls = tls_of(true);
        ensure(uv_loop_init(&loop) == 0);
    }
    if (size < 2 || size > 60000)
        return 0;
    read_name(data, size);
    size_t used = memory.used;
    size_t piece = data[0] == 0 ? size : data[0];
    data++;
    size--;
    ensure(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
    net_loop_init(&net, &loop, &memory);
    subject.spoke = false;
    subject.over = false;
    const struct net_handoff passage = {.descriptor = ends[0], .local = true};
    ensure(net_stream_adopt(&subject.stream, &net, &passage, &events) == 0);
    net_stream_secure(&subject.stream, tls, true);
    ensure(net_stream_read(&subject.stream, true) == 0);
    for (size_t at = 0; at < size && !subject.over; at += piece) {
        size_t part = size - at < piece ? size - at : piece;
        if (send(ends[1], data + at, part, MSG_NOSIGNAL | MSG_DONTWAIT) != (ssize_t)part)
            break;
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    ensure(!subject.spoke || data[0] != 0x16);
    net_stream_close(&subject.stream);
    while (!subject.over)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    (void)close(ends[1]);
    net_loop_release(&net);
    ensure(memory.used == used);
    return 0;
}
