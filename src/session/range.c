/*
 * Converts a command's arguments to a key range.
 *
 * The wire format has no empty key. As the start of a range it becomes the lowest key there is, a
 * single zero byte.
 */
#include "session/range.h"

const struct option range_flags[] = {
    {"prefix", OPTION_BOOL, .group = "Keys", .help = "select all keys with the prefix KEY"},
    {"from-key", OPTION_BOOL, .help = "select all keys greater than or equal to KEY"},
    {.name = NULL},
};

enum exit_code range_of_prefix(const struct options *options, const char *prefix,
                               struct range *ret_range)
{
    size_t size = strlen(prefix);
    if (size >= sizeof ret_range->space)
        return usage_error(options, "KEY is too long");
    ret_range->key = pb_bytes(bytes_of(prefix, size == 0 ? 1 : size));
    ret_range->end = (ProtobufCBinaryData){
        prefix_end((const uint8_t *)prefix, size, ret_range->space), ret_range->space};
    return EXIT_CODE_OK;
}

enum exit_code range_read(const struct options *options, struct range *ret_range)
{
    const char *key = options->arguments[0];
    bool prefix = options_bool(options, "prefix");
    bool from_key = options_bool(options, "from-key");
    bool has_end = options->arguments_count == 2;
    if ((prefix ? 1 : 0) + (from_key ? 1 : 0) + (has_end ? 1 : 0) > 1)
        return usage_error(options, "use only one of RANGE_END, --prefix and --from-key");
    enum exit_code code = range_of_prefix(options, key, ret_range);
    if (from_key) {
        ret_range->end = pb_bytes(bytes_of("", 1));
    } else if (!prefix) {
        const char *end = has_end ? options->arguments[1] : "";
        ret_range->key = pb_text(key);
        ret_range->end = pb_text(end);
    }
    return code;
}
