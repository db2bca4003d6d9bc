/* What the commands of this folder share. */
#ifndef SYNOD_CLI_BACKUP_H
#define SYNOD_CLI_BACKUP_H

#include "backup/unwrap.h"
#include "cli/cli.h"
#include "member/offline.h"
#include "world/file_map.h"
#include "world/file_sync.h"

#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

/* output.c: where a snapshot is written */
struct save_output {
    const char *name; /* for messages */
    FILE *file;
    bool is_stdout;
    char path[PATH_MAX];    /* that the finished file gets; empty for a stream */
    char partial[PATH_MAX]; /* that it has until then */
};

extern const char output_busy[];

/* These return NULL, or what is wrong. After a successful open, call output_close.
 * Opens a temporary file beside `path`. */
const char *output_open_file(struct save_output *output, const char *path);
/* The same for a user's argument, which may also be "-", a symbolic link, a FIFO or a device. */
const char *output_open(struct save_output *output, const char *argument);
const char *output_sync(struct save_output *output);
/* Gives a synced file its name, durably. Does nothing for a stream. */
const char *output_publish(struct save_output *output);
/* Deletes a file that was not published. */
void output_close(struct save_output *output);

/* save.c */
#define UNCONFIRMED                                                                                \
    "unconfirmed" /* in the name of a file that must not pass for the newest backup */
#define SAVE_EXIT_HELP                                                                             \
    "Exit codes: 0 success, 1 failed, or no quorum confirmed the data, 2 usage error,\n"           \
    "4 cannot connect, 5 timed out.\n"

struct saved {
    uint64_t size;
    bool current;      /* it has every write that was acknowledged before the command */
    uint64_t began_ms; /* Unix time */
    uint64_t cluster;
};

/* Downloads from the first endpoint that has a quorum, or else from any that responds. Checks the
 * checksum, and syncs the output. Prints errors, and progress on a terminal. With
 * `accept_diverged`, it uses a diverged member if that is the only endpoint. */
enum exit_code snapshot_save(struct session *session, const struct options *options,
                             bool accept_diverged, struct save_output *output,
                             struct saved *ret_saved);
/* Tells the members of a file that is published, if it is current. It waits for at most 1 s, and
 * ignores failures. */
void snapshot_report(struct session *session, const struct saved *saved);
/* Explains a snapshot that is not current, and has been published or written. */
enum exit_code report_unconfirmed(const struct options *options, const struct save_output *output);
/* Prints the problem with a file, unless it is NULL. */
enum exit_code report_problem(const struct options *options, const char *name, const char *problem);

/* origin.c */
struct origin {
    uint64_t lineage; /* of the cluster; 0: unknown, as for etcd, release 0.7 and exports */
    uint64_t slot;
    uint64_t size; /* 0: the file is unreadable, or is no backup */
};

/* It reads only a few pages. */
struct origin origin_of(const char *path);
/* Publishes a file as `stem` and `extension`. If that would replace data that the file may lack, it
 * puts 16 hexadecimal digits between them. Sets the output's `name` and `path`. */
const char *publish_beside(struct save_output *output, const char *stem, const char *extension);

/* series.c: the files of `synod backup`. Several clusters may share their directory. */
#define SERIES_NAME_SIZE (sizeof "synod-20261221T202845Z-0123456789abcdef.db")

/* Deletes the cluster's old backups, but for `name` and the `keep` - 1 before it. `revision` is
 * that of the file `name`. */
void series_prune(const char *directory, const char *name, int64_t keep, int64_t revision);

/* The warnings of a restore or a recovery about moved prefixes. See shard_referrals. */
void warn_of_shards(const char *referrals);

#endif
