/* Users, roles and what each role may do with which keys: etcd's, so that both can have the same.
 * Part of the replicated state: it changes by commands alone, and every change that has an effect
 * makes a new *auth revision*.
 *
 * What somebody may do is decided in authorize.h; here is only what is known. Passwords are hashes
 * (bcrypt), made before a command is proposed: nothing here computes or compares one. */
#ifndef SYNOD_MACHINE_AUTH_USERS_H
#define SYNOD_MACHINE_AUTH_USERS_H

#include "store/store.h"

#define ROOT "root" /* the user that must exist, and the role that may do everything */

enum permission_kind {
    PERMISSION_READ,
    PERMISSION_WRITE,
    PERMISSION_BOTH,
};

struct permission {
    struct key_range range;
    uint32_t kind; /* one that is not known allows nothing */
};

/* A change of users and roles, as a command has it. */
enum users_verb {
    USERS_ENABLE = 1,
    USERS_DISABLE,
    USERS_ADD,      /* user `name` with the hash `value`, or passwordless */
    USERS_DELETE,   /* user `name` */
    USERS_PASSWORD, /* `value`: the new hash */
    USERS_GRANT,    /* role `value` to user `name` */
    USERS_REVOKE,
    ROLES_ADD, /* role `name` */
    ROLES_DELETE,
    ROLES_GRANT,  /* `permission` to role `name` */
    ROLES_REVOKE, /* permission.range */
    USERS_SECRET, /* `value`: what tokens are signed with; ignored if there is such a secret */
};

struct users_change {
    enum users_verb verb;
    bool passwordless; /* the user proves who he is in another way: by a certificate */
    struct bytes name;
    struct bytes value;
    struct permission permission;
};

/* Somebody who has proved to be a user, when the auth revision was this. 0: nobody has. */
struct principal {
    struct bytes name;
    uint64_t revision;
};

struct user_role {
    struct bytes name;
    struct permission *permissions; /* by key */
    uint32_t permissions_count;
};

struct user {
    struct bytes name;
    struct bytes password; /* its hash */
    bool passwordless;
    /* The auth revision that made him what he is: created him, or gave him his password, or let
     * users be asked for who they are no more. Who proved before that to be him, is it no more. */
    uint64_t since;
    struct bytes *roles; /* in order */
    uint32_t roles_count;
};

struct users {
    struct mem *mem;
    bool enabled;
    uint64_t revision;
    struct bytes secret; /* a member gives the cluster one when it needs it, until users end */
    struct user *users;  /* by name, as the roles */
    uint32_t users_count;
    struct user_role *roles;
    uint32_t roles_count;
};

#define USERS_REVISION_FIRST 1u
#define USERS_LEVEL 2 /* with which they came (quorum/quorum.h) */
/* Users and roles are saved whole, and seldom large: beyond this nothing is added. */
#define USERS_BYTES_MAX (16u * 1024 * 1024)

void users_init(struct users *users, struct mem *mem);
void users_release(struct users *users);
/* NULL: there is none. Borrowed until the next change. */
const struct user *users_find(const struct users *users, struct bytes name);
const struct user_role *users_role(const struct users *users, struct bytes name);
bool user_has_role(const struct user *user, struct bytes role);

/* What is refused whatever the state is. */
enum refusal users_change_check(const struct users_change *change);
/* Carries it out, or has changed nothing. */
enum refusal users_apply(struct users *users, const struct users_change *change);

void code_users_change(struct codec *c, struct users_change *change);
/* The whole, as snapshots have it. It is read into new ones. */
void code_users(struct codec *c, struct users *users);
/* Of everything, and how many bytes that is when it is saved; the same on all members. */
uint64_t users_digest(const struct users *users, uint64_t *ret_size);

#endif
