/* Opens the archive that a command's flags name, and writes key files. */
#ifndef SYNOD_ARCHIVE_OPTIONS_OPEN_H
#define SYNOD_ARCHIVE_OPTIONS_OPEN_H

#include "archive/archive.h"
#include "terminal/terminal.h"

/* --key-file and the --s3-* flags */
extern const struct option archive_flags[];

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
enum exit_code opened_archive_prepare(const struct options *options, struct bucket_config config,
                                      struct opened_archive *ret_opened);
/* The same, and then opens the archive for reading and loads its histories. */
enum exit_code opened_archive_open(const struct options *options, const char *location,
                                   struct opened_archive *ret_opened);
void opened_archive_close(struct opened_archive *opened);
/* Prints "synod COMMAND: LOCATION: TEXT", and returns EXIT_CODE_FAILED. */
enum exit_code opened_archive_fail(const struct opened_archive *opened, const char *text);

/* Creates a file with a new key. Returns 0 or an errno. */
int archive_key_file_write(const char *path);
/* Is this the text of such a file? */
bool archive_key_file_valid(struct bytes text);

#endif
