/* Fuzzes the S3 client. The input is a credentials file and then HTTP responses, separated by '|'.
 * A list must yield valid names in order, and a failure must have an error message. */
#include "archive/bucket/backend.h"
#include "net/http/client.h"
#include "world/real.h"

#include "memory_file.h"

#include <stdlib.h>

static struct bytes responses;
static bool cancelled;

/* The linker substitutes these (test/CMakeLists.txt), so nothing is sent or waited for. */
__typeof__(http_client_send) fake_send __asm__("__wrap_http_client_send");
__typeof__(http_client_close) fake_close __asm__("__wrap_http_client_close");

void fake_send(struct http_client *client)
{
    struct http_reply *reply = &client->reply;
    if (!http_reply_feed(reply, bytes_cut(&responses, '|')))
        reply->outcome = http_reply_ends_at_close(reply) ? HTTP_OUTCOME_OK : HTTP_OUTCOME_TRUNCATED;
}

/* The client calls this before it pauses for a retry. */
void fake_close(struct http_client *client)
{
    (void)client;
    cancelled = true;
}

static bool check_name(void *previous, const char *name)
{
    ensure(bucket_name_is_valid(name) && strcmp(name, previous) > 0);
    return bytes_to_string(bytes_text(name), previous, BUCKET_NAME_MAX + 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char message[1024];
    char previous[BUCKET_NAME_MAX + 1] = "log/1";
    uint8_t storage[64];
    struct text error = text_of(message, sizeof message);
    struct buffer object = buffer_over(storage, sizeof storage);
    clearenv(); /* variables can change the settings */
    responses = bytes_of(data, size);
    cancelled = false;
    const struct bucket_config config = {.location = "s3://bucket/p",
                                         .endpoint = "http://127.0.0.1:1",
                                         .credentials_file =
                                             memory_file(bytes_cut(&responses, '|')),
                                         .cancelled = &cancelled};
    struct bucket *bucket = bucket_open(&config, &error);
    bool succeeded = bucket != NULL &&
                     bucket_list(bucket, "log/", previous, check_name, previous, &error) &&
                     bucket_get(bucket, "a", &object, &error) != BUCKET_FAILED &&
                     bucket_create(bucket, "a", buffer_bytes(&object), &error) != BUCKET_FAILED &&
                     bucket_remove(bucket, "a", &error) &&
                     bucket_peek(bucket, "a", &object, &error) != BUCKET_FAILED;
    if (succeeded) {
        bucket_expect(bucket, "b");
        succeeded = bucket_get(bucket, "b", &object, &error) != BUCKET_FAILED;
    }
    ensure(succeeded == (error.size == 0));
    bucket_close(bucket);
    return 0;
}
