/* Passwords: hashed with bcrypt, and compared with hashes, on threads of their own. One takes tens
 * of milliseconds, and anybody may ask for it: so a few are done at a time, the rest wait their
 * turn, and there is an end to how many may wait. */
#ifndef SYNOD_FRONT_ETCD_PASSWORD_H
#define SYNOD_FRONT_ETCD_PASSWORD_H

#include "base/base.h"

struct call;
struct etcd_front;
struct password_job;
struct user;

#define PASSWORD_MAX 72 /* bytes; bcrypt looks at no more */
#define PASSWORD_HASH_SIZE 60

struct passwords {
    struct list waiting;
    uint32_t waiting_count;
    uint32_t running;
};

/* On the core thread. `hash` is the new one, or NULL: the password did not fit, or none could be
 * made. The job is over. */
typedef void (*password_done_fn)(struct call *call, const char *hash);

void passwords_init(struct passwords *passwords);
/* At the end of a turn: begins what has waited and can be done now. */
void passwords_go_on(struct etcd_front *front);
/* Makes a hash. NULL: too many wait. */
struct password_job *password_hash(struct call *call, const char *password, password_done_fn done);
/* Does the password fit the hash? What is no hash fits none, and takes as long to find out. */
struct password_job *password_compare(struct call *call, const char *password, struct bytes hash,
                                      password_done_fn done);
/* The same for any bytes, and a user who may be NULL. */
struct password_job *password_compare_user(struct call *call, const struct user *user,
                                           struct bytes password, password_done_fn done);
/* `done` will not be called. */
void password_cancel(struct password_job *job);

#endif
