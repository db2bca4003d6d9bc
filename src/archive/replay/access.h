/* The last *access* that an archive has for a cluster: its users, roles, Consul tokens and
 * authentication switch. An export takes it, so that a restore brings back nothing revoked. */
#ifndef SYNOD_ARCHIVE_REPLAY_ACCESS_H
#define SYNOD_ARCHIVE_REPLAY_ACCESS_H

#include "archive/replay/replay.h"

struct last_access {
    struct machine *machine; /* has only the access; NULL: none was read. The caller frees it. */
    uint64_t from_history;   /* the history of the target */
    uint64_t history;        /* where it was read */
    uint64_t slot;
    bool incomplete; /* a later part of the archive is unreadable */
};

/* Reads the target's history, and those that continue or restore it, as far as they are intact. It
 * warns of the rest, and fails only if the bucket is down. Call it before archive_replay, so that
 * only one whole state is in memory at a time. */
bool archive_last_access(struct replay_source source, struct replay_target target,
                         struct last_access *ret_last);
bool last_access_is_later(const struct last_access *last, const struct replayed *replayed);

/* `machine` must apply no more entries. */
void access_replace(struct machine *machine, const struct machine *other);

/* --- differences.c ---------------------------------------------------------------------------- */

enum access_change {
    ACCESS_ENABLED, /* authentication; this and the next have no name */
    ACCESS_DISABLED,
    ACCESS_USER_DELETED,
    ACCESS_USER_ADDED,
    ACCESS_USER_PASSWORD,
    ACCESS_USER_ROLES,
    ACCESS_ROLE_DELETED,
    ACCESS_ROLE_ADDED,
    ACCESS_ROLE_PERMISSIONS,
    ACCESS_TOKEN_DELETED, /* the name is the token's ID, as text */
    ACCESS_TOKEN_ADDED,
    ACCESS_CHANGES,
};

struct access_listener {
    void *owner;
    void (*on_change)(void *owner, enum access_change change, struct bytes name);
};

/* Reports each difference. The name is valid only during the call. */
void access_compare(const struct machine *before, const struct machine *after,
                    struct access_listener listener);

#endif
