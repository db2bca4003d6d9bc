/* Users and roles as an etcd keeps them in its database, both ways. */
#ifndef SYNOD_FRONT_ETCD_DATABASE_USERS_H
#define SYNOD_FRONT_ETCD_DATABASE_USERS_H

#include "front/etcd/database.h"
#include "service/service.h"

/* The values of the buckets "authUsers" and "authRoles", whose keys are the names; in the arena. */
struct bytes database_user(struct arena *arena, const struct user *user);
struct bytes database_role(struct arena *arena, const struct user_role *role);

/* All of them, into users that are new. */
enum status database_users(const struct database *database, struct users *users,
                           struct text *error) MUST_CHECK;

#endif
