/* synod shard: its flags, and the output of the subcommand list. */
#include "cli/cli.h"
#include "migrate/migrate.h"
#include "service/shard/command.h"

#include <synod_shard.pb-c.h>

static const struct option flags[] = {
    {"to", OPTION_LIST, .group = "For split and repair", .hint = "HOST:PORT,...",
     .help = "the members of the target, for split a new and empty cluster; proxies dial these "
             "addresses"},
    {"local", OPTION_LIST, .hint = "KEY",
     .help = "split: a key outside PREFIX that the target also accepts, with its own value; "
             "repeatable"},
    {"check", OPTION_BOOL, .help = "split: change nothing, and report what would go wrong"},
    {"accept", OPTION_LIST, .hint = "KIND",
     .help = "split: go on despite this kind of risk, which the refusal names; repeatable"},
    {"yes", OPTION_BOOL, .help = "split: do not ask for confirmation at a terminal"},
    {"force", OPTION_BOOL, .help = "repair: do not ask for confirmation"},
    {"to-user", OPTION_STRING, .env = "SYNOD_TO_USER", .hint = "NAME[:PASSWORD]",
     .help = "user name at the target (default: --user)"},
    {"to-password", OPTION_STRING, .env = "SYNOD_TO_PASSWORD", .hint = "TEXT",
     .help = "password at the target"},
    {"to-cacert", OPTION_STRING, .group = "For split, repair and drop", .hint = "FILE",
     .help = "TLS: CA bundle for the target (default: --cacert)"},
    {"to-cert", OPTION_STRING, .hint = "FILE",
     .help = "TLS: client certificate for the target (default: --cert)"},
    {"to-key", OPTION_STRING, .hint = "FILE",
     .help = "TLS: client private key for the target (default: --key)"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "shard",
    .summary = "move a key prefix to another cluster while clients write",
    .arguments = "split PREFIX --to ENDPOINTS | list | drop PREFIX | repair PREFIX --to ENDPOINTS",
    .description =
        "split  copies the keys under PREFIX with their revisions, history and leases, pauses\n"
        "       their writes briefly, and hands them to the target. First point their clients at\n"
        "       `synod proxy --prefix PREFIX --to ENDPOINTS`, which follows. If the command is\n"
        "       interrupted, run it again. After the move, running it again updates --to and\n"
        "       --local. It cannot be undone. It is refused if it could harm clients, take\n"
        "       a lock from its holder, or part queues and topics from their keys;\n"
        "       --check reports the same problems, and changes nothing.\n"
        "list   shows the prefix that this cluster has received, and those that it gave away.\n"
        "       If --endpoints has members of several clusters, it reports two owners of a "
        "prefix.\n"
        "drop   deletes the source's old copy of a moved prefix.\n"
        "repair makes a restored or recovered source refer clients to the target again, and give\n"
        "       up PREFIX if it has forgotten the move. It also revokes the unused copy of a\n"
        "       lease that is in both clusters.\n"
        "\n"
        "--endpoints and --to name members, not proxies. An empty PREFIX means all keys.\n"
        "Exit codes: 0 done, 1 refused, interrupted or two owners, 2 usage error, 3 PREFIX has\n"
        "not moved (drop), 4 cannot connect, 5 timed out.\n",
    .examples = "  synod shard split /jobs/ --endpoints 10.0.0.1:2379 --to 10.0.1.1:2379\n"
                "  synod shard list --endpoints 10.0.0.1:2379\n"
                "  synod shard drop /jobs/ --endpoints 10.0.0.1:2379\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {flags, session_flags},
};

/* --- list ------------------------------------------------------------------------------------- */

static const char *state_of(const Synod__V1__ShardRecord *record)
{
    static const char *const names[] = {"none",   "receiving", "active",
                                        "frozen", "moved",     "dropped"};
    return (size_t)record->phase < COUNT_OF(names) ? names[record->phase] : "unknown";
}

static void json_record(struct json *json, const char *key, const Synod__V1__ShardRecord *record)
{
    json_object_begin(json, key);
    json_bytes(json, "prefix", bytes_pb(record->prefix));
    json_text(json, "state", state_of(record));
    json_id(json, "cluster_id", record->cluster);
    json_array_begin(json, "endpoints");
    for (const char *at = record->endpoints; *at != '\0'; at += *at == ',') {
        size_t size = strcspn(at, ",");
        json_bytes(json, NULL, bytes_of(at, size));
        at += size;
    }
    json_array_end(json);
    json_i64(json, "revision", record->revision);
    json_u64(json, "keys", record->keys);
    json_array_begin(json, "local_keys");
    for (size_t i = 0; i < record->n_local_keys; i++)
        json_bytes(json, NULL, bytes_pb(record->local_keys[i]));
    json_array_end(json);
    json_object_end(json);
}

static void print_json(const Synod__V1__ShardResponse *list, const json_t *conflicts)
{
    struct json json = json_begin();
    if (list->own != NULL)
        json_record(&json, "own", list->own);
    else
        json_raw(&json, "own", "null");
    json_array_begin(&json, "moves");
    for (size_t i = 0; i < list->n_moves; i++)
        json_record(&json, NULL, list->moves[i]);
    json_array_end(&json);
    if (json_array_size(conflicts) > 0) {
        json_key(&json, bytes_text("two_owners"));
        (void)json_dumpf(conflicts, json.out, JSON_COMPACT | JSON_ENSURE_ASCII);
    }
    json_end(&json);
}

static void add_row(struct table *table, const Synod__V1__ShardRecord *record,
                    const char *direction)
{
    table_bytes(table,
                record->prefix.len > 0 ? bytes_pb(record->prefix) : bytes_text("(all keys)"));
    table_cell(table, "%s", state_of(record));
    table_cell(table, "%" PRIu64, record->keys);
    table_cell(table, "%" PRId64, record->revision);
    table_cell(table, "%s %" PRIx64, direction, record->cluster);
    table_cell(table, "%s", record->endpoints[0] != '\0' ? record->endpoints : "-");
}

static void print_records(const Synod__V1__ShardResponse *found, bool two_owners)
{
    static const char *const titles[] = {"PREFIX",  "STATE",     ">KEYS HERE", ">REVISION",
                                         "CLUSTER", "ENDPOINTS", NULL};
    if (found->own == NULL && found->n_moves == 0) {
        puts(two_owners ? "this cluster has no record of a move"
                        : "no prefix has moved to or from this cluster");
        return;
    }
    struct table table;
    table_init(&table, titles);
    if (found->own != NULL)
        add_row(&table, found->own, found->own->from_etcd ? "from etcd" : "from");
    for (size_t i = 0; i < found->n_moves; i++)
        add_row(&table, found->moves[i], "to");
    table_print(&table, stdout);
    table_release(&table);
    for (size_t i = 0; found->own != NULL && i < found->own->n_local_keys; i++) {
        (void)fputs("local key: ", stdout);
        print_line(bytes_pb(found->own->local_keys[i]));
    }
}

static enum exit_code list(struct session *session)
{
    enum exit_code code = shard_list(session);
    if (code != EXIT_CODE_OK)
        return code;
    Synod__V1__ShardResponse *response = session_take_response(session);
    session_resolve(session);
    json_t *conflicts = shard_two_owners(session);
    if (session->json)
        print_json(response, conflicts);
    else
        print_records(response, json_array_size(conflicts) > 0);
    synod__v1__shard_response__free_unpacked(response, NULL);
    for (size_t i = 0; !session->json && i < json_array_size(conflicts); i++)
        print_safely(stdout, "\n! %s\n  %s\n", field_text(json_array_get(conflicts, i), "text"),
                     field_text(json_array_get(conflicts, i), "advice"));
    code = json_array_size(conflicts) > 0 ? EXIT_CODE_FAILED : EXIT_CODE_OK;
    json_decref(conflicts);
    return code;
}

static enum exit_code run(struct session *session, const struct options *options)
{
    const char *verb = options->arguments[0];
    bool splits = strcmp(verb, "split") == 0;
    bool lists = strcmp(verb, "list") == 0;
    bool repairs = strcmp(verb, "repair") == 0;
    if (!splits && !lists && !repairs && strcmp(verb, "drop") != 0)
        return usage_error(
            options, "unknown subcommand \"shard %s\"; use split, list, drop or repair", verb);
    if (options->arguments_count != (lists ? 1 : 2))
        return usage_error(options, "shard %s takes %s", verb, lists ? "no argument" : "a PREFIX");
    if (!splits && ((options_given(options, "to") && !repairs) || options_given(options, "local")))
        return usage_error(options, "--local applies only to split, and --to to split and repair");
    bool has_split_flag = options_given(options, "check") || options_given(options, "accept") ||
                          options_given(options, "yes");
    if (!splits && has_split_flag)
        return usage_error(options, "--check, --accept and --yes apply only to split");
    if (!repairs && options_given(options, "force"))
        return usage_error(options, "--force applies only to repair");
    if (lists)
        return list(session);
    if (strlen(options->arguments[1]) > FENCE_PREFIX_MAX)
        return usage_error(options, "PREFIX may have at most %u bytes", FENCE_PREFIX_MAX);
    if (options_given(options, "to-cert") != options_given(options, "to-key"))
        return usage_error(options, "--to-cert and --to-key must be set together");
    if (splits)
        return shard_split(session, options);
    if (repairs)
        return shard_repair(session, options);
    return shard_drop_copy(session, options);
}

const struct subcommand cmd_shard = {&spec, .in_session = run};
