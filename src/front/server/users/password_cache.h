/* Remembers each user's accepted password, and the one that is being compared. A repeated login
 * then needs no bcrypt job, and equal logins share one. The cache keeps only digests of the name,
 * the stored hash and the password, under a random key that never leaves the process.
 *
 * A quick answer shows that a guess was right, so a client could try passwords without waiting for
 * bcrypt. Any other password therefore suspends the user's entry until a job for that user has run.
 * Each job thus allows at most two guesses besides its own. */
#ifndef SYNOD_FRONT_SERVER_USERS_PASSWORD_CACHE_H
#define SYNOD_FRONT_SERVER_USERS_PASSWORD_CACHE_H

#include "front/server/server.h"

#define PASSWORD_CACHE_MAX 16384U

struct password_cache;
struct password_job;

struct password_id {
    uint64_t user;
    uint8_t digest[32];
};

enum password_outcome {
    PASSWORD_UNCHECKED, /* the job never ran, or not with the user's hash */
    PASSWORD_REJECTED,
    PASSWORD_ACCEPTED,
};

/* NULL if front_config.password_cache_ms is 0. */
struct password_cache *password_cache_new(struct front *front);
/* Forgets everything, and stops its timer. */
void password_cache_free(struct password_cache *cache);
struct password_id password_cache_id(const struct password_cache *cache, struct bytes name,
                                     struct bytes hash, const char *password);
/* Returns whether the password is known, and otherwise suspends the user's entry. `*ret_job` is
 * the job that is comparing it, or NULL if it was accepted. */
bool password_cache_find(struct password_cache *cache, const struct password_id *id,
                         struct password_job **ret_job);
void password_cache_begin_job(struct password_cache *cache, const struct password_id *id,
                              struct password_job *job);
void password_cache_end_job(struct password_cache *cache, const struct password_id *id,
                            const struct password_job *job, enum password_outcome outcome);

#endif
