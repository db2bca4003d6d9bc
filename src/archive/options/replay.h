/* The flags that name a state in an archive, and what a replay prints. */
#ifndef SYNOD_ARCHIVE_OPTIONS_REPLAY_H
#define SYNOD_ARCHIVE_OPTIONS_REPLAY_H

#include "archive/options/open.h"
#include "archive/replay/replay.h"
#include "machine/service.h"

/* --as-of, --revision, --slot and --history */
extern const struct option replay_flags[];

/* Another code than EXIT_CODE_OK comes after a message. */
enum exit_code replay_target_parse(const struct options *options, struct replay_target *ret_target);
/* Replays to the target that replay_flags name, and shows progress on a terminal. Another code than
 * EXIT_CODE_OK comes after a message, and leaves nothing to free. */
enum exit_code replay_to_target(struct opened_archive *opened, const struct options *options,
                                struct replayed *ret_replayed);

/* A source whose replays print their warnings and progress. */
struct replay_source replay_source_of(const struct opened_archive *opened, struct text *error);
/* Shows a line on standard error, if that is a terminal, at most ten times a second. */
void progress_show(const char *what, uint64_t done, uint64_t total);
void progress_clear(void);

#endif
