/* Tokens: what a client shows with each call once it has proved by a password who it is.
 *
 * A simple token is signed with a secret that all members know (service/users/users.h), so each of
 * them takes what another one gave, and none has to remember it. */
#ifndef SYNOD_FRONT_ETCD_TOKEN_H
#define SYNOD_FRONT_ETCD_TOKEN_H

#include "service/service.h"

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

#endif
