/* SASL's DIGEST-MD5 mechanism (RFC 2831) for ZooKeeper clients, implemented with GNU SASL. */
#include "front/zookeeper/sasl.h"

#include <gsasl.h>
#include <string.h>
#include <strings.h>

#define REALM "zk-sasl-md5" /* fixed in all ZooKeeper clients */
#define SERVICE "zookeeper"
#define RESPONSE_MAX 4096u /* RFC 2831, 2.1.2 */

enum directive {
    USERNAME,
    REALM_NAME,
    URI,
    NONCE,
    CNONCE,
    NC,
    RESPONSE,
    QOP,
    AUTHZID,
    DIRECTIVES
};

static const char *const directive_names[DIRECTIVES] = {
    "username", "realm", "digest-uri", "nonce", "cnonce", "nc", "response", "qop", "authzid"};

/* GNU SASL 1.x, which Fedora has, reports no failure. */
static int property_set(Gsasl_session *session, Gsasl_property property, const char *value)
{
#if GSASL_VERSION_MAJOR >= 2
    return gsasl_property_set(session, property, value);
#else
    gsasl_property_set(session, property, value);
    return gsasl_property_fast(session, property) != NULL ? GSASL_OK : GSASL_MALLOC_ERROR;
#endif
}

bool digest_md5_open(struct zookeeper_sasl *sasl, struct text *error)
{
    int code = gsasl_init(&sasl->digest_md5);
    if (code == GSASL_OK)
        return true;
    sasl->digest_md5 = NULL;
    return text_fail(error, "cannot initialize GNU SASL: %s", gsasl_strerror(code));
}

void digest_md5_close(struct zookeeper_sasl *sasl)
{
    if (sasl->digest_md5 != NULL)
        gsasl_done(sasl->digest_md5);
}

/* --- The client's response ------------------------------------------------------------------- */

static void skip_any(struct reader *r, const char *characters)
{
    while (reader_left(r) > 0 && *r->at != 0 && strchr(characters, *r->at) != NULL)
        r->at++;
}

/* Copies a token or a quoted string, without its escapes. Returns the copy as a C string. */
static const char *read_word(struct reader *r, struct writer *w)
{
    const char *word = (const char *)w->at;
    skip_any(r, " \t\r\n");
    bool quoted = read_if(r, "\"");
    while (!r->failed && (quoted ? !read_if(r, "\"")
                                 : reader_left(r) > 0 && strchr("=, \t\r\n", *r->at) == NULL)) {
        if (quoted)
            (void)read_if(r, "\\");
        uint8_t character = read_u8(r);
        r->failed |= character == 0 || character == '"';
        write_u8(w, character);
    }
    write_u8(w, 0);
    r->failed |= w->failed;
    skip_any(r, " \t\r\n");
    return r->failed ? "" : word;
}

static bool read_directives(struct bytes token, struct writer *w, const char **values)
{
    struct reader r = reader_of(token);
    for (skip_any(&r, ", \t\r\n"); !r.failed && reader_left(&r) > 0; skip_any(&r, ", \t\r\n")) {
        const char *name = read_word(&r, w);
        r.failed |= !read_if(&r, "=");
        const char *value = read_word(&r, w);
        for (int i = 0; i < DIRECTIVES; i++) {
            if (strcasecmp(name, directive_names[i]) == 0) {
                r.failed |= values[i] != NULL;
                values[i] = value;
            }
        }
    }
    for (int i = 0; i < QOP; i++)
        r.failed |= values[i] == NULL || *values[i] == '\0';
    return !r.failed;
}

static const char *password_of(const struct zookeeper_sasl *sasl, const char *name)
{
    for (size_t i = sasl->users_count; i > 0; i--) {
        if (strcmp(sasl->users[i - 1].name, name) == 0)
            return sasl->users[i - 1].password;
    }
    return NULL;
}

/* GNU SASL checks neither the realm nor the URI, and does not handle escapes or every missing
 * directive. So it receives a complete response in one fixed form. Returns a problem or NULL. */
static const char *prepare_response(struct sasl_exchange *exchange, struct bytes token,
                                    struct text *response)
{
    uint8_t buffer[RESPONSE_MAX];
    struct writer w = writer_of(buffer, sizeof buffer);
    const char *values[DIRECTIVES] = {0};
    if (token.size >= RESPONSE_MAX || !read_directives(token, &w, values))
        return "malformed DIGEST-MD5 response";
    if (strcmp(values[REALM_NAME], REALM) != 0 || strcasecmp(values[URI], SERVICE "/" REALM) != 0)
        return "the client must use the service " SERVICE " and the server name " REALM;
    const char *password = password_of(exchange->sasl, values[USERNAME]);
    /* An unknown name is not logged: it may be a password in the wrong field. */
    if (password == NULL ||
        !bytes_to_string(bytes_text(values[USERNAME]), exchange->name, sizeof exchange->name))
        return "the user is not in the JAAS file";
    text_add(response, "charset=utf-8");
    for (int i = 0; i < DIRECTIVES; i++) {
        if (values[i] != NULL && *values[i] != '\0')
            text_print(response, ",%s=\"%s\"", directive_names[i], values[i]);
    }
    if (response->truncated)
        return "malformed DIGEST-MD5 response";
    int code = property_set(exchange->context, GSASL_PASSWORD, password);
    return code == GSASL_OK ? NULL : gsasl_strerror(code);
}

/* --- Steps ----------------------------------------------------------------------------------- */

/* A first token is ignored: it asks to resume an earlier authentication, which is optional. */
static const char *start(struct sasl_exchange *exchange, struct bytes token)
{
    Gsasl_session *session;
    if (token.size > 0 && token.data[0] == 0x60) /* the tag of a GSS-API token */
        return "the client uses Kerberos, but the JAAS file configures DIGEST-MD5";
    int code = gsasl_server_start(exchange->sasl->digest_md5, "DIGEST-MD5", &session);
    if (code == GSASL_OK) {
        exchange->context = session;
        code = property_set(session, GSASL_REALM, REALM);
    }
    return code == GSASL_OK ? NULL : gsasl_strerror(code);
}

void digest_md5_step(struct sasl_exchange *exchange, struct bytes token)
{
    char buffer[RESPONSE_MAX];
    struct text input = text_of(buffer, sizeof buffer);
    const char *problem =
        exchange->stage++ == 0 ? start(exchange, token) : prepare_response(exchange, token, &input);
    if (problem != NULL) {
        sasl_fail(exchange, problem);
        return;
    }
    char *reply = NULL;
    int code = gsasl_step(exchange->context, input.data, input.size, &reply, &exchange->reply_size);
    exchange->reply = reply;
    if (code == GSASL_OK)
        exchange->outcome = SASL_DONE;
    else if (code != GSASL_NEEDS_MORE)
        sasl_fail(exchange,
                  code == GSASL_AUTHENTICATION_ERROR ? "wrong password" : gsasl_strerror(code));
}

void digest_md5_end(struct sasl_exchange *exchange)
{
    if (exchange->context != NULL)
        gsasl_finish(exchange->context);
}
