/*
 * synod limit: sets, lists and removes rate and space limits on all members.
 *
 * Every member first gets a request that changes nothing, so an invalid change reaches none.
 */
#include "cli/limit/limit.h"

#include <stdlib.h>

#define AMOUNT .minimum = 1, .maximum = INT64_C(1) << 40
#define SIZE AMOUNT, .rules = OPTION_UNITS, .hint = "SIZE"
#define SUBJECT_FLAGS 3 /* the first rows of `flags`, in the order of Limit.Subject */
#define ONE_SUBJECT                                                                                \
    "name exactly one subject: --user NAME, --host ADDRESS or --prefix PREFIX (--user with a "     \
    "password only logs in; --for-user NAME always names the subject)"

static const struct option flags[] = {
    {"for-user", OPTION_STRING, .group = "Subject (set and remove take one)", .hint = "NAME",
     .help = "the clients of this user; also written --user NAME"},
    {"host", OPTION_STRING, .hint = "ADDRESS",
     .help = "the clients at this IP address; \"unix\" for those of Unix sockets"},
    {"prefix", OPTION_STRING, .hint = "PREFIX", .help = "the etcd keys with this prefix"},
    {"writes", OPTION_NUMBER, AMOUNT, .group = "For set",
     .help = "user or host: writes per second, on each member"},
    {"write-bytes", OPTION_NUMBER, SIZE,
     .help = "user or host: bytes written per second, on each member"},
    {"read-bytes", OPTION_NUMBER, SIZE,
     .help = "user or host: bytes read per second, on each member"},
    {"space", OPTION_NUMBER, SIZE, .help = "prefix: total size of the live keys and values"},
    {"warn-only", OPTION_BOOL,
     .help = "only count and log the excess; a later set without this flag enforces the limit"},
    {"replace", OPTION_BOOL, .help = "drop the subject's rates that this command does not name"},
    {"from", OPTION_STRING, .group = "For sync", .hint = "MEMBER",
     .help = "the name or ID of the member whose limits are copied"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "limit",
    .summary = "limit the request rate of a user or host, or the space of a prefix",
    .arguments = "set | list | remove | sync",
    .description =
        "  set      add or change a limit; the subject keeps its other rates\n"
        "  list     show the limits, and how often they were exceeded\n"
        "  remove   remove a subject's limit\n"
        "  sync     replace every member's limits with those of one member\n\n"
        "Each member enforces and saves its own limits, so this command sends a change to every\n"
        "member. It needs no quorum, and is safe to repeat. A member that is down or added later\n"
        "misses the change: `synod status` then warns, and `synod limit sync` repairs it.\n"
        "In set and remove, --user NAME without a password is the user to limit. If\n"
        "authentication is enabled, also log in as root, with --user root:PASSWORD or SYNOD_USER.\n"
        "Exit codes: 0 success; 1 access was refused, or a member was missed or could not save\n"
        "the change; 2 usage error or invalid limit (nothing was changed); 4 cannot connect.\n",
    .examples = "  synod limit set --host 10.0.0.7 --writes 500 --write-bytes 5MiB\n"
                "  synod limit set --user app --read-bytes 50MiB --warn-only\n"
                "  synod limit set --prefix app/ --space 1GiB\n"
                "  synod limit list\n"
                "  synod limit remove --host 10.0.0.7\n"
                "  synod limit sync --from m1\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

#define METHOD(name, how_to_check)                                                                 \
    {"/synod.v1.Limits/" name, &synod__v1__limits_response__descriptor, how_to_check}

static const struct rpc_method rpc_list = METHOD("List", NULL);
static const struct rpc_method rpc_try_set = METHOD("Set", NULL);
static const struct rpc_method rpc_try_remove = METHOD("Remove", NULL);
static const struct rpc_method rpc_set = METHOD("Set", "synod limit list");
static const struct rpc_method rpc_remove = METHOD("Remove", "synod limit list");
static const struct rpc_method rpc_replace = METHOD("Replace", "synod limit list");
static const Synod__V1__ListLimitsRequest list_request = SYNOD__V1__LIST_LIMITS_REQUEST__INIT;

/* --- The command line ------------------------------------------------------------------------- */

static enum exit_code read_subject(const struct options *options, Synod__V1__Limit *limit)
{
    unsigned given = 0;
    for (unsigned i = 0; i < SUBJECT_FLAGS; i++) {
        if (!options_given(options, flags[i].name))
            continue;
        given++;
        limit->subject = (Synod__V1__Limit__Subject)i;
        limit->name = pb_text(options_string(options, flags[i].name));
    }
    if (given == 1)
        return EXIT_CODE_OK;
    return usage_error(options, ONE_SUBJECT);
}

static enum exit_code read_amounts(const struct options *options, Synod__V1__Limit *limit)
{
    limit->writes = (uint64_t)options_number(options, "writes");
    limit->write_bytes = (uint64_t)options_number(options, "write-bytes");
    limit->read_bytes = (uint64_t)options_number(options, "read-bytes");
    limit->space = (uint64_t)options_number(options, "space");
    limit->warn_only = options_bool(options, "warn-only");
    bool rates = (limit->writes | limit->write_bytes | limit->read_bytes) != 0;
    if (limit->subject != SYNOD__V1__LIMIT__SUBJECT__PREFIX && (!rates || limit->space != 0))
        return usage_error(options, "a user or host needs --writes, --write-bytes or --read-bytes; "
                                    "--space applies only to --prefix");
    if (limit->subject == SYNOD__V1__LIMIT__SUBJECT__PREFIX && (rates || limit->space == 0))
        return usage_error(options,
                           "--prefix needs --space; rates apply only to --user and --host");
    return EXIT_CODE_OK;
}

/* Matches -NAME, --NAME and --NAME=VALUE. Returns what follows the name, or NULL. */
static const char *after_flag(const char *word, const char *name)
{
    size_t dashes = strspn(word, "-");
    size_t size = strcspn(word + dashes, "=");
    bool same = (dashes == 1 || dashes == 2) && bytes_is(bytes_of(word + dashes, size), name);
    return same ? word + dashes + size : NULL;
}

/* Is argv[i] a --user without a password? */
static bool is_bare_user(int argc, char **argv, int i)
{
    const char *rest = after_flag(argv[i], "user");
    return rest != NULL &&
           strchr(rest[0] == '\0' && i + 1 < argc ? argv[i + 1] : rest, ':') == NULL;
}

/* --user is the login of every command, and here also the subject. Returns the index of the one
 * that is the subject, which is the last one without a password, or 0. */
static int find_subject_user(int argc, char **argv)
{
    int found = 0;
    int users = 0;
    bool password = false;
    bool takes_subject = false;
    for (int i = 1; i < argc; i++) {
        if (after_flag(argv[i], "for-user") != NULL)
            return 0;
        password |= after_flag(argv[i], "password") != NULL;
        takes_subject |= strcmp(argv[i], "set") == 0 || strcmp(argv[i], "remove") == 0;
        users += after_flag(argv[i], "user") != NULL;
        found = is_bare_user(argc, argv, i) ? i : found;
    }
    return takes_subject && !(password && users == 1) ? found : 0;
}

/* --- The subcommands -------------------------------------------------------------------------- */

/* Prints the JSON, and what is wrong with each member. */
static enum exit_code conclude(const struct limits *limits, bool changed)
{
    const struct roster *roster = &limits->roster;
    size_t missed = 0;
    size_t unsaved = 0;
    if (limits->session->json)
        limits_print_json(roster);
    fflush(stdout);
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_member *member = &roster->members[i];
        if (limits_of(member) == NULL) {
            const struct rpc *rpc = member->rpc;
            bool in_doubt =
                rpc->status.sent && !rpc->status.answered && rpc->method->how_to_check != NULL;
            missed++;
            print_safely(stderr, "synod limit: %s %s: %s\n",
                         in_doubt ? "may have missed" : "missed", member->name,
                         limits_error(member));
        } else if (limits_of(member)->file_error[0] != '\0') {
            unsaved++;
            print_safely(stderr, "synod limit: the limits of %s are in effect but not saved: %s\n",
                         member->name, limits_of(member)->file_error);
        }
    }
    if (changed && missed + unsaved > 0 && missed < roster->count)
        fprintf(stderr,
                "The change is in effect on %zu of %zu members, and saved on %zu. Repeat the "
                "command when the problem is fixed.\n",
                roster->count - missed, roster->count, roster->count - missed - unsaved);
    else if (limits_differ(roster))
        fputs("synod limit: warning: the members' limits differ; unless another change is in "
              "progress, copy those of one member to all with `synod limit sync --from MEMBER`\n",
              stderr);
    return missed > 0 || (changed && unsaved > 0) || roster->count == 0 ? EXIT_CODE_FAILED
                                                                        : EXIT_CODE_OK;
}

/* The first response that names the limit that it has changed, or NULL. */
static const Synod__V1__LimitsResponse *first_change(const struct roster *roster)
{
    for (size_t i = 0; i < roster->count; i++) {
        if (limits_of(&roster->members[i]) != NULL && limits_of(&roster->members[i])->limit != NULL)
            return limits_of(&roster->members[i]);
    }
    return NULL;
}

static bool any_reached(const struct roster *roster)
{
    bool reached = false;
    for (size_t i = 0; i < roster->count; i++)
        reached |= limits_of(&roster->members[i]) != NULL;
    return reached;
}

static enum exit_code limit_set(struct limits *limits, const struct options *options)
{
    Synod__V1__Limit limit = SYNOD__V1__LIMIT__INIT;
    Synod__V1__SetLimitRequest request = SYNOD__V1__SET_LIMIT_REQUEST__INIT;
    request.limit = &limit;
    request.replace = options_bool(options, "replace");
    request.validate_only = true;
    enum exit_code code = read_subject(options, &limit);
    if (code == EXIT_CODE_OK)
        code = read_amounts(options, &limit);
    if (code == EXIT_CODE_OK)
        code = limits_open(limits, &rpc_try_set, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    request.validate_only = false;
    limits_change(limits, &rpc_set, &request.base);
    const Synod__V1__LimitsResponse *response = first_change(&limits->roster);
    if (response != NULL && response->warning[0] != '\0')
        print_safely(stderr, "synod limit: warning: %s\n", response->warning);
    if (response != NULL && !limits->session->json)
        limit_print("limited", response->limit);
    return conclude(limits, true);
}

static enum exit_code limit_remove(struct limits *limits, const struct options *options)
{
    Synod__V1__Limit limit = SYNOD__V1__LIMIT__INIT;
    Synod__V1__RemoveLimitRequest request = SYNOD__V1__REMOVE_LIMIT_REQUEST__INIT;
    request.limit = &limit;
    request.validate_only = true;
    enum exit_code code = read_subject(options, &limit);
    if (code == EXIT_CODE_OK)
        code = limits_open(limits, &rpc_try_remove, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    request.validate_only = false;
    limits_change(limits, &rpc_remove, &request.base);
    const Synod__V1__LimitsResponse *response = first_change(&limits->roster);
    if (response == NULL && any_reached(&limits->roster))
        fputs("synod limit: warning: there was no such limit; see `synod limit list`\n", stderr);
    if (response != NULL && !limits->session->json)
        limit_print("removed the limit of", response->limit);
    return conclude(limits, true);
}

static enum exit_code limit_list(struct limits *limits, const struct options *options)
{
    (void)options;
    enum exit_code code = limits_open(limits, &rpc_list, &list_request.base);
    if (code != EXIT_CODE_OK)
        return code;
    if (!limits->session->json && any_reached(&limits->roster))
        limits_print_table(&limits->roster);
    return conclude(limits, false);
}

/* Prints the limits that `has` has and `lacks` lacks. */
static void print_difference(const char *member, const char *verb,
                             const Synod__V1__LimitsResponse *has,
                             const Synod__V1__LimitsResponse *lacks)
{
    char words[300];
    snprintf(words, sizeof words, "%s: %s", member, verb);
    for (size_t i = 0; i < has->n_limits; i++) {
        if (limit_find(lacks, has->limits[i]) == NULL)
            limit_print(words, has->limits[i]);
    }
}

/* The operator names the source, because a majority may be the members that missed a removal. */
static enum exit_code limit_sync(struct limits *limits, const struct options *options)
{
    const char *from = options_string(options, "from");
    const struct roster *roster = &limits->roster;
    const struct roster_member *source = NULL;
    if (from[0] == '\0')
        return usage_error(options, "sync needs --from MEMBER; `synod limit list` shows which "
                                    "members have each limit");
    enum exit_code code = limits_open(limits, &rpc_list, &list_request.base);
    if (code != EXIT_CODE_OK)
        return code;
    for (size_t i = 0; i < roster->count; i++) {
        char id[20];
        snprintf(id, sizeof id, "%" PRIx64, roster->members[i].id);
        if (strcmp(from, roster->members[i].name) == 0 || strcmp(from, id) == 0)
            source = &roster->members[i];
    }
    if (source == NULL)
        return usage_error(options, "there is no member \"%s\"; see `synod member list`", from);
    if (limits_of(source) == NULL) {
        print_safely(stderr, "synod limit: cannot read the limits of %s: %s\n", from,
                     limits_error(source));
        return EXIT_CODE_FAILED;
    }
    for (size_t i = 0; i < roster->count && !limits->session->json; i++) {
        const struct roster_member *member = &roster->members[i];
        if (limits_of(member) == NULL)
            continue;
        print_difference(member->name, "removing", limits_of(member), limits_of(source));
        print_difference(member->name, "adding", limits_of(source), limits_of(member));
    }
    Synod__V1__ReplaceLimitsRequest request = SYNOD__V1__REPLACE_LIMITS_REQUEST__INIT;
    request.limits = limits_of(source)->limits;
    request.n_limits = limits_of(source)->n_limits;
    limits_change(limits, &rpc_replace, &request.base);
    code = conclude(limits, true);
    if (code == EXIT_CODE_OK && !limits->session->json)
        print_safely(stdout, "all members have the limits of %s\n", source->name);
    return code;
}

static enum exit_code limit_run(struct session *session, const struct options *options)
{
    static const struct {
        const char *name;
        enum exit_code (*run)(struct limits *limits, const struct options *options);
        unsigned first, end; /* the rows of `flags` that it takes */
    } verbs[] = {{"set", limit_set, 0, 9},
                 {"remove", limit_remove, 0, SUBJECT_FLAGS},
                 {"list", limit_list, 0, 0},
                 {"sync", limit_sync, 9, 10}};
    const char *verb = options->arguments[0];
    size_t v = 0;
    while (v < COUNT_OF(verbs) && strcmp(verbs[v].name, verb) != 0)
        v++;
    if (v == COUNT_OF(verbs))
        return usage_error(options, "unknown subcommand \"%s\"; use set, list, remove or sync",
                           verb);
    for (unsigned i = 0; flags[i].name != NULL; i++) {
        if ((i < verbs[v].first || i >= verbs[v].end) && options_given(options, flags[i].name))
            return usage_error(options, "--%s does not apply to %s", flags[i].name, verb);
    }
    struct limits limits = {.session = session};
    enum exit_code code = verbs[v].run(&limits, options);
    roster_close(&limits.roster);
    return code;
}

/* The flag parser would keep only the last of two hosts, and take a first user for the login. */
static bool repeats_subject(int argc, char **argv)
{
    int subjects = 0;
    int users = 0;
    bool password = false;
    for (int i = 1; i < argc; i++) {
        for (unsigned flag = 0; flag < SUBJECT_FLAGS; flag++)
            subjects += after_flag(argv[i], flags[flag].name) != NULL;
        users += is_bare_user(argc, argv, i);
        password |= after_flag(argv[i], "password") != NULL;
    }
    return subjects > 1 || (users > 1 && !password);
}

static int limit_main(int argc, char **argv)
{
    static const struct subcommand parsed = {&spec, .in_session = limit_run};
    if (repeats_subject(argc, argv))
        return options_exit_code(options_complain(&spec, ONE_SUBJECT));
    int subject = find_subject_user(argc, argv);
    char *renamed = NULL;
    if (subject != 0) {
        const char *rest = after_flag(argv[subject], "user");
        size_t size = sizeof "--for-user" + strlen(rest);
        argv[subject] = renamed = allocated(malloc(size));
        snprintf(renamed, size, "--for-user%s", rest);
    }
    int code = command_run(&parsed, argc, argv);
    free(renamed);
    return code;
}

const struct subcommand cmd_limit = {&spec, .main = limit_main};
