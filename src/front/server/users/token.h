/* Authentication tokens, which a client sends with each call after it has logged in with a
 * password.
 *
 * A simple token is signed with a secret in the replicated state. So every member accepts it, and
 * none has to store it. The key also depends on the user's password hash, so a copy
 * of the state cannot sign tokens once the password has changed. */
#ifndef SYNOD_FRONT_SERVER_USERS_TOKEN_H
#define SYNOD_FRONT_SERVER_USERS_TOKEN_H

#include "machine/service.h"

struct jwt;

#define TOKEN_SECRET_SIZE 32

struct token_claims {
    struct principal who; /* borrows from the scratch buffer */
    uint64_t issued_s;    /* Unix time, by the issuing member's clock */
};

/* The key of the user with this password hash. It is borrowed from `space`. */
struct bytes token_key(struct bytes secret, struct bytes hash, uint8_t space[TOKEN_SECRET_SIZE]);
/* Reads the claims without verifying them. False: the token is malformed. */
bool token_peek(struct bytes text, struct buffer *buffer, struct token_claims *ret_claims);
/* Appends the token's text. */
void token_sign(struct bytes secret, const struct token_claims *claims, struct buffer *text);
/* False: it was not signed with this secret. */
bool token_verify(struct bytes secret, struct bytes text, struct buffer *buffer,
                  struct token_claims *ret_claims);

/* --- JWT ---------------------------------------------------------------------------------------*/

/* JSON Web Tokens are signed with a key that all members were started with, and that other programs
 * may share. Using one does not extend its expiry. */

struct jwt_claims {
    struct principal who; /* borrows from the scratch buffer */
    uint64_t expires_s;   /* Unix time; UINT64_MAX: never */
};

struct jwt_config {
    const char *method;       /* RS256 and so on */
    const char *private_file; /* PEM, or the secret itself for HS256 and the like; may be NULL */
    const char *public_file;  /* PEM; NULL: derived from the private key */
    uint64_t ttl_s;
};

/* On failure returns NULL, and `error` has the cause. */
struct jwt *jwt_open(const struct jwt_config *config, struct text *error);
/* NULL is allowed. */
void jwt_close(struct jwt *jwt);
/* Appends a token that is valid for the configured TTL from `now_s`. False: there is only a public
 * key. */
bool jwt_sign(const struct jwt *jwt, const struct principal *who, uint64_t now_s,
              struct buffer *text);
/* False: the token is malformed, has a wrong signature, or is not valid now. */
bool jwt_verify(const struct jwt *jwt, struct bytes text, uint64_t now_s, struct buffer *buffer,
                struct jwt_claims *ret_claims);

#endif
