/* TLS for streams: runs OpenSSL between the socket's bytes and the owner's, through a memory BIO.
 * It limits the time for incoming handshakes in each loop iteration, and gathers writes into full
 * records. secure.h states the invariant. */
#include "net/secure.h"
#include "net/subject.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

/* The size of one read. Together with a partial record that OpenSSL has kept, it fits into a read
 * buffer of 64 KiB. */
#define CIPHER_SIZE ((size_t)48 * 1024)
/* A handshake takes about 1 ms of CPU time, and a request only microseconds. Once handshakes have
 * used this much of a loop iteration, incoming ones wait for the next. So neither a reconnect storm
 * nor an attacker can delay elections and writes. */
#define HANDSHAKE_BUDGET_NS UINT64_C(4000000)
#define HANDSHAKE_BYTE 0x16 /* the first byte of every TLS connection */
/* OpenSSL replies to some TLS messages by itself. This bounds the unsent replies to a peer that
 * sends such messages and does not read. */
#define UNSENT_MAX ((size_t)64 * 1024)
#define RECORD_SIZE ((size_t)SSL3_RT_MAX_PLAIN_LENGTH)
#define RECORD_OVERHEAD ((size_t)32) /* header, nonce and tag of the AEAD cipher suites */

/* --- The memory BIO --------------------------------------------------------------------------- */

static int wire_read(BIO *wire, char *into, int size)
{
    struct secure *secure = BIO_get_data(wire);
    BIO_clear_retry_flags(wire);
    if (secure->input.size == 0) {
        BIO_set_retry_read(wire);
        return -1;
    }
    return (int)bytes_copy(into, bytes_take(&secure->input, (size_t)size)).size;
}

static int wire_write(BIO *wire, const char *from, int size)
{
    struct secure *secure = BIO_get_data(wire);
    BIO_clear_retry_flags(wire);
    buffer_append(&secure->unsent, bytes_of(from, (size_t)size));
    return size;
}

static long wire_control(BIO *wire, int command, long number, void *pointer)
{
    (void)wire;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* Shared by the connections of all threads. */
static BIO_METHOD *wire_method;

static void wire_method_make(void)
{
    wire_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "net");
    if (wire_method == NULL || BIO_meth_set_read(wire_method, wire_read) != 1 ||
        BIO_meth_set_write(wire_method, wire_write) != 1 ||
        BIO_meth_set_ctrl(wire_method, wire_control) != 1)
        panic("out of memory");
}

/* --- Opening and closing ---------------------------------------------------------------------- */

SSL *secure_begin(struct net_tls *tls, const struct net_address *to)
{
    static uv_once_t once = UV_ONCE_INIT;
    uv_once(&once, wire_method_make);
    SSL *ssl = SSL_new(tls_context(tls));
    BIO *wire = BIO_new(wire_method);
    if (ssl == NULL || wire == NULL || (to != NULL && !verify_expect(ssl, to)))
        panic("out of memory");
    BIO_set_init(wire, 1);
    SSL_set_bio(ssl, wire, wire);
    if (to != NULL)
        SSL_set_connect_state(ssl);
    else
        SSL_set_accept_state(ssl);
    return ssl;
}

void secure_attach(struct net_stream *stream, SSL *ssl)
{
    struct secure *secure = mem_zero(stream->net->mem, sizeof *secure);
    secure->ssl = ssl;
    secure->established = SSL_is_init_finished(ssl);
    buffer_init(&secure->unsent, stream->net->mem, SIZE_MAX / 2);
    BIO_set_data(SSL_get_rbio(ssl), secure);
    stream->secure = secure;
}

void net_stream_secure(struct net_stream *stream, struct net_tls *tls, bool plain_too)
{
    secure_attach(stream, secure_begin(tls, NULL));
    stream->secure->plain_too = plain_too;
}

void net_stream_allow_anonymous(struct net_stream *stream)
{
    SSL *ssl = stream->secure->ssl;
    SSL_set_verify(ssl, SSL_get_verify_mode(ssl) & ~SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
}

void secure_release(struct net_stream *stream)
{
    struct secure *secure = stream->secure;
    if (secure == NULL)
        return;
    SSL_free(secure->ssl);
    buffer_release(&secure->unsent);
    mem_free(stream->net->mem, secure, sizeof *secure);
    stream->secure = NULL;
}

bool secure_is_idle(const struct secure *secure)
{
    return secure->established && !secure->sending && secure->unsent.size == 0 &&
           secure->input.size == 0 && SSL_pending(secure->ssl) == 0;
}

SSL *secure_detach(struct secure *secure)
{
    SSL *ssl = secure->ssl;
    secure->ssl = NULL;
    return ssl;
}

/* Classifies a failed OpenSSL call: UV_EAGAIN if it needs more input, UV_EOF, or UV_EPROTO with the
 * cause in net->reason. SSL_get_error requires clearing OpenSSL's error queue before each call,
 * which is a tenth of the cost of TLS. So it is used only where the connection's state does not
 * give the answer: during a handshake, or after a failure. */
static int outcome(struct net_stream *stream)
{
    struct secure *secure = stream->secure;
    if (SSL_is_init_finished(secure->ssl) && SSL_want_read(secure->ssl))
        return UV_EAGAIN;
    switch (SSL_get_error(secure->ssl, 0)) {
    case SSL_ERROR_WANT_READ:
        return UV_EAGAIN;
    case SSL_ERROR_ZERO_RETURN:
        return UV_EOF;
    default:
        break;
    }
    struct text reason = text_of(stream->net->reason, sizeof stream->net->reason);
    stream->net->cause = verify_explain(secure->ssl, &reason);
    secure->established = false; /* unusable now, even for close_notify */
    return UV_EPROTO;
}

/* --- Sending ----------------------------------------------------------------------------------*/

static int send_output(struct net_stream *stream);

static void on_sent(uv_write_t *write, int status)
{
    struct net_stream *stream = write->data;
    stream->secure->sending = false;
    buffer_release(&stream->rest);
    if (stream->closing)
        return;
    int waits = status != 0 ? status : send_output(stream);
    if (waits < 0) {
        stream->events->lost(stream, waits);
    } else if (waits == 0 && stream->writing) {
        stream->writing = false;
        if (stream->events->written != NULL)
            stream->events->written(stream);
    }
}

/* Returns as net_stream_write does. */
static int send_output(struct net_stream *stream)
{
    struct secure *secure = stream->secure;
    if (secure->sending || secure->unsent.size == 0)
        return secure->sending;
    uv_buf_t whole = net_vector(secure->unsent.data, secure->unsent.size);
    int taken = uv_try_write(&stream->handle.stream, &whole, 1);
    if (taken < 0 && taken != UV_EAGAIN)
        return taken;
    if (taken == (int)secure->unsent.size) {
        buffer_release(&secure->unsent);
        return 0;
    }
    struct buffer empty = stream->rest;
    stream->rest = secure->unsent;
    secure->unsent = empty;
    if (taken > 0)
        whole = uv_buf_init(whole.base + taken, (unsigned)(whole.len - (size_t)taken));
    stream->request.write.data = stream;
    int error = uv_write(&stream->request.write, &stream->handle.stream, &whole, 1, on_sent);
    secure->sending = error == 0;
    return error == 0 ? 1 : error;
}

static bool encrypt_bytes(SSL *ssl, struct bytes bytes)
{
    size_t taken;
    return bytes.size == 0 || SSL_write_ex(ssl, bytes.data, bytes.size, &taken) == 1;
}

/* A record costs both sides more than copying its bytes, so vectors are gathered into full records.
 * An empty vector ends the record. Whole records within a vector, and the bytes before such an end,
 * are encrypted without a copy. */
static bool encrypt_vectors(SSL *ssl, const uv_buf_t *vectors, unsigned count)
{
    uint8_t array[RECORD_SIZE];
    struct buffer record = buffer_over(array, sizeof array);
    for (unsigned i = 0; i < count; i++) {
        struct bytes rest = bytes_of(vectors[i].base, vectors[i].len);
        if (record.size > 0) {
            buffer_append(&record, bytes_take(&rest, RECORD_SIZE - record.size));
            if (record.size < RECORD_SIZE && vectors[i].len > 0)
                continue;
            if (!encrypt_bytes(ssl, buffer_bytes(&record)))
                return false;
            buffer_clear(&record);
        }
        size_t kept = i + 1 < count && vectors[i + 1].len > 0 ? rest.size % RECORD_SIZE : 0;
        if (!encrypt_bytes(ssl, bytes_take(&rest, rest.size - kept)))
            return false;
        buffer_append(&record, rest);
    }
    return encrypt_bytes(ssl, buffer_bytes(&record));
}

int secure_write(struct net_stream *stream, const uv_buf_t *vectors, unsigned count)
{
    struct secure *secure = stream->secure;
    ensure(secure->established);
    size_t size = 0;
    for (unsigned i = 0; i < count; i++)
        size += vectors[i].len;
    size_t unsent = secure->unsent.size;
    /* Allocates once, where growing record by record would copy the earlier ones. */
    if (size > RECORD_SIZE)
        (void)buffer_extend(&secure->unsent, size + (size / RECORD_SIZE + 1) * RECORD_OVERHEAD);
    secure->unsent.size = unsent;
    if (!encrypt_vectors(secure->ssl, vectors, count))
        return outcome(stream);
    int waits = send_output(stream);
    stream->writing = waits > 0;
    return waits;
}

void secure_shutdown(struct net_stream *stream)
{
    struct secure *secure = stream->secure;
    if (secure->ssl == NULL || !secure->established || secure->sending)
        return;
    (void)SSL_shutdown(secure->ssl);
    uv_buf_t whole = net_vector(secure->unsent.data, secure->unsent.size);
    (void)uv_try_write(&stream->handle.stream, &whole, 1);
}

/* --- Receiving --------------------------------------------------------------------------------*/

static bool may_handshake(struct net_loop *net)
{
    uint64_t now = uv_now(net->loop);
    if (now != net->iteration_ms) {
        net->iteration_ms = now;
        net->handshake_ns = 0;
    }
    return net->handshake_ns < HANDSHAKE_BUDGET_NS;
}

uv_buf_t secure_buffer(struct net_stream *stream)
{
    struct net_loop *net = stream->net;
    if (!stream->secure->established && SSL_is_server(stream->secure->ssl) && !may_handshake(net))
        return uv_buf_init(NULL, 0);
    if (net->cipher == NULL)
        net->cipher = mem_alloc(net->mem, CIPHER_SIZE);
    return net_vector(net->cipher, CIPHER_SIZE);
}

void net_loop_release(struct net_loop *net)
{
    mem_free(net->mem, net->cipher, CIPHER_SIZE);
    net->cipher = NULL;
}

/* Continues the handshake. Returns true once it is complete. */
static bool handshake(struct net_stream *stream)
{
    struct secure *secure = stream->secure;
    uint64_t began = uv_hrtime();
    ERR_clear_error();
    int error = SSL_do_handshake(secure->ssl) == 1 ? 0 : outcome(stream);
    stream->net->handshake_ns += uv_hrtime() - began;
    int waits = send_output(stream); /* after a failure, this sends the alert */
    if (error == UV_EAGAIN && waits >= 0)
        return false;
    if (error != 0 || waits < 0) {
        stream->events->lost(stream, waits < 0 ? waits : error);
        return false;
    }
    secure->established = true;
    if (!SSL_is_server(secure->ssl))
        stream->events->connected(stream);
    return true;
}

void secure_connect(struct net_stream *stream)
{
    int error = net_stream_read(stream, true);
    if (error != 0)
        stream->events->lost(stream, error);
    else
        (void)handshake(stream);
}

/* Decrypts into the buffer. Returns 0 if it is full, and otherwise the same as `outcome`. */
static int fill(struct net_stream *stream, uv_buf_t buffer, size_t *ret_size)
{
    struct secure *secure = stream->secure;
    *ret_size = 0;
    do {
        size_t more;
        if (SSL_read_ex(secure->ssl, buffer.base + *ret_size, buffer.len - *ret_size, &more) != 1)
            return outcome(stream);
        *ret_size += more;
        if (secure->input.size == 0 && !SSL_has_pending(secure->ssl))
            return UV_EAGAIN;
    } while (*ret_size < buffer.len);
    return 0;
}

/* Continues without TLS, for a client that sent no handshake to a listener that allows that. */
static void take_plain(struct net_stream *stream, struct bytes bytes)
{
    secure_release(stream);
    while (bytes.size > 0 && !stream->closing) {
        uv_buf_t buffer = stream->events->buffer(stream);
        stream->events->read(stream, bytes_copy(buffer.base, bytes_take(&bytes, buffer.len)));
    }
}

void secure_input(struct net_stream *stream, struct bytes bytes)
{
    struct secure *secure = stream->secure;
    if (secure->plain_too && !secure->established && SSL_in_before(secure->ssl) &&
        bytes.data[0] != HANDSHAKE_BYTE) {
        take_plain(stream, bytes);
        return;
    }
    secure->input = bytes;
    if (!secure->established && !handshake(stream))
        return;
    int error = 0;
    if (secure->input.size == 0 && !SSL_has_pending(secure->ssl))
        error = UV_EAGAIN;
    while (error == 0 && !stream->closing) {
        size_t size;
        uv_buf_t buffer = stream->events->buffer(stream);
        error = fill(stream, buffer, &size);
        if (size > 0)
            stream->events->read(stream, bytes_of(buffer.base, size));
    }
    if (stream->closing)
        return;
    int waits = send_output(stream);
    if (waits > 0 && !stream->writing && secure->unsent.size > UNSENT_MAX)
        waits = UV_ENOBUFS;
    if (waits < 0 || (error != 0 && error != UV_EAGAIN))
        stream->events->lost(stream, waits < 0 ? waits : error);
}

/* The peer's certificate, if it was requested and verified; otherwise NULL. */
static X509 *verified(const struct net_stream *stream)
{
    const SSL *ssl = stream->secure != NULL ? stream->secure->ssl : NULL;
    bool good = ssl != NULL && (SSL_get_verify_mode(ssl) & SSL_VERIFY_PEER) != 0 &&
                SSL_get_verify_result(ssl) == X509_V_OK;
    return good ? SSL_get0_peer_certificate(ssl) : NULL;
}

bool net_stream_name(const struct net_stream *stream, struct text *name)
{
    return verified(stream) != NULL && !tls_config_of(stream->secure->ssl)->ignores_name &&
           verify_common_name(verified(stream), name);
}

bool net_stream_is_revoked(const struct net_stream *stream)
{
    return verified(stream) != NULL && verify_is_revoked(stream->secure->ssl);
}

bool net_stream_subject(const struct net_stream *stream, struct text *java, struct text *openssl)
{
    return verified(stream) != NULL &&
           subject_spell(X509_get_subject_name(verified(stream)), java, openssl);
}
