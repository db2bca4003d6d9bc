/* The credentials for S3, from the AWS_* variables or a file. No error shows any of their text. */
#ifndef SYNOD_ARCHIVE_BUCKET_CREDENTIALS_H
#define SYNOD_ARCHIVE_BUCKET_CREDENTIALS_H

#include "archive/bucket/sigv4.h"

#include <limits.h>

struct s3_keys {
    char id[256];
    char secret[SIGV4_SECRET_MAX];
    char token[16 * 1024]; /* empty: none */
};

struct s3_credentials {
    struct s3_keys keys;
    char path[PATH_MAX]; /* empty: they are from the variables */
    bool read_once;      /* the file is a pipe or a terminal */
    char problem[512];   /* why the file could not be read again; empty: it could */
};

/* Looks in `file` if it is set, and otherwise in the variables and then the shared file. */
bool s3_credentials_find(const char *file, struct s3_credentials *ret_credentials,
                         struct text *error);
/* Reads the file again. While it is invalid, as during a rewrite, the last keys stay in use. */
void s3_credentials_refresh(struct s3_credentials *credentials);
/* The error's text continues a sentence that begins with the file's name. */
bool s3_credentials_parse(struct bytes file, const char *profile, struct s3_keys *ret_keys,
                          struct text *error);

#endif
