/* The parts of `synod archive run` that belong to the command line. */
#ifndef SYNOD_CLI_ARCHIVE_RUN_H
#define SYNOD_CLI_ARCHIVE_RUN_H

#include "archive/run/archiver.h"
#include "cli/archive/archive.h"
#include "cli/child.h"

#include <sys/stat.h>

/* metrics.c. The handler of a page_server, whose owner is the archiver. */
const char *archiver_page(void *owner, struct bytes path, struct bytes *ret_body);

/* --- verify_child.c --------------------------------------------------------------------------- */

/* A file with a secret, and a copy of it in memory. */
struct kept_file {
    const char *path;  /* NULL: none is used */
    bool rereads;      /* it is a regular file, which may be renewed */
    bool path_given;   /* the last child got `path`, not `copy` */
    struct stat given; /* of `path` at that time */
    char copy[32];     /* a path that a child can read too */
};

enum {
    KEPT_KEY,
    KEPT_CREDENTIALS,
    KEPT_CA,
    KEPT_FILES,
};

struct verify_child {
    struct verify_process process;
    const struct options *options;
    struct kept_file kept[KEPT_FILES];
    struct child child;
    uint64_t history; /* the history that the child verifies */
    uint64_t base_slot;
    unsigned repeats; /* of this verification, because a secret's file has changed */
    int output;       /* files in memory, while the child runs */
    int errors;
};

/* Reads the files that the flags name, so that each child can have them even if they are pipes or
 * are removed later. A flag that names a pipe then names its copy. False after a message. */
bool verify_child_init(struct verify_child *verify, struct options *options);

#endif
