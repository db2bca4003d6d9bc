/* Gives an export the archive's last users, roles and tokens, and prints what that has changed. */
#ifndef SYNOD_CLI_ARCHIVE_EXPORT_ACCESS_H
#define SYNOD_CLI_ARCHIVE_EXPORT_ACCESS_H

#include "archive/options/replay.h"
#include "archive/replay/access.h"

struct export_access {
    struct last_access last;
    struct machine *old; /* has the access that was replaced; NULL: none was */
};

/* Like replay_to_target, but also reads the last access, unless --old-users is set. */
enum exit_code export_replay(struct opened_archive *opened, const struct options *options,
                             struct export_access *ret_access, struct replayed *ret_replayed);
/* This changes the machine's digests. */
void export_access_apply(struct export_access *access, const struct replayed *replayed);
void export_access_print(const struct export_access *access);
void export_access_json(const struct export_access *access, struct json *json);
void export_access_release(struct export_access *access);

#endif
