/* The directory that a restore writes into. It may be a mount point or a link, so it is filled in
 * place and never replaced.
 *
 * Invariant: the file "restoring" is durable before any data is written, and the file "identity" is
 * written last. The first without the second means an interrupted restore: no member starts there,
 * and the next restore discards what it finds. */
#ifndef SYNOD_MEMBER_OFFLINE_TARGET_H
#define SYNOD_MEMBER_OFFLINE_TARGET_H

#include "base/base.h"

/* Creates the missing directories above this one. A failure shows when the last part is created. */
void target_make_parents(const char *directory);
bool target_has(const char *directory, const char *name);
bool target_is_interrupted(const char *directory);
/* True if it is missing, empty but for lost+found, or holds only an interrupted restore. */
bool target_is_free(const char *directory, struct text *error);

/* The remaining functions need the directory's lock. */

/* Fails if a member's files are there. Other files are left alone. */
bool target_begin(const char *directory, struct text *error);
/* After the identity was written. Also completes a restore that was interrupted at that point. */
void target_finish(const char *directory);
/* Frees the space used since target_begin. The restore still counts as interrupted. */
void target_abandon(const char *directory);
/* After a restore by root: gives the files to the directory's owner, who will run the member. */
void target_give_to_owner(const char *directory);
/* Creates or replaces a file, and syncs it and the directory. Not atomic. */
bool target_write(const char *directory, const char *name, const char *contents,
                  struct text *error);

#endif
