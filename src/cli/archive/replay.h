/* Replays an archive up to a time, a revision or a slot. */
#ifndef SYNOD_CLI_ARCHIVE_REPLAY_H
#define SYNOD_CLI_ARCHIVE_REPLAY_H

#include "cli/archive/archive.h"
#include "machine/service.h"

/* --as-of, --revision, --slot and --history */
extern const struct option replay_flags[];

struct replayed {
    struct machine *machine; /* the caller frees it with machine_free */
    uint64_t history;        /* its number */
    uint64_t cluster;
    uint64_t slot;
    int64_t revision;
    /* The time of --as-of, which for `latest` is the newest covered time. For the other flags, the
     * timestamp of the newest write; 0: unknown. */
    uint64_t time_ms;
};

/* Replays to the target that replay_flags name, and shows progress on a terminal. Another code than
 * EXIT_CODE_OK comes after a message, and leaves nothing to free. */
enum exit_code replay_to_target(struct opened_archive *opened, const struct options *options,
                                struct replayed *ret_replayed);

#endif
