/* synod txn: compares and changes several keys in one step.
 *
 * The text is parsed whole before anything is sent: a mistake in its last line changes nothing. */
#include "cli/keys/keys.h"

#include <stdlib.h>

static const struct option flags[] = {
    {"file", OPTION_STRING, .group = "Flags", .preset = "-", .hint = "FILE",
     .help = "read the transaction from a file (- for standard input)"},
    {"require", OPTION_BOOL,
     .help = "exit with 1 if a comparison fails (the else operations still run)"},
    {"all-keys", OPTION_BOOL, .help = "allow del with an empty KEY and --prefix"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "txn",
    .summary = "compare and update several keys atomically",
    .description =
        "A transaction has one item per line:\n\n"
        "  if   value|version|create|mod|lease KEY =|!=|<|> OPERAND   all must be true\n"
        "  then put KEY VALUE [--lease ID]                            runs if they are\n"
        "  else get|del KEY [RANGE_END | --prefix]                    runs otherwise\n\n"
        "Keywords ignore case.\n"
        "Lines that start with # are comments. Quote words that contain spaces: \"two words\".\n"
        "Inside quotes, the escapes \\n \\t \\r \\\" \\\\ and \\xff are recognized. For a key\n"
        "that does not exist, version, create and mod are 0.\n" SESSION_EXIT_HELP,
    .examples = "  synod txn <<END                  create the key only if it does not exist\n"
                "  if   version greeting = 0\n"
                "  then put greeting \"hello, world\"\n"
                "  else get greeting\n"
                "  END\n"
                "  synod txn --file move.txn --require\n",
    .tables = {flags, commit_wait_flags, session_flags},
};

static void json_results(struct json *json, const Etcdserverpb__TxnResponse *response);

static void json_result(struct json *json, const Etcdserverpb__ResponseOp *result)
{
    json_object_begin(json, NULL);
    switch (result->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        json_text(json, "operation", "put");
        json_key_value(json, "prev_kv", result->response_put->prev_kv, true);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        json_text(json, "operation", "get");
        json_key_values(json, "kvs", result->response_range->kvs, result->response_range->n_kvs,
                        true);
        json_i64(json, "count", result->response_range->count);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        json_text(json, "operation", "del");
        json_i64(json, "deleted", result->response_delete_range->deleted);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN:
        json_text(json, "operation", "txn");
        json_results(json, result->response_txn);
        break;
    default:
        break;
    }
    json_object_end(json);
}

static void json_results(struct json *json, const Etcdserverpb__TxnResponse *response)
{
    json_bool(json, "succeeded", response->succeeded);
    json_array_begin(json, "responses");
    for (size_t i = 0; i < response->n_responses; i++)
        json_result(json, response->responses[i]);
    json_array_end(json);
}

static void print_result(const Etcdserverpb__ResponseOp *result)
{
    switch (result->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        printf("put: done\n");
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        printf("del: %" PRId64 " deleted\n", result->response_delete_range->deleted);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        printf("get: %" PRId64 " found\n", result->response_range->count);
        for (size_t i = 0; i < result->response_range->n_kvs; i++) {
            fputs("  ", stdout);
            print_escaped(stdout, bytes_pb(result->response_range->kvs[i]->key));
            putchar('\t');
            print_value(bytes_pb(result->response_range->kvs[i]->value), "\n");
        }
        break;
    default:
        break;
    }
}

static void print_answer(const struct session *session)
{
    const Etcdserverpb__TxnResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_answer(response->header);
        json_results(&json, response);
        json_end(&json);
        return;
    }
    printf("%s\n", response->succeeded ? "comparisons succeeded: ran then"
                                       : "comparisons failed: ran else");
    for (size_t i = 0; i < response->n_responses; i++)
        print_result(response->responses[i]);
}

static enum exit_code run_txn(struct session *session, const struct options *options)
{
    uint8_t *text = NULL;
    size_t size = 0;
    struct txn_text txn;
    const char *file = options_string(options, "file");
    if (!read_text(file, "txn", &text, &size))
        return EXIT_CODE_USAGE;
    enum exit_code code = EXIT_CODE_USAGE;
    const char *source = strcmp(file, "-") == 0 ? "standard input" : file;
    if (!txn_text_parse(&txn, (char *)text, size))
        print_safely(stderr, "synod txn: %s, line %zu: %s\n", source, txn.line, txn.error);
    else if (txn.all_keys_line != 0 && !options_bool(options, "all-keys"))
        print_safely(stderr,
                     "synod txn: %s, line %zu: an empty KEY selects every key: run synod txn "
                     "--all-keys to confirm\n",
                     source, txn.all_keys_line);
    else
        code = write_and_wait(session, options, &rpc_txn, &txn.request.base);
    txn_text_release(&txn);
    free(text);
    if (code != EXIT_CODE_OK)
        return code;
    print_answer(session);
    const Etcdserverpb__TxnResponse *response = session_response(session);
    return options_bool(options, "require") && !response->succeeded ? EXIT_CODE_FAILED
                                                                    : EXIT_CODE_OK;
}

const struct subcommand cmd_txn = {&spec, .in_session = run_txn, .follows = true};
