/* Any bytes as a member's message, and as an identity file with a correct checksum. Whatever is
 * accepted must survive encoding. */
#include "replica/identity.h"
#include "replica/message.h"

static uint8_t raw[1 << 16];

static void check_message(struct bytes input)
{
    struct message message;
    if (message_decode(input, &message) == STATUS_OK)
        ensure(bytes_equal(message_encode(&message, raw, sizeof raw), input));
}

static void check_identity(struct bytes input)
{
    static struct identity identity;
    static struct identity again;
    struct buffer file = buffer_over(raw, sizeof raw);
    buffer_append(&file, input);
    buffer_u32(&file, crc32c(0, input));
    if (identity_decode(input, &identity) != STATUS_OK &&
        identity_decode(buffer_bytes(&file), &identity) != STATUS_OK)
        return;
    buffer_clear(&file);
    ensure(identity_encode(&file, &identity));
    ensure(identity_decode(buffer_bytes(&file), &again) == STATUS_OK);
    ensure(identity_equal(&identity, &again));
    ensure(identity_log_owner(&identity) == identity_log_owner(&again));
    ensure(identity_era(&identity).configuration.count == identity.initial_members);
    (void)identity_in_doubt(&identity, &again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, min_u64(size, sizeof raw));
    check_message(input);
    check_identity(input);
    return 0;
}
