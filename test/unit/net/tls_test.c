/* Streams in TLS: the same as without, for those who may; and a clear word for those who may not.
 */
#include "net/secure.h"
#include "net/support_certificate.h"
#include "net/support_pair.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define LARGE ((size_t)16 * 1024 * 1024)
#define FILES 16

/* Paths of files in the pair's folder; they go with it. */
static char files[FILES][64];
static size_t files_count;
static struct pair *current;

static const char *file(const char *name)
{
    char path[64];
    (void)snprintf(path, sizeof path, "%s/%s", current->folder, name);
    for (size_t i = 0; i < files_count; i++) {
        if (strcmp(files[i], path) == 0)
            return files[i];
    }
    assert_true(files_count < FILES);
    memcpy(files[files_count], path, sizeof path);
    return files[files_count++];
}

/* An authority, and two certificates of it; and a foreign one. */
static int setup(void **state)
{
    static struct pair pair;
    pair_init(&pair);
    current = &pair;
    files_count = 0;
    certificate_make(&(struct certificate){.path = file("authority"), .name = "authority"});
    certificate_make(&(struct certificate){
        .path = file("server"), .issuer = file("authority"), .name = "the server"});
    certificate_make(&(struct certificate){
        .path = file("client"), .issuer = file("authority"), .name = "alice"});
    certificate_make(&(struct certificate){.path = file("foreign"), .name = "mallory"});
    *state = &pair;
    return 0;
}

static int teardown(void **state)
{
    for (size_t i = 0; i < files_count; i++)
        (void)unlink(files[i]);
    pair_release(*state);
    return 0;
}

static struct net_tls *tls_open(const struct net_tls_config *wanted)
{
    struct net_tls_config config = *wanted;
    struct net_tls *tls = NULL;
    char buffer[400];
    struct text error = text_of(buffer, sizeof buffer);
    if (config.key == NULL)
        config.key = config.certificate;
    if (config.trusted == NULL)
        config.trusted = file("authority");
    if (net_tls_open(&config, &error, &tls) != STATUS_OK)
        fail_msg("%s", buffer);
    assert_string_equal(buffer, "");
    return tls;
}

static void open_both(struct pair *pair, bool asks)
{
    pair->server_tls = tls_open(
        &(struct net_tls_config){.accepts = true, .certificate = file("server"), .asks = asks});
    pair->client_tls = tls_open(&(struct net_tls_config){.certificate = file("client")});
}

static void bytes_travel_in_tls(void **state)
{
    struct pair *pair = *state;
    open_both(pair, true);
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void bytes_travel_in_the_older_version(void **state)
{
    struct pair *pair = *state;
    static const char *const suites[] = {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"};
    open_both(pair, true);
    net_tls_close(pair->server_tls);
    pair->server_tls = tls_open(&(struct net_tls_config){.accepts = true,
                                                         .certificate = file("server"),
                                                         .asks = true,
                                                         .version_max = "TLS1.2",
                                                         .suites = suites,
                                                         .suites_count = 1});
    const struct sockaddr_storage at = pair_listen(pair, true);
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void much_that_is_read_late_arrives_in_order(void **state)
{
    struct pair *pair = *state;
    open_both(pair, false);
    const struct sockaddr_storage at = pair_listen(pair, false);
    uint8_t *large = malloc(LARGE);
    for (size_t i = 0; i < LARGE; i++)
        large[i] = (uint8_t)(i ^ i >> 8 ^ i >> 16);
    pair_connect(pair, &at);
    assert_int_equal(side_say(&pair->client, "begin"), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == 5);
    assert_int_equal(net_stream_read(&pair->server.stream, false), 0);
    buffer_clear(&pair->server.heard);
    uv_buf_t vector = uv_buf_init((char *)large, LARGE);
    assert_int_equal(net_stream_write(&pair->client.stream, &vector, 1, false), 1);
    assert_true(net_stream_unsent(&pair->client.stream) > 0);
    for (int i = 0; i < 10; i++)
        (void)uv_run(&pair->loop, UV_RUN_NOWAIT);
    assert_int_equal(pair->client.written, 0);
    assert_int_equal(net_stream_read(&pair->server.stream, true), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == LARGE && pair->client.written == 1);
    assert_memory_equal(pair->server.heard.data, large, LARGE);
    free(large);
}

static void count_record(int writes, int version, int type, const void *data, size_t size, SSL *ssl,
                         void *records)
{
    (void)version;
    (void)data;
    (void)size;
    (void)ssl;
    *(size_t *)records += writes && type == SSL3_RT_HEADER;
}

static void vectors_are_gathered_into_full_records(void **state)
{
    enum {
        RECORD = SSL3_RT_MAX_PLAIN_LENGTH,
        VECTORS = 5
    };
    static const size_t sizes[] = {0, 1, 60, RECORD - 60, RECORD, RECORD + 1, 2 * RECORD + 7};
    static uint8_t data[VECTORS * 3 * RECORD];
    static size_t records;
    struct pair *pair = *state;
    struct prng prng = prng_seed(1);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)prng_next(&prng);
    open_both(pair, false);
    const struct sockaddr_storage at = pair_listen(pair, false);
    /* Newer versions of OpenSSL report records only to a callback set before the handshake. */
    SSL_CTX_set_msg_callback(tls_context(pair->client_tls), count_record);
    SSL_CTX_set_msg_callback_arg(tls_context(pair->client_tls), &records);
    pair_connect(pair, &at);
    for (unsigned round = 0; round < 200; round++) {
        uv_buf_t vectors[VECTORS];
        unsigned count = 1 + round % VECTORS;
        size_t total = 0;
        size_t gathered = 0; /* since the last empty vector, which ends a record */
        size_t expected = 0;
        for (unsigned i = 0; i < count; i++) {
            vectors[i] = net_vector(data + total, sizes[prng_below(&prng, COUNT_OF(sizes))]);
            total += vectors[i].len;
            gathered += vectors[i].len;
            if (vectors[i].len == 0 || i + 1 == count) {
                expected += (gathered + RECORD - 1) / RECORD;
                gathered = 0;
            }
        }
        records = 0;
        buffer_clear(&pair->server.heard);
        assert_true(net_stream_write(&pair->client.stream, vectors, count, false) >= 0);
        assert_int_equal(records, expected);
        PAIR_UNTIL(pair, pair->server.heard.size == total && !pair->client.stream.writing);
        assert_true(bytes_equal(buffer_bytes(&pair->server.heard), bytes_of(data, total)));
    }
}

static void who_has_proved_his_name_is_known_by_it(void **state)
{
    struct pair *pair = *state;
    char buffer[64];
    struct text name = text_of(buffer, sizeof buffer);
    open_both(pair, true);
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    assert_int_equal(side_say(&pair->client, "hello"), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == 5);
    assert_true(net_stream_name(&pair->server.stream, &name));
    assert_string_equal(buffer, "alice");
    text_cut(&name, 0);
    assert_true(net_stream_name(&pair->client.stream, &name));
    assert_string_equal(buffer, "the server");
}

static void who_is_not_asked_has_no_name(void **state)
{
    struct pair *pair = *state;
    char buffer[64];
    struct text name = text_of(buffer, sizeof buffer);
    open_both(pair, false);
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    assert_int_equal(side_say(&pair->client, "hello"), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == 5);
    assert_false(net_stream_name(&pair->server.stream, &name));
}

static void a_connection_in_tls_can_be_handed_on(void **state)
{
    struct pair *pair = *state;
    struct net_handoff passage;
    char buffer[64];
    struct text name = text_of(buffer, sizeof buffer);
    open_both(pair, true);
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    assert_false(net_stream_export(&pair->server.stream, &passage)); /* in its handshake */
    assert_int_equal(side_say(&pair->client, "hello"), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == 5);
    assert_true(net_stream_export(&pair->server.stream, &passage));
    net_stream_close(&pair->server.stream);
    PAIR_UNTIL(pair, pair->server.closed);
    assert_int_equal(pair->client.lost, 0);
    pair->server.closed = false;
    assert_int_equal(net_stream_adopt(&pair->server.stream, &pair->net, &passage, &side_events), 0);
    assert_int_equal(net_stream_read(&pair->server.stream, true), 0);
    assert_true(net_stream_name(&pair->server.stream, &name));
    assert_string_equal(buffer, "alice");
    buffer_clear(&pair->server.heard);
    pair_talk(pair);
}

static void one_address_may_take_both(void **state)
{
    struct pair *pair = *state;
    open_both(pair, true);
    pair->plain_too = true;
    const struct sockaddr_storage at = pair_listen(pair, false);
    struct net_tls *tls = pair->client_tls;
    pair->client_tls = NULL;
    pair_connect(pair, &at);
    pair_talk(pair);
    pair_part(pair);
    pair->client_tls = tls;
    pair_connect(pair, &at);
    pair_talk(pair);
}

/* --- Those who may not ------------------------------------------------------------------------*/

/* One side refuses the other, which hears of it; neither hears anything else. */
static void refuse(struct pair *pair, const struct sockaddr_storage *at, const char *server,
                   const char *client)
{
    pair_dial(pair, at);
    PAIR_UNTIL(pair, pair->client.lost != 0 && pair->server.lost != 0);
    if (strstr(pair->server.why, server) == NULL || strstr(pair->client.why, client) == NULL)
        fail_msg("server: %s; client: %s", pair->server.why, pair->client.why);
    assert_int_equal(pair->server.heard.size, 0);
    assert_int_equal(pair->client.heard.size, 0);
    pair_part(pair);
}

static void refuse_client(struct pair *pair, const struct sockaddr_storage *at,
                          const char *certificate, const char *server, const char *client)
{
    net_tls_close(pair->client_tls);
    pair->client_tls = tls_open(&(struct net_tls_config){.certificate = certificate});
    refuse(pair, at, server, client);
}

static void a_client_without_a_good_certificate_is_refused(void **state)
{
    struct pair *pair = *state;
    static const char *const names[] = {"alice", "bob"};
    certificate_make(&(struct certificate){
        .path = file("late"), .issuer = file("authority"), .name = "alice", .days = -1});
    certificate_make(
        &(struct certificate){.path = file("revoked"), .issuer = file("authority"), .name = "bob"});
    certificate_make(
        &(struct certificate){.path = file("carol"), .issuer = file("authority"), .name = "carol"});
    certificate_revoke(file("list"), file("authority"), file("revoked"));
    pair->server_tls = tls_open(&(struct net_tls_config){.accepts = true,
                                                         .certificate = file("server"),
                                                         .asks = true,
                                                         .revoked = file("list"),
                                                         .names = names,
                                                         .names_count = 2});
    const struct sockaddr_storage at = pair_listen(pair, false);
    refuse_client(pair, &at, NULL, "no client certificate", "rejected the TLS handshake: ");
    refuse_client(pair, &at, file("foreign"),
                  "certificate verification failed: ", "rejected the TLS handshake: ");
    refuse_client(pair, &at, file("late"), "certificate has expired", "certificate expired");
    refuse_client(pair, &at, file("revoked"), "certificate revoked", "certificate revoked");
    refuse_client(pair, &at, file("carol"), "none of the allowed names",
                  "rejected the TLS handshake: ");
    net_tls_close(pair->client_tls);
    pair->client_tls = tls_open(&(struct net_tls_config){.certificate = file("client")});
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void refuse_server(struct pair *pair, const struct sockaddr_storage *at,
                          const char *certificate, const char *client)
{
    net_tls_close(pair->server_tls);
    pair->server_tls =
        tls_open(&(struct net_tls_config){.accepts = true, .certificate = certificate});
    refuse(pair, at, "rejected the TLS handshake: ", client);
}

static void a_server_without_a_good_certificate_is_refused(void **state)
{
    struct pair *pair = *state;
    certificate_make(&(struct certificate){
        .path = file("late"), .issuer = file("authority"), .name = "server", .days = -1});
    certificate_make(&(struct certificate){.path = file("other"),
                                           .issuer = file("authority"),
                                           .name = "127.0.0.1",
                                           .hosts = "DNS:m1,IP:127.0.0.2"});
    pair->client_tls = tls_open(&(struct net_tls_config){0});
    const struct sockaddr_storage at = pair_listen(pair, false);
    refuse_server(pair, &at, file("foreign"), "certificate verification failed: ");
    refuse_server(pair, &at, file("late"), "certificate has expired");
    refuse_server(pair, &at, file("other"), "not valid for the requested host");
    net_tls_close(pair->client_tls);
    pair->client_tls = tls_open(&(struct net_tls_config){.trusts_all = true});
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void who_does_not_speak_tls_is_told_apart(void **state)
{
    struct pair *pair = *state;
    open_both(pair, false);
    const struct sockaddr_storage at = pair_listen(pair, false);
    struct net_tls *tls = pair->client_tls;
    pair->client_tls = NULL;
    pair_connect(pair, &at);
    assert_int_equal(side_say(&pair->client, "GET /health HTTP/1.1\r\n\r\n"), 0);
    PAIR_UNTIL(pair, pair->server.lost != 0);
    assert_non_null(strstr(pair->server.why, "received plain HTTP on a TLS port"));
    pair_part(pair);
    pair->client_tls = tls;
    tls = pair->server_tls;
    pair->server_tls = NULL;
    pair_dial(pair, &at);
    PAIR_UNTIL(pair, pair->server.heard.size > 0);
    assert_int_equal(side_say(&pair->server, "HTTP/1.1 400 Bad Request\r\n\r\n"), 0);
    PAIR_UNTIL(pair, pair->client.lost != 0);
    assert_non_null(strstr(pair->client.why, "does not speak TLS"));
    assert_false(pair->client.there);
    pair->server_tls = tls;
}

/* A crowd that comes at once gets its turns one after the other. */
static void a_handshake_waits_for_its_turn(void **state)
{
    struct pair *pair = *state;
    open_both(pair, true);
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_dial(pair, &at);
    for (int i = 0; i < 50; i++) {
        pair->net.iteration_ms = uv_now(&pair->loop);
        pair->net.handshake_ns = UINT64_MAX / 2;
        (void)uv_run(&pair->loop, UV_RUN_NOWAIT);
    }
    PAIR_UNTIL(pair, pair->client.there);
    pair_talk(pair);
}

/* --- Files ------------------------------------------------------------------------------------*/

struct renewals {
    unsigned good;
    unsigned bad;
    char problem[400];
};

static void on_renewed(void *owner, const char *certificate, const char *problem)
{
    struct renewals *renewals = owner;
    assert_string_equal(certificate, file("server"));
    renewals->good += problem == NULL;
    renewals->bad += problem != NULL;
    if (problem != NULL)
        (void)snprintf(renewals->problem, sizeof renewals->problem, "%s", problem);
}

static void server_is_called(struct pair *pair, const struct sockaddr_storage *at,
                             const char *wanted)
{
    char buffer[64];
    struct text name = text_of(buffer, sizeof buffer);
    pair_connect(pair, at);
    assert_true(net_stream_name(&pair->client.stream, &name));
    assert_string_equal(buffer, wanted);
    pair_part(pair);
}

static void certificates_are_read_anew_when_they_change(void **state)
{
    struct pair *pair = *state;
    struct renewals renewals = {0};
    pair->client_tls = tls_open(&(struct net_tls_config){0});
    pair->server_tls = tls_open(&(struct net_tls_config){.accepts = true,
                                                         .certificate = file("server"),
                                                         .owner = &renewals,
                                                         .on_renewed = on_renewed});
    const struct sockaddr_storage at = pair_listen(pair, false);
    int64_t ends = net_tls_expires(pair->server_tls);
    assert_in_range(ends - (int64_t)time(NULL), 9 * 86400, 10 * 86400);
    server_is_called(pair, &at, "the server");
    assert_int_equal(renewals.good, 0);
    certificate_make(&(struct certificate){
        .path = file("server"), .issuer = file("authority"), .name = "a newer one", .days = 20});
    server_is_called(pair, &at, "a newer one");
    assert_int_equal(renewals.good, 1);
    assert_true(net_tls_expires(pair->server_tls) > ends);

    assert_int_equal(truncate(file("server"), 0), 0);
    server_is_called(pair, &at, "a newer one");
    server_is_called(pair, &at, "a newer one");
    assert_int_equal(renewals.bad, 1); /* said once */
    assert_non_null(strstr(renewals.problem, "no PEM certificate found"));
    assert_int_equal(unlink(file("server")), 0);
    server_is_called(pair, &at, "a newer one");
    assert_int_equal(renewals.bad, 2);
    certificate_make(&(struct certificate){
        .path = file("server"), .issuer = file("authority"), .name = "the newest"});
    server_is_called(pair, &at, "the newest");
    assert_int_equal(renewals.good, 2);
}

static void complain(const struct net_tls_config *wanted, const char *about)
{
    struct net_tls_config config = *wanted;
    struct net_tls *tls;
    char buffer[400];
    struct text error = text_of(buffer, sizeof buffer);
    assert_int_not_equal(net_tls_open(&config, &error, &tls), STATUS_OK);
    if (strstr(buffer, about) == NULL)
        fail_msg("%s", buffer);
}

static void what_is_wrong_with_a_file_or_a_rule_is_named(void **state)
{
    static const char *const suites[] = {"TLS_RSA_WITH_ROT13"};
    const char *server = file("server");
    const char *none = file("none");
    (void)state;
    complain(&(struct net_tls_config){.certificate = none, .key = none}, "/none: no such file");
    complain(&(struct net_tls_config){.certificate = server, .key = none}, "/none: no such file");
    complain(&(struct net_tls_config){.certificate = server, .key = file("client")},
             "/client: the private key does not match the certificate");
    complain(&(struct net_tls_config){.trusted = none}, "/none: no such file");
    complain(&(struct net_tls_config){.revoked = server}, "no CRL found");
    complain(&(struct net_tls_config){.version_min = "TLS1.1"}, "unexpected TLS version");
    complain(&(struct net_tls_config){.version_min = "TLS1.3", .version_max = "TLS1.2"},
             "higher than the maximum");
    complain(&(struct net_tls_config){.suites = suites, .suites_count = 1},
             "unexpected TLS cipher suite \"TLS_RSA_WITH_ROT13\"");
}

/* OpenSSL's PEM reader stops at a line that starts with a zero byte, as this file has one. */
static void a_der_crl_may_contain_any_bytes(void **state)
{
    static const char der[] =
        "\x30\x81\xc0\x30\x69\x02\x01\x01\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02\x30\x13"
        "\x31\x11\x30\x0f\x06\x03\x55\x04\x03\x0c\x08\x72\x65\x76\x6f\x6b\x69\x6e\x67\x17\x0d\x32"
        "\x36\x31\x32\x32\x36\x30\x36\x33\x38\x34\x33\x5a\x17\x0d\x32\x37\x30\x31\x32\x35\x30\x36"
        "\x33\x38\x34\x33\x5a\x30\x15\x30\x13\x02\x02\x04\xb2\x17\x0d\x32\x36\x31\x32\x32\x36\x30"
        "\x36\x33\x38\x34\x33\x5a\xa0\x0e\x30\x0c\x30\x0a\x06\x03\x55\x1d\x14\x04\x03\x02\x01\x01"
        "\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02\x03\x47\x00\x30\x44\x02\x20\x4a\x47\xf7"
        "\x84\x37\xad\x6d\x92\x1f\x12\xaa\xa8\x69\x9c\xf8\x72\x78\x36\x1c\x77\xc9\xa1\x96\xd3\x51"
        "\xd6\x43\x98\x00\x6f\xe4\x21\x02\x20\x3a\xe6\x13\x64\x66\x5b\xf4\x39\x64\x84\xa9\xec\x6b"
        "\xca\x3e\x0a\x00\xf3\xeb\x0a\x99\x62\xec\x6e\xe4\xf3\x66\x69\x24\x8c\x21\x50\x30\x81\xc1"
        "\x30\x69\x02\x01\x01\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02\x30\x13\x31\x11\x30"
        "\x0f\x06\x03\x55\x04\x03\x0c\x08\x72\x65\x76\x6f\x6b\x69\x6e\x67\x17\x0d\x32\x36\x31\x32"
        "\x32\x36\x30\x36\x33\x38\x34\x33\x5a\x17\x0d\x32\x37\x30\x31\x32\x35\x30\x36\x33\x38\x34"
        "\x33\x5a\x30\x15\x30\x13\x02\x02\x04\xb5\x17\x0d\x32\x36\x31\x32\x32\x36\x30\x36\x33\x38"
        "\x34\x33\x5a\xa0\x0e\x30\x0c\x30\x0a\x06\x03\x55\x1d\x14\x04\x03\x02\x01\x01\x30\x0a\x06"
        "\x08\x2a\x86\x48\xce\x3d\x04\x03\x02\x03\x48\x00\x30\x45\x02\x20\x66\xff\xb1\x4a\x66\xfa"
        "\xab\xe3\x55\xff\xe6\x1e\x80\xb7\x40\x8f\x9e\xf4\xdd\x35\xf3\xb8\x67\x2c\xa8\xd5\x54\x42"
        "\x90\xa7\xc8\xfc\x02\x21\x00\xe8\x67\xca\x08\x74\x6a\x49\x26\x97\xdc\x40\xc7\x6f\xdb\x12"
        "\xc0\x3b\x89\x44\xc6\x75\x3b\x4f\xe3\x86\xde\x5c\xb9\x02\x45\x5f\x93";
    struct net_tls *tls;
    char buffer[400];
    struct text error = text_of(buffer, sizeof buffer);
    (void)state;
    FILE *out = fopen(file("der"), "wb");
    assert_non_null(out);
    assert_int_equal(fwrite(der, 1, sizeof der - 1, out), sizeof der - 1);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(net_tls_open(&(struct net_tls_config){.revoked = file("der")}, &error, &tls),
                     STATUS_OK);
    net_tls_close(tls);
    assert_int_equal(truncate(file("der"), sizeof der - 2), 0);
    complain(&(struct net_tls_config){.revoked = file("der")}, "the CRL is damaged");
}

static void a_certificate_of_ones_own_making_serves(void **state)
{
    struct pair *pair = *state;
    static const char *const hosts[] = {"127.0.0.1", "::1", "m1.example"};
    const char *made = file("made");
    const char *key = file("made.key");
    char buffer[400];
    struct text error = text_of(buffer, sizeof buffer);
    assert_int_equal(net_tls_self_sign(made, key, hosts, 3, 365, &error), STATUS_OK);
    pair->server_tls =
        tls_open(&(struct net_tls_config){.accepts = true, .certificate = made, .key = key});
    pair->client_tls = tls_open(&(struct net_tls_config){.trusted = made});
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    pair_talk(pair);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(bytes_travel_in_tls),
        TEST(bytes_travel_in_the_older_version),
        TEST(much_that_is_read_late_arrives_in_order),
        TEST(vectors_are_gathered_into_full_records),
        TEST(who_has_proved_his_name_is_known_by_it),
        TEST(who_is_not_asked_has_no_name),
        TEST(a_connection_in_tls_can_be_handed_on),
        TEST(one_address_may_take_both),
        TEST(a_client_without_a_good_certificate_is_refused),
        TEST(a_server_without_a_good_certificate_is_refused),
        TEST(who_does_not_speak_tls_is_told_apart),
        TEST(a_handshake_waits_for_its_turn),
        TEST(certificates_are_read_anew_when_they_change),
        TEST(what_is_wrong_with_a_file_or_a_rule_is_named),
        TEST(a_der_crl_may_contain_any_bytes),
        TEST(a_certificate_of_ones_own_making_serves),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
