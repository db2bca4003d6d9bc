/* synod del: deletes one key, a prefix or a range.
 *
 * Deleting nothing is a success: afterwards the keys are gone, which is what was asked for. */
#include "cli/keys/keys.h"

static const struct option flags[] = {
    {"all-keys", OPTION_BOOL, .help = "allow an empty KEY with --prefix or --from-key"},
    {"prev", OPTION_BOOL, .group = "Output", .help = "also print the deleted keys and values"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "del",
    .summary = "delete one key, a prefix or a range",
    .arguments = "KEY [RANGE_END]",
    .description = "Deleting a key that does not exist succeeds, and reports 0 keys "
                   "deleted.\n" SESSION_EXIT_HELP,
    .examples = "  synod del greeting\n"
                "  synod del service/ --prefix --prev\n"
                "  synod del a m                             keys from a up to, not including, m\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {range_flags, flags, commit_wait_flags, session_flags},
};

static void print_answer(const struct session *session)
{
    const Etcdserverpb__DeleteRangeResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_answer(response->header);
        json_i64(&json, "deleted", response->deleted);
        json_key_values(&json, "prev_kvs", response->prev_kvs, response->n_prev_kvs, true);
        json_end(&json);
        return;
    }
    printf("%" PRId64 " key%s deleted", response->deleted, response->deleted == 1 ? "" : "s");
    if (response->deleted > 0 && response->header != NULL)
        printf(" at revision %" PRId64, response->header->revision);
    putchar('\n');
    for (size_t i = 0; i < response->n_prev_kvs; i++) {
        print_escaped(stdout, bytes_pb(response->prev_kvs[i]->key));
        putchar('\t');
        print_value(bytes_pb(response->prev_kvs[i]->value), "\n");
    }
}

static enum exit_code del(struct session *session, const struct options *options)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct range range;
    enum exit_code code = range_read(options, &range);
    if (code != EXIT_CODE_OK)
        return code;
    bool selects_all = options->arguments[0][0] == '\0' &&
                       (options_bool(options, "prefix") || options_bool(options, "from-key"));
    if (selects_all && !options_bool(options, "all-keys"))
        return usage_error(options, "an empty KEY selects every key: add --all-keys to confirm");
    request.key = range.key;
    request.range_end = range.end;
    request.prev_kv = options_bool(options, "prev");
    code = write_and_wait(session, options, &rpc_delete_range, &request.base);
    if (code == EXIT_CODE_OK)
        print_answer(session);
    return code;
}

const struct subcommand cmd_del = {&spec, .in_session = del, .follows = true};
