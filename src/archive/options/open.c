/* The flags that name an archive's key and bucket, and the key file. */
#include "archive/options/open.h"

#include "world/file_sync.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <unistd.h>

#define KEY_MAGIC "synod-archive-key-1:"

static const char *addressing_name(size_t i)
{
    static const char *const names[] = {"auto", "path", "virtual", NULL};
    return names[i];
}

static const char *sse_name(size_t i)
{
    static const char *const names[] = {"AES256", "aws:kms", "aws:kms:dsse", NULL};
    return names[i];
}

const struct option archive_flags[] = {
    {"key-file", OPTION_STRING, .group = "Archive", .hint = "FILE", .env = "SYNOD_ARCHIVE_KEY_FILE",
     .help = "the encryption key, from synod archive keygen"},
    {"s3-endpoint", OPTION_STRING, .hint = "URL",
     .help = "the S3 server (default: AWS_ENDPOINT_URL, or Amazon S3)"},
    {"s3-region", OPTION_STRING, .hint = "REGION",
     .help = "the bucket's region (default: AWS_REGION, or us-east-1)"},
    {"s3-addressing", OPTION_STRING, .preset = "auto", .choice = addressing_name,
     .help = "whether the bucket is named in the path or in the host name"},
    {"s3-credentials-file", OPTION_STRING, .hint = "FILE",
     .help = "a credentials file in the format of Amazon's tools (default: the AWS_* variables)"},
    {"s3-cacert", OPTION_STRING, .hint = "FILE",
     .help = "the CA of the S3 server (default: AWS_CA_BUNDLE, or the system's)"},
    {"s3-sse", OPTION_STRING, .env = "SYNOD_ARCHIVE_S3_SSE", .choice = sse_name,
     .help = "the server-side encryption of new objects (default: the bucket's)"},
    {"s3-sse-kms-key-id", OPTION_STRING, .hint = "KEY", .env = "SYNOD_ARCHIVE_S3_SSE_KMS_KEY_ID",
     .help = "the ID, alias or ARN of the KMS key for that; alone, it implies --s3-sse aws:kms"},
    {.name = NULL},
};

static bool key_parse(struct bytes text, uint8_t ret_key[ARCHIVE_KEY_SIZE])
{
    struct reader in = reader_of(text);
    while (reader_left(&in) > 0 && isspace(*in.at))
        in.at++;
    bool good = read_if(&in, KEY_MAGIC);
    read_hex(&in, ret_key, ARCHIVE_KEY_SIZE);
    good &= !in.failed;
    while (good && reader_left(&in) > 0)
        good = isspace(read_u8(&in));
    return good;
}

bool archive_key_file_valid(struct bytes text)
{
    uint8_t key[ARCHIVE_KEY_SIZE];
    return key_parse(text, key);
}

static bool key_read(const char *path, struct opened_archive *opened)
{
    uint8_t *data;
    size_t size;
    if (!read_text(path, opened->command, &data, &size))
        return false;
    opened->encrypted = key_parse(bytes_of(data, size), opened->key);
    OPENSSL_cleanse(data, size);
    free(data);
    if (!opened->encrypted)
        print_safely(
            stderr,
            "synod %s: %s is not an archive key, which is one line of \"" KEY_MAGIC
            "\" and 64 hexadecimal digits; use the file that `synod archive keygen` wrote\n",
            opened->command, path);
    return opened->encrypted;
}

int archive_key_file_write(const char *path)
{
    uint8_t key[ARCHIVE_KEY_SIZE];
    char line[128];
    struct text text = text_of(line, sizeof line);
    bool random = RAND_priv_bytes(key, sizeof key) == 1;
    ensure(random);
    text_add(&text, KEY_MAGIC);
    text_hex_bytes(&text, bytes_of(key, sizeof key));
    text_add(&text, "\n");
    int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0)
        return errno;
    if (file_finish(file, bytes_text(line)) && sync_parent(path))
        return 0;
    int error = errno;
    (void)unlink(path);
    return error;
}

enum exit_code opened_archive_fail(const struct opened_archive *opened, const char *text)
{
    /* A URL that was not accepted may contain a password. */
    if (opened->bucket == NULL && strstr(opened->location, ":/") != NULL)
        print_safely(stderr, "synod %s: %s\n", opened->command, text);
    else
        print_safely(stderr, "synod %s: %s: %s\n", opened->command, opened->location, text);
    return EXIT_CODE_FAILED;
}

enum exit_code opened_archive_prepare(const struct options *options, struct bucket_config config,
                                      struct opened_archive *ret_opened)
{
    char why[4096];
    struct text error = text_of(why, sizeof why);
    const char *key_file = options_file(options, "key-file");
    *ret_opened = (struct opened_archive){options->spec->command, .location = config.location};
    if (key_file != NULL && !key_read(key_file, ret_opened))
        return EXIT_CODE_FAILED;
    config.endpoint = options_file(options, "s3-endpoint");
    config.region = options_file(options, "s3-region");
    config.addressing = options_string(options, "s3-addressing");
    config.credentials_file = options_file(options, "s3-credentials-file");
    config.ca_file = options_file(options, "s3-cacert");
    config.sse = options_file(options, "s3-sse");
    config.sse_kms_key_id = options_file(options, "s3-sse-kms-key-id");
    ret_opened->bucket = bucket_open(&config, &error);
    return ret_opened->bucket != NULL ? EXIT_CODE_OK : opened_archive_fail(ret_opened, why);
}

enum exit_code opened_archive_open(const struct options *options, const char *location,
                                   struct opened_archive *ret_opened)
{
    char why[4096];
    struct text error = text_of(why, sizeof why);
    enum exit_code code =
        opened_archive_prepare(options, (struct bucket_config){.location = location}, ret_opened);
    if (code != EXIT_CODE_OK)
        return code;
    ret_opened->archive = archive_open(
        ret_opened->bucket, ret_opened->encrypted ? ret_opened->key : NULL, false, &error);
    return ret_opened->archive != NULL && archive_load(ret_opened->archive, &error)
               ? EXIT_CODE_OK
               : opened_archive_fail(ret_opened, why);
}

void opened_archive_close(struct opened_archive *opened)
{
    archive_close(opened->archive);
    bucket_close(opened->bucket);
    OPENSSL_cleanse(opened, sizeof *opened);
}
