/* Quorum systems as people write them: one line, in flags, commands and status.
 *
 *     majority                                any majority elects a leader, and accepts a value
 *     q1=4 q2=2                               any 4 members elect, any 2 accept
 *     weights m1=2 m2=1 m3=1 m4=1             members with more than half of the weight
 *     groups eu=m1+m2+m3 us=m4+m5+m6 m7       a majority in a majority of the groups
 *
 * Members have the names that the caller gives, by place. The label of a group helps whoever reads
 * the line, and is not kept. Invariant: what was parsed is safe, and its text gives the same system
 * again. */
#ifndef SYNOD_QUORUM_QUORUM_TEXT_H
#define SYNOD_QUORUM_QUORUM_TEXT_H

#include "base/base.h"
#include "quorum/quorum.h"

/* For up to 32 members. False, and a sentence in `error` that names the wrong word and says what is
 * allowed, if the line means nothing or its quorums would not meet. */
bool quorum_text_parse(const char *line, const char *const *names, uint32_t members,
                       struct quorum_system *ret_system, struct text *error);
/* Adds the line to `text`. False, and nothing is added, if a valid system is none of the four
 * kinds: grids have no text. */
bool quorum_text_print(const struct quorum_system *system, const char *const *names,
                       uint32_t members, struct text *text);
/* Adds the names of a set of members, with a separator between them. */
void quorum_text_members(uint64_t set, const char *const *names, const char *separator,
                         struct text *text);

#endif
