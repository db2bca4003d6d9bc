/* Tokens: what a client shows with each call once it has proved by a password who it is.
 *
 * A simple token is signed with a secret that all members know (service/users/users.h), so each of
 * them takes what another one gave, and none has to remember it. */
#ifndef SYNOD_FRONT_SERVER_USERS_TOKEN_H
#define SYNOD_FRONT_SERVER_USERS_TOKEN_H

#include "machine/service.h"

struct jwt;

#define TOKEN_SECRET_SIZE 32

struct token_claims {
    struct principal who; /* borrows from the room that was given */
    uint64_t issued_s;    /* since 1970, by the clock of whoever issued it */
};

/* Appends the token's text. */
void token_sign(struct bytes secret, const struct token_claims *claims, struct buffer *text);
/* False: it was not signed with this secret. */
bool token_verify(struct bytes secret, struct bytes text, struct buffer *room,
                  struct token_claims *ret_claims);

/* Base64 as in URLs, without padding. */
void base64url_encode(struct bytes bytes, struct buffer *text);
/* False: it is none. */
bool base64url_decode(struct bytes text, struct buffer *bytes);
/* The same for whoever takes the other alphabet as well. */
bool base64_decode(struct bytes text, struct buffer *bytes);

/* --- JWT ---------------------------------------------------------------------------------------*/

/* JSON Web Tokens: signed with a key that all members were started with, and that other programs
 * may have too. They are not remembered, and have an end that use does not move. */

struct jwt_claims {
    struct principal who; /* borrows from the room that was given */
    uint64_t expires_s;   /* since 1970; UINT64_MAX: never */
};

struct jwt_config {
    const char *method; /* RS256 and so on */
    const char
        *private_file; /* PEM; of HS256 and its like, the secret itself. NULL: there is none */
    const char *public_file; /* PEM; NULL: it is in the private one */
    uint64_t ttl_s;
};

/* NULL, and what is wrong. */
struct jwt *jwt_open(const struct jwt_config *config, struct text *error);
/* NULL is allowed. */
void jwt_close(struct jwt *jwt);
/* Appends a token that is good from `now_s` on for as long as the options say. False: there is only
 * a public key. */
bool jwt_sign(const struct jwt *jwt, const struct principal *who, uint64_t now_s,
              struct buffer *text);
/* False: it is none, was not signed with our key, or is not good now. */
bool jwt_verify(const struct jwt *jwt, struct bytes text, uint64_t now_s, struct buffer *room,
                struct jwt_claims *ret_claims);

#endif
