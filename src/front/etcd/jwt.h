/* JSON Web Tokens: signed with a key that all members were started with, and that other programs
 * may have too. They are not remembered, and have an end that use does not move. */
#ifndef SYNOD_FRONT_ETCD_JWT_H
#define SYNOD_FRONT_ETCD_JWT_H

#include "service/service.h"

struct jwt;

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
