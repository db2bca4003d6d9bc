/* Access: who a call comes from, and whether he may have what he asks for. Every handler that shows
 * or changes something asks here, or says in the table of methods what it needs; the
 * rules themselves are those of service/users/authorize.h. */
#ifndef SYNOD_FRONT_SERVER_USERS_USERS_H
#define SYNOD_FRONT_SERVER_USERS_USERS_H

#include "front/server/server.h"
#include "machine/service.h"

struct password_job;

/* Who asks, for requests of the replica; NULL while nobody has to say it. Whoever was found out by
 * the last of the following, which do that anew each time: a token may become too old. */
const struct principal *access_who(const struct call *call);
/* A raw connection has proved by a password, at that revision of the users, to be this one. */
void access_log_in(struct call *call, struct bytes name, uint64_t revision);
void access_log_out(struct call *call);
/* NONE, or why not: TOKEN_INVALID, USER_EMPTY, USER_CHANGED, DENIED. All are about the state of
 * now. What the table says that the call's method needs. */
enum refusal access_method(struct call *call);
enum refusal access_any_user(struct call *call);
enum refusal access_command(struct call *call, const struct command *command);
/* To read it. */
enum refusal access_range(struct call *call, const struct key_range *range);
/* To read it on and on: his token may have become too old meanwhile. */
enum refusal access_range_still(struct call *call, const struct key_range *range);
enum refusal access_lease(struct call *call, int64_t id, enum permission_kind kind);
/* To see his roles: a user his own, root everybody's. */
enum refusal access_user(struct call *call, struct bytes name);
/* To see its permissions: who has the role, and root. */
enum refusal access_role(struct call *call, struct bytes role);

/* --- Logins ------------------------------------------------------------------------------------*/

/* Logins: who has proved to be a user, by what he shows with each call. A token is checked once and
 * then known for as long as it is used: the time to live of a simple token begins anew with each
 * use, at the member where it is used.
 *
 * Here is only who somebody is. What he may do, and whether he is that user still, is decided in
 * access.c. */

struct login {
    struct principal who;
    struct list used;  /* in logins->used, or in no list once it is forgotten */
    uint64_t until_ms; /* by the loop's clock */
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
struct login *login_open(struct front *front, struct bytes token);
void login_drop(struct logins *logins, struct login *login);
/* Does the cluster need a secret before a token can be issued? */
bool login_needs_secret(const struct front *front);
/* The text of a token for somebody who has just proved who he is. False: this member cannot make
 * any. */
bool login_issue(struct front *front, const struct principal *who, struct buffer *text);

/* --- Passwords ---------------------------------------------------------------------------------*/

/* Passwords: hashed with bcrypt, and compared with hashes, on threads of their own. One takes tens
 * of milliseconds, and anybody may ask for it: so a few are done at a time, the rest wait their
 * turn, and there is an end to how many may wait. */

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

/* At the end of a turn: begins what has waited and can be done now. */
void passwords_go_on(struct front *front);
/* Makes a hash. A call has one job at a time, which ends with it. False: too many wait. */
bool password_hash(struct call *call, const char *password, password_done_fn done);
/* Does the password fit the hash? What is no hash fits none, and takes as long to find out. */
bool password_compare(struct call *call, const char *password, struct bytes hash,
                      password_done_fn done);
/* The same for any bytes, and a user who may be NULL. */
bool password_compare_user(struct call *call, const struct user *user, struct bytes password,
                           password_done_fn done);
/* `done` will not be called. */
void password_cancel(struct call *call);

/* --- Audit -------------------------------------------------------------------------------------*/

/* The audit log: a line of the member's log for each change that a client has asked for, once it is
 * known what became of it: who, by which method, and what. Never a value, a password or a token. */

/* What the line says of a command. */
void audit_command(struct call *call, const struct command *command);
/* The same with fields of JSON, each with a comma in front, for what is no command. */
void audit_fields(struct call *call, const struct text *fields);
/* The call ends with this code. */
void audit_end(struct call *call, enum grpc_code code);
/* A whole line, for one of the many commands of a raw connection; `name` is what it was about. */
void audit_raw(struct call *call, const char *command, struct bytes name, enum grpc_code code);

#endif
