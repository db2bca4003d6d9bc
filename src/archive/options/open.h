/* What `synod archive` and `synod undo` share. */
#ifndef SYNOD_ARCHIVE_OPTIONS_OPEN_H
#define SYNOD_ARCHIVE_OPTIONS_OPEN_H

#include "archive/archive.h"
#include "cli/cli.h"

/* --key-file and the --s3-* flags */
extern const struct option archive_flags[];

/* The actions of `synod archive`. Each has its own flags and help, and gets the location as its
 * first argument. */
extern const struct subcommand cmd_archive_run, cmd_archive_verify, cmd_archive_export;

struct opened_archive {
    const char *command; /* for messages */
    const char *location;
    struct bucket *bucket;
    struct archive *archive;
    bool encrypted;
    uint8_t key[ARCHIVE_KEY_SIZE];
};

/* Reads the key and opens the bucket, without contacting S3. Of `config`, the caller sets the
 * location, and optionally `create`, `net` and `cancelled`. Another code than EXIT_CODE_OK comes
 * after a message. The caller closes it in either case. */
enum exit_code cli_archive_prepare(const struct options *options, struct bucket_config config,
                                   struct opened_archive *ret_opened);
/* The same, and then opens the archive for reading and loads its histories. */
enum exit_code cli_archive_open(const struct options *options, const char *location,
                                struct opened_archive *ret_opened);
void cli_archive_close(struct opened_archive *opened);
/* Prints "synod COMMAND: LOCATION: TEXT", and returns EXIT_CODE_FAILED. */
enum exit_code cli_archive_fail(const struct opened_archive *opened, const char *text);

/* Creates a file with a new key. Returns 0 or an errno. */
int cli_archive_write_key(const char *path);
/* Is this the text of such a file? */
bool cli_archive_is_key(struct bytes text);

#endif
