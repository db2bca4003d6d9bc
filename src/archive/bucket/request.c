#include "archive/bucket/request.h"

#include <openssl/evp.h>
#include <time.h>

#define ERROR_BODY_MAX ((size_t)256 * 1024)

void s3_request_set(const struct s3_request *request, const struct s3_settings *settings,
                    const struct s3_keys *keys, struct http_client *http)
{
    bool put = s3_request_is(request, "PUT");
    char target_storage[32 * 1024], lines_storage[sizeof *keys + S3_KMS_KEY_MAX + 2048];
    struct text target = text_of(target_storage, sizeof target_storage);
    text_print(&target, "%s/", settings->path);
    if (request->name != NULL) {
        sigv4_escape(&target, settings->prefix, true);
        text_add(&target, request->name);
    }

    char now[20], hash[SIGV4_HASH_SIZE], md5[32] = "", range[32];
    uint8_t digest[16];
    strftime(now, sizeof now, "%Y%m%dT%H%M%SZ", gmtime_r(&(time_t){time(NULL)}, &(struct tm){0}));
    snprintf(range, sizeof range, "bytes=0-%u", BUCKET_PEEK_SIZE - 1);
    sigv4_hash(request->body, hash);
    /* A bucket with Object Lock requires this. An OpenSSL in FIPS mode has no MD5. */
    if (put &&
        EVP_Digest(request->body.data, request->body.size, digest, NULL, EVP_md5(), NULL) == 1)
        EVP_EncodeBlock((uint8_t *)md5, digest, sizeof digest);
    const struct sigv4_field all[] = {
        {"content-md5", md5},
        {"host", settings->host},
        {"if-none-match", put ? "*" : ""},
        {"range", request->peek ? range : ""},
        {"x-amz-content-sha256", hash},
        {"x-amz-date", now},
        {"x-amz-security-token", keys->token},
        {"x-amz-server-side-encryption", put ? settings->sse : ""},
        {"x-amz-server-side-encryption-aws-kms-key-id", put ? settings->kms_key : ""},
    };
    struct sigv4_field fields[COUNT_OF(all)];
    struct sigv4_request signing = {
        request->method, target.data, request->query, fields, 0, hash, now, settings->region};
    struct text lines = text_of(lines_storage, sizeof lines_storage);
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        if (all[i].value[0] == '\0')
            continue;
        fields[signing.fields_count++] = all[i];
        if (all[i].value != settings->host)
            text_print(&lines, "%s: %s\r\n", all[i].name, all[i].value);
    }
    text_add(&lines, "authorization: ");
    sigv4_sign(&signing, keys->id, keys->secret, &lines);
    text_add(&lines, "\r\nuser-agent: synod/" SYNOD_VERSION "\r\n");
    if (request->query[0] != '\0')
        text_print(&target, "?%s", request->query);
    ensure(!target.truncated && !lines.truncated);
    http->options.body_max = max_u64(request->reply_max, ERROR_BODY_MAX);
    http->options.preview = request->peek;
    http_client_set_request(
        http, &(struct http_client_request){bytes_text(request->method), bytes_text(target.data),
                                            bytes_text(settings->host), bytes_text(lines.data),
                                            request->body});
}
