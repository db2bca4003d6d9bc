/* Logins: who has proved to be a user, by what he shows with each call. A token is checked once and
 * then known for as long as it is used: the time to live of a simple token begins anew with each
 * use, at the member where it is used.
 *
 * Here is only who somebody is. What he may do, and whether he is that user still, is decided in
 * access.h. */
#ifndef SYNOD_FRONT_ETCD_LOGIN_H
#define SYNOD_FRONT_ETCD_LOGIN_H

#include "front/etcd/jwt.h"
#include "front/etcd/token.h"

struct etcd_front;

struct login {
    struct principal who;
    struct list used;  /* in logins->used, or in no list once it is forgotten */
    uint64_t until_ms; /* by the loop's clock */
    bool ends;         /* then, however it is used */
    uint64_t key;      /* in logins->known */
    uint32_t holds;    /* the calls that have it, and logins */
    size_t token_size;
    uint8_t bytes[]; /* the token; the name */
};

struct logins {
    struct mem *mem;
    struct map known; /* by a hash of the token */
    struct list used; /* who was not heard of for longest is first */
    struct buffer room;
};

void logins_init(struct logins *logins, struct mem *mem);
/* After the last call. */
void logins_release(struct logins *logins);
/* Whose token this is, held for the caller; NULL: nobody's, or it is too old. */
struct login *login_open(struct etcd_front *front, struct bytes token);
void login_drop(struct logins *logins, struct login *login);
/* Does the cluster need a secret before a token can be issued? */
bool login_needs_secret(const struct etcd_front *front);
/* The text of a token for somebody who has just proved who he is. False: this member cannot make
 * any. */
bool login_issue(struct etcd_front *front, const struct principal *who, struct buffer *text);

#endif
