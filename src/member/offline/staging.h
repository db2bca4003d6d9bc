/* A recovery from damaged files works on a copy inside the data directory, which then replaces the
 * member's files. The replaced files are kept in "before-recovery-N". All functions but
 * staging_is_committed need the directory's lock.
 *
 * Invariant: until staging_commit, the member's files are unchanged. From then until
 * staging_install has finished, no member starts. Only copies are ever removed. */
#ifndef SYNOD_MEMBER_OFFLINE_STAGING_H
#define SYNOD_MEMBER_OFFLINE_STAGING_H

#include "base/base.h"

#define STAGING_COPY "recovering.tmp/new"
#define STAGING_KEPT_MAX 32

/* Creates STAGING_COPY anew, with the member's identity and empty directories "log" and "snap". */
bool staging_begin(const char *directory, struct text *error);
/* Creates a file and syncs it. The replica that opens the copy syncs the directories. */
bool staging_write(const char *directory, const char *name, struct bytes contents,
                   struct text *error);
/* Removes a copy that was not committed. */
void staging_discard(const char *directory);
bool staging_commit(const char *directory, struct text *error);
bool staging_is_committed(const char *directory);
/* Moves the committed copy into place. May be repeated after an interruption. */
bool staging_install(const char *directory, struct text *error);

/* The name under which files are kept next. */
void staging_kept_name(const char *directory, char ret_name[STAGING_KEPT_MAX]);
bool staging_has_damaged(const char *directory);
/* For a recovery without a copy: renames damaged/, which a member with a vote would empty. */
bool staging_keep_damaged(const char *directory, struct text *error);

#endif
