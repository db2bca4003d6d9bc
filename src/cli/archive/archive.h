/* What the files of `synod archive` share. */
#ifndef SYNOD_CLI_ARCHIVE_ARCHIVE_H
#define SYNOD_CLI_ARCHIVE_ARCHIVE_H

#include "archive/options/open.h"
#include "cli/cli.h"

/* The actions of `synod archive`. Each has its own flags and help, and gets the location as its
 * first argument. */
extern const struct subcommand cmd_archive_run, cmd_archive_verify, cmd_archive_export;

#endif
