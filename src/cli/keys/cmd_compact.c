/*
 * synod compact: discards the history before a revision.
 *
 * "now" is resolved by a read first. Writes in between are newer, and not affected.
 */
#include "cli/keys/keys.h"
#include "service/shard/command.h"

static const struct option flags[] = {
    {"physical", OPTION_BOOL, .group = "Flags",
     .help = "wait until the compacted data is removed from memory and disk"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "compact",
    .summary = "discard key history before a revision",
    .arguments = "REVISION",
    .description =
        "Keeps the latest version of every key, and every version that was current at REVISION\n"
        "or later. Use \"now\" for the current revision.\n" SESSION_EXIT_HELP,
    .examples = "  synod compact 1000\n"
                "  synod compact now\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

/* The present revision, from the header of a read that finds nothing. */
static enum exit_code read_revision(struct session *session, int64_t *ret_revision)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){1, (uint8_t[]){0}};
    request.count_only = true;
    enum exit_code code = session_try(session, &rpc_range, &request.base);
    if (session->rpc.status.error == ERROR_OUTSIDE_SHARD) {
        request.key = pb_text(SHARD_HEALTH_KEY);
        code = session_try(session, &rpc_range, &request.base);
    }
    session_explain(session, &rpc_range, code);
    const Etcdserverpb__RangeResponse *response = session_response(session);
    if (code == EXIT_CODE_OK && response->header != NULL)
        *ret_revision = response->header->revision;
    return code;
}

static enum exit_code compact(struct session *session, const struct options *options)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    const char *revision = options->arguments[0];
    enum exit_code code = EXIT_CODE_OK;
    if (strcmp(revision, "now") == 0)
        code = read_revision(session, &request.revision);
    else if (!number_parse(revision, &request.revision) || request.revision <= 0)
        code = usage_error(options, "REVISION must be a positive number or \"now\", not \"%s\"",
                           revision);
    request.physical = options_bool(options, "physical");
    if (code == EXIT_CODE_OK)
        code = session_call(session, &rpc_compact, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__CompactionResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_answer(response->header);
        json_i64(&json, "compact_revision", request.revision);
        json_end(&json);
    } else {
        printf("compacted history before revision %" PRId64 "\n", request.revision);
    }
    return EXIT_CODE_OK;
}

const struct subcommand cmd_compact = {&spec, .in_session = compact};
