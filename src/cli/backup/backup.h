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
    char kept[PATH_MAX];    /* the new name of the file that it has displaced; usually empty */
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
    /* Of the cluster, or of an export's history in its archive. 0: unknown, as for etcd. */
    uint64_t lineage;
    uint64_t first_member; /* a hash of its ID */
    uint64_t term;
    uint64_t slot;
    uint64_t size; /* 0: the file is unreadable, or is no backup */
};

/* It reads only a few pages. */
struct origin origin_of(const char *path);
/* False if another cluster wrote them, or the cluster was restored or recovered in between. */
bool origin_same_history(const struct origin *a, const struct origin *b);
/* It reads the whole file. -1: the file is unreadable, or is no backup. */
int64_t origin_revision(const char *path);
/* Gives a file the additional name PATH.kept-TIME, which no command replaces or deletes. On a file
 * system without hard links, it renames the file. Returns NULL, or what is wrong. */
const char *keep_file(const char *path, char ret_kept[static PATH_MAX]);
/* Call it before the finished backup `partial` is renamed to `path`. Unless the file there is an
 * earlier state of the same history, this keeps it and prints a warning. Otherwise `ret_kept` is
 * empty. A later state is replaced too if the caller can write it again, which it can up to
 * `stored_slot`. */
const char *keep_other_history(const char *partial, const char *path, uint64_t stored_slot,
                               char ret_kept[static PATH_MAX]);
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
