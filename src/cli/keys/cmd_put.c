/* synod put: sets one key; the value is an argument, a file or standard input.
 *
 * The value's bytes reach the server exactly as they are read; nothing is trimmed. */
#include "cli/keys/keys.h"

#include <stdlib.h>

static const struct option flags[] = {
    {"lease", OPTION_STRING, .group = "Flags", .hint = "ID",
     .help =
         "attach the key to this lease (hexadecimal ID); the key is deleted when the lease ends"},
    {"file", OPTION_STRING, .hint = "FILE",
     .help = "read the value from a file (- for standard input)"},
    {"prev", OPTION_BOOL, .help = "also print the previous value"},
    {"ignore-value", OPTION_BOOL, .help = "keep the current value and change only the lease"},
    {"ignore-lease", OPTION_BOOL, .help = "keep the current lease and change only the value"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "put",
    .summary = "set a key",
    .arguments = "KEY [VALUE]",
    .description = "Without VALUE or --file, the value is read from standard input.\n"
                   "Prints the revision of the write.\n" SESSION_EXIT_HELP,
    .examples = "  synod put greeting hello\n"
                "  synod put config --file settings.json\n"
                "  synod put service/a 10.0.0.1:80 --lease 32695410dcc0ca06\n"
                "  date | synod put now\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {flags, commit_wait_flags, session_flags},
};

static void print_answer(const struct session *session, const char *key)
{
    const Etcdserverpb__PutResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_answer(response->header);
        json_key_value(&json, "prev_kv", response->prev_kv, true);
        json_end(&json);
        return;
    }
    print_escaped(stdout, bytes_text(key));
    printf(" set at revision %" PRId64 "\n", response->header ? response->header->revision : 0);
    if (response->prev_kv != NULL) {
        printf("before: ");
        print_value(bytes_pb(response->prev_kv->value), "\n");
    }
}

/* Where the value comes from; `*ret_owned` is to be freed. */
static enum exit_code read_value(const struct options *options, ProtobufCBinaryData *ret_value,
                                 uint8_t **ret_owned)
{
    const char *file = options_string(options, "file");
    *ret_owned = NULL;
    if (options->arguments_count == 2 && file[0] != '\0')
        return usage_error(options, "VALUE cannot be combined with --file");
    if (options->arguments_count == 2) {
        *ret_value = pb_text(options->arguments[1]);
        return EXIT_CODE_OK;
    }
    if (options_bool(options, "ignore-value"))
        return EXIT_CODE_OK;
    if (!read_all(file[0] != '\0' ? file : "-", "put", ret_owned, &ret_value->len))
        return EXIT_CODE_USAGE;
    ret_value->data = *ret_owned;
    return EXIT_CODE_OK;
}

static enum exit_code put(struct session *session, const struct options *options)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t *owned = NULL;
    const char *lease = options_string(options, "lease");
    if (lease[0] != '\0' && !lease_parse(lease, &request.lease))
        return usage_error(options, "invalid lease ID \"%s\"; expected a hexadecimal number",
                           lease);
    request.key = pb_text(options->arguments[0]);
    request.prev_kv = options_bool(options, "prev");
    request.ignore_value = options_bool(options, "ignore-value");
    request.ignore_lease = options_bool(options, "ignore-lease");
    enum exit_code code = read_value(options, &request.value, &owned);
    if (code == EXIT_CODE_OK)
        code = write_and_wait(session, options, &rpc_put, &request.base);
    if (code == EXIT_CODE_OK)
        print_answer(session, options->arguments[0]);
    free(owned);
    return code;
}

const struct subcommand cmd_put = {&spec, .in_session = put, .follows = true};
