/*
 * gRPC socket: connects, reads and writes, plain or in TLS.
 *
 * OpenSSL uses memory BIOs, because it would raise SIGPIPE if it wrote to the socket itself. Frames
 * collect in `out`. With TLS they stay there until the handshake is over, and are then encrypted
 * and sent.
 */
#include "client/grpc/internal.h"

#include "net/verify.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define KEEPALIVE_S 10
#define CIPHER_MAX (1 << 20) /* unsent TLS output that a server can provoke and not read */
#define HUNG_UP "the server closed the connection"

static void fail_by_errno(struct grpc_connection *connection)
{
    char buffer[128];
    struct text why = text_of(buffer, sizeof buffer);
    bool absent = errno == ECONNREFUSED || errno == ENOENT;
    net_errno_text(errno, &why);
    connection_fail_with(connection, absent ? NET_CAUSE_NO_LISTENER : NET_CAUSE_OTHER, buffer);
}

/* SSL_get_error needs an empty error queue. Looking is much cheaper than clearing. */
static void clear_tls_errors(void)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
}

/* Handles an unsuccessful OpenSSL call: fails the connection, unless it only needs more input. */
static void handle_tls_error(struct grpc_connection *connection, int result)
{
    char buffer[256];
    struct text why = text_of(buffer, sizeof buffer);
    int error = SSL_get_error(connection->ssl, result);
    if (error == SSL_ERROR_WANT_READ)
        return;
    enum net_cause cause = verify_explain(connection->ssl, &why);
    char *alert; /* sent so that the server can log the reason too */
    long size = BIO_get_mem_data(SSL_get_wbio(connection->ssl), &alert);
    if (size > 0 && connection->out_done == 0)
        (void)send(connection->socket, alert, (size_t)size, MSG_NOSIGNAL);
    connection_fail_with(connection, cause, error == SSL_ERROR_ZERO_RETURN ? HUNG_UP : buffer);
}

static void await(struct grpc_connection *connection, int operation, bool blocked)
{
    struct epoll_event event = {.events = EPOLLIN | (blocked ? EPOLLOUT : 0),
                                .data.ptr = connection};
    connection->blocked = blocked;
    if (epoll_ctl(connection->client->epoll, operation, connection->socket, &event) != 0)
        fail_by_errno(connection);
}

void connection_socket_claim(struct grpc_connection *connection)
{
    await(connection, EPOLL_CTL_MOD, connection->blocked);
}

static void begin_tls(struct grpc_connection *connection, const struct net_address *to)
{
    struct net_tls *tls = grpc_client_tls(connection->client);
    SSL *ssl = connection->ssl = tls != NULL ? SSL_new(tls_context(tls)) : NULL;
    if (ssl == NULL) {
        grpc_connection_fail(connection,
                             tls != NULL ? GRPC_NO_MEMORY : connection->client->tls_problem);
        return;
    }
    SSL_set0_rbio(ssl, BIO_new(BIO_s_mem()));
    SSL_set0_wbio(ssl, BIO_new(BIO_s_mem()));
    SSL_set_connect_state(ssl);
    if (SSL_get_rbio(ssl) == NULL || SSL_get_wbio(ssl) == NULL || !verify_expect(ssl, to))
        grpc_connection_fail(connection, GRPC_NO_MEMORY);
}

static void connect_to(struct grpc_connection *connection, const struct sockaddr *to)
{
    const struct net_address *url = &connection->endpoints[connection->endpoint].url;
    if (url->tls)
        begin_tls(connection, url);
    grpc_client_clock(connection->client); /* loading certificates takes time */
    if (connection->state != GRPC_CONNECTING)
        return;
    connection_dialled(connection);
    socklen_t size = url->local ? sizeof(struct sockaddr_un) : sizeof(union grpc_address);
    int fd = socket(to->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    connection->socket = fd;
    if (fd < 0 || (connect(fd, to, size) != 0 && errno != EINPROGRESS)) {
        fail_by_errno(connection);
        return;
    }
    if (!url->local) {
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
        (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){KEEPALIVE_S}, sizeof(int));
    }
    await(connection, EPOLL_CTL_ADD, true);
}

/* Name servers rotate their answers, so addresses are remembered by value. A new round does not
 * begin with the address that has just failed. NULL: all have been tried. */
static const union grpc_address *choose_address(struct grpc_connection *connection,
                                                const struct grpc_addresses *found)
{
    const union grpc_address *chosen = NULL;
    for (uint32_t i = 0; i < found->count; i++) {
        if (grpc_addresses_contain(&connection->tried, &found->of[i]))
            continue;
        connection->untried = chosen != NULL && connection->tried.count + 1 < GRPC_ADDRESSES_MAX;
        if (chosen == NULL || grpc_address_equal(chosen, &connection->address))
            chosen = &found->of[i];
    }
    return chosen;
}

static void connect_to_name(struct grpc_connection *connection, const struct grpc_addresses *found)
{
    if (found->count == 0) {
        grpc_connection_fail(connection, "cannot resolve the host name");
        return;
    }
    if (connection->tried.count == 0)
        connection->further[0] += found->count - 1;
    const union grpc_address *chosen = choose_address(connection, found);
    connection->address = chosen != NULL ? *chosen : found->of[0];
    connection->tried.of[connection->tried.count++] = connection->address;
    connect_to(connection, &connection->address.any);
}

/* Connects to the endpoint's only address, or to the one that was chosen for its name. */
static void connect_to_known(struct grpc_connection *connection)
{
    const struct grpc_endpoint *endpoint = &connection->endpoints[connection->endpoint];
    struct sockaddr_storage numeric;
    if (grpc_endpoint_is_pinned(endpoint))
        connect_to(connection, &endpoint->address.any);
    else if (net_address_numeric(&endpoint->url, &numeric))
        connect_to(connection, (const struct sockaddr *)&numeric);
    else
        connect_to(connection, &connection->address.any);
}

void connection_socket_open(struct grpc_connection *connection)
{
    const struct grpc_endpoint *endpoint = &connection->endpoints[connection->endpoint];
    if (!grpc_endpoint_is_name(endpoint)) {
        connect_to_known(connection);
        return;
    }
    grpc_client_clock(connection->client);
    connection_dialled(connection);
    connection->socket = grpc_lookup_resume(connection->client, &endpoint->url);
    connection->looking_up = connection->socket >= 0;
    if (connection->looking_up)
        await(connection, EPOLL_CTL_ADD, false);
    else
        fail_by_errno(connection);
}

void connection_lookup_expired(struct grpc_connection *connection)
{
    (void)epoll_ctl(connection->client->epoll, EPOLL_CTL_DEL, connection->socket, NULL);
    grpc_lookup_park(connection->client, &connection->endpoints[connection->endpoint].url,
                     connection->socket);
    connection->socket = -1;
    grpc_connection_fail(connection, "cannot resolve the host name: the lookup timed out");
}

void connection_socket_close(struct grpc_connection *connection)
{
    if (connection->socket >= 0) {
        /* Closing is not enough while the child of a fork has it too. */
        (void)epoll_ctl(connection->client->epoll, EPOLL_CTL_DEL, connection->socket, NULL);
        close(connection->socket);
    }
    SSL_free(connection->ssl);
    connection->ssl = NULL;
    connection->socket = -1;
    connection->accepted = connection->looking_up = connection->testing_tls = false;
}

void connection_keep_late_dial(struct grpc_connection *connection)
{
    if (connection->socket < 0 || grpc_connection_choices(connection) == 1)
        return;
    if (connection->late_count == GRPC_LATE_DIALS_MAX)
        connection_drop_late_dials(connection);
    (void)epoll_ctl(connection->client->epoll, EPOLL_CTL_DEL, connection->socket, NULL);
    connection->late[connection->late_count++] =
        (struct grpc_late_dial){connection->socket, connection->accepted, connection->step_ms};
    connection->socket = -1;
}

uint64_t connection_late_step_ms(const struct grpc_connection *connection)
{
    for (uint32_t i = connection->late_count; i-- > 0;) {
        const struct grpc_late_dial *late = &connection->late[i];
        union grpc_address peer;
        socklen_t size = sizeof peer;
        if (late->accepted ? recv(late->socket, &(char){0}, 1, MSG_PEEK) > 0
                           : getpeername(late->socket, &peer.any, &size) == 0)
            return connection->client->now_ms - late->step_ms;
    }
    return 0;
}

void connection_drop_late_dials(struct grpc_connection *connection)
{
    while (connection->late_count > 0)
        close(connection->late[--connection->late_count].socket);
}

/* Sends these bytes from `out_done` on; true: all have gone. A socket that has failed is left to
 * the next read, since the server may have said why. */
static bool send_rest(struct grpc_connection *connection, const uint8_t *data, size_t size)
{
    if (size == 0)
        return true;
    ssize_t sent = send(connection->socket, data + connection->out_done,
                        size - connection->out_done, MSG_NOSIGNAL);
    connection->out_done += sent > 0 ? (size_t)sent : 0;
    if (connection->out_done == size) {
        connection->out_done = 0;
        return true;
    }
    if (sent < 0 && errno != EAGAIN && errno != EINTR)
        (void)shutdown(connection->socket, SHUT_RDWR);
    await(connection, EPOLL_CTL_MOD, true);
    return false;
}

/* True: `out` is empty, and the socket takes more. */
static bool send_out(struct grpc_connection *connection)
{
    SSL *ssl = connection->ssl;
    if (ssl == NULL) {
        if (!send_rest(connection, connection->out, connection->out_size))
            return false;
        connection->out_size = 0;
        return true;
    }
    if (connection->out_size > 0) { /* the first write begins the handshake */
        clear_tls_errors();
        int result = SSL_write(ssl, connection->out, (int)connection->out_size);
        if (result > 0)
            connection->out_size = 0;
        else
            handle_tls_error(connection, result);
        if (connection->ssl == NULL)
            return false;
    }
    char *cipher;
    long size = BIO_get_mem_data(SSL_get_wbio(ssl), &cipher);
    if (!send_rest(connection, (const uint8_t *)cipher, (size_t)size))
        return false;
    for (int gone = 1; size > 0 && gone > 0; size -= gone) /* BIO_reset would zero the buffer */
        gone = BIO_read(SSL_get_wbio(ssl), connection->client->read_buffer,
                        sizeof connection->client->read_buffer);
    return connection->out_size == 0;
}

void connection_flush(struct grpc_connection *connection)
{
    if (connection->failing)
        grpc_connection_fail(connection, connection->error);
    bool more = connection->accepted && !connection->blocked;
    while (more)
        more =
            send_out(connection) && connection->state == GRPC_READY && connection_fill(connection);
}

static void decipher(struct grpc_connection *connection, int size)
{
    uint8_t *buffer = connection->client->read_buffer;
    SSL *ssl = connection->ssl;
    clear_tls_errors();
    if (BIO_pending(SSL_get_wbio(ssl)) > CIPHER_MAX ||
        BIO_write(SSL_get_rbio(ssl), buffer, size) != size) {
        grpc_connection_fail(connection, GRPC_NO_MEMORY);
        return;
    }
    while ((size = SSL_read(ssl, buffer, sizeof connection->client->read_buffer)) > 0) {
        if (!connection_feed(connection, bytes_of(buffer, (size_t)size)))
            return;
        if (!SSL_has_pending(ssl) && BIO_pending(SSL_get_rbio(ssl)) == 0)
            return; /* another read would only ask for more input */
    }
    handle_tls_error(connection, size);
}

/* A TLS port closes a plaintext connection without a reply, and so does a member that is killed or
 * full. To tell them apart, a second connection sends an empty ClientHello, which a TLS server
 * answers with an alert. */
static void test_for_tls(struct grpc_connection *connection)
{
    static const uint8_t hello[] = {
        SSL3_RT_HANDSHAKE, SSL3_VERSION_MAJOR, 1, 0, 4, SSL3_MT_CLIENT_HELLO, 0, 0, 0};
    connection_socket_close(connection);
    memcpy(connection->out, hello, sizeof hello);
    connection->out_size = sizeof hello;
    connection->out_done = 0;
    connection->testing_tls = true;
    connect_to_known(connection);
}

static void fail_with_tls_advice(struct grpc_connection *connection)
{
    char buffer[160];
    struct text why = text_of(buffer, sizeof buffer);
    text_print(
        &why,
        "the server expects TLS; use %s:// with --cacert (and --cert and --key for mutual TLS)",
        connection->endpoints[connection->endpoint].url.local ? "unixs" : "https");
    grpc_connection_fail(connection, buffer);
}

void connection_socket_events(struct grpc_connection *connection, uint32_t events)
{
    uint8_t *buffer = connection->client->read_buffer;
    if (connection->looking_up) {
        struct grpc_addresses found;
        if (grpc_lookup_read(connection->socket, &found)) {
            connection_socket_close(connection);
            connect_to_name(connection, &found);
        }
        return;
    }
    if (connection->socket >= 0 && (events & EPOLLOUT) != 0)
        await(connection, EPOLL_CTL_MOD, false);
    if (connection->socket < 0) /* it has failed since epoll_wait */
        return;
    if (!connection->accepted || (events & EPOLLIN) != 0)
        connection_advanced(connection);
    connection->accepted = true;
    connection_touch(connection);
    if (events == EPOLLOUT)
        return;
    ssize_t size = recv(connection->socket, buffer, sizeof connection->client->read_buffer, 0);
    bool closed = size == 0 || (size < 0 && errno == ECONNRESET);
    bool alert = size >= 2 && buffer[0] == SSL3_RT_ALERT && buffer[1] == SSL3_VERSION_MAJOR;
    bool untested = connection->ssl == NULL && !connection->has_settings;
    if (untested && alert)
        fail_with_tls_advice(connection);
    else if (connection->testing_tls && (closed || size > 0))
        grpc_connection_fail(connection, HUNG_UP " without a reply");
    else if (untested && closed)
        test_for_tls(connection);
    else if (size > 0 && connection->ssl != NULL)
        decipher(connection, (int)size);
    else if (size > 0)
        (void)connection_feed(connection, bytes_of(buffer, (size_t)size));
    else if (size == 0)
        grpc_connection_fail(connection, HUNG_UP);
    else if (errno != EAGAIN && errno != EINTR)
        fail_by_errno(connection);
}
