/* synod member: lists the members, and shows or changes the engine, the quorum system and the
 * acknowledgement mode. Membership changes are in member_change.c. */
#include "cli/cluster/cluster.h"
#include "cli/status/survey.h"

#include "quorum/quorum.h"

#include "synod.pb-c.h"

static const struct option flags[] = {
    {"era", OPTION_NUMBER, .group = "Any change", .maximum = UINT32_MAX, .preset = "0",
     .help = "apply the change only if this is the current configuration number; 0 means any"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "member",
    .summary = "manage cluster membership, leader priority, engine and quorums",
    .arguments = "list | add NAME | promote MEMBER | remove MEMBER | update MEMBER |\n"
                 "        rank MEMBER N | engine [NAME] | quorum [SYSTEM] | acks [MODE]",
    .description =
        "MEMBER is a name or an ID. A member that has never started has only an ID.\n\n"
        "  list      show voters and learners, and which members are down or not yet started\n"
        "  add       add a member and print the command that starts it. To replace a failed\n"
        "            member, remove it first\n"
        "  promote   make a learner a voting member\n"
        "  remove    remove a member; refused if the remaining members would have no quorum\n"
        "  update    change a member's peer URLs; then restart it with the new addresses\n"
        "  rank      set leader priority (default 1). An eligible member of the highest rank\n"
        "            becomes the leader once it has kept up for 10 s. Rank 0 makes a witness,\n"
        "            for a small machine at a third site: it votes, but leads only if no other\n"
        "            member can\n"
        "  engine    show the consensus algorithm, or switch to NAME (synod help serve)\n"
        "  quorum    show the quorum system and its fault tolerance, or switch to SYSTEM\n"
        "            (synod help quorum)\n"
        "  acks      show or set where members send acknowledgements: to the leader (MODE leader)\n"
        "            or to every voter (MODE direct). With direct, a write from a remote region\n"
        "            takes one round trip to the leader instead of two. It requires multipaxos,\n"
        "            and that no member uses --read-mode local or --local-read-prefix\n\n"
        "Reconfiguration is online: writes pause for a few milliseconds during the election.\n"
        "Each change except update starts a new, numbered configuration in the same log.\n"
        "synod member engine shows the current number, which --era takes.\n\n"
        "Exit codes: 0 success, 1 rejected, 2 usage error, 3 member not found, 4 cannot\n"
        "connect (nothing was written), 5 timed out (the change may still take effect).\n",
    .examples = "  synod member list\n"
                "  synod member add m4 --peer-urls http://10.0.0.4:2380\n"
                "  synod member add m4 --peer-urls http://10.0.0.4:2380 --learner\n"
                "  synod member promote m4\n"
                "  synod member remove 8e9e05c52164694d\n"
                "  synod member update m4 --peer-urls http://10.0.0.5:2380\n"
                "  synod member rank m3 0\n"
                "  synod member engine raft\n"
                "  synod member acks direct\n"
                "  synod member quorum q1=4 q2=2\n",
    .arguments_min = 1,
    .arguments_max = -1,
    .tables = {member_change_flags, flags, session_flags},
};

const struct rpc_method rpc_change = {
    "/synod.Cluster/Change", &synod__agreement_response__descriptor, "synod member engine"};

/* The list calls a member a voter as soon as it is added, and while it recovers. */
static const char *state_text(const Etcdserverpb__Member *member, bool down, const json_t *status)
{
    const json_t *report = json_object_get(status_member(status, member->id), "report");
    if (member->name[0] == '\0')
        return member->islearner ? "learns, not started" : "not started";
    if (member->islearner)
        return down ? "learns, down" : "learns";
    if (down)
        return "votes, down";
    return strcmp(field_text(report, "role"), "learner") == 0 ? "no vote yet" : "votes";
}

static void print_list(const struct membership *list, const char *const *states,
                       const struct survey *survey)
{
    static const char *const titles[] = {"MEMBER", "ID",      "STATE", ">RANK",
                                         "PEERS",  "CLIENTS", NULL};
    char buffer[256];
    struct text text = text_of(buffer, sizeof buffer);
    struct table table;
    table_init(&table, titles);
    for (size_t i = 0; i < list->count; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        table_cell(&table, "%s", member->name[0] != '\0' ? member->name : "-");
        table_cell(&table, "%" PRIx64, member->id);
        bool down = states != NULL && strcmp(states[i], "down") == 0;
        table_cell(&table, "%s", state_text(member, down, survey->best));
        table_cell(&table, "%" PRId32, member_rank(member));
        table_cell(&table, "%s", member->n_peerurls > 0 ? member->peerurls[0] : "");
        table_cell(&table, "%s", member->n_clienturls > 0 ? member->clienturls[0] : "");
    }
    table_print(&table, stdout);
    table_release(&table);
    membership_describe(list, survey->best, &text);
    bool healthy = survey->best == NULL || strcmp(survey_health(survey, "health"), "healthy") == 0;
    print_safely(stdout, "\n%s\n", healthy ? buffer : survey_health(survey, "text"));
}

static void show_list(const struct session *session, const struct survey *survey)
{
    const Etcdserverpb__MemberListResponse *response = session_response(session);
    struct membership list = {response->members, response->n_members};
    const char *states[MEMBERS_MAX];
    bool known = survey->best != NULL && list.count <= MEMBERS_MAX;
    for (size_t i = 0; known && i < list.count; i++)
        states[i] = survey_is_up(survey, list.members[i]->id) ? "up" : "down";
    if (session->json) {
        struct json json = json_of(stdout);
        json_members(&json, NULL, &list, known ? states : NULL);
        json_line(&json);
    } else {
        print_list(&list, known ? states : NULL, survey);
    }
}

/* Without a quorum it reads the member's local list, because that is when the list matters most. */
static enum exit_code member_list(struct session *session)
{
    struct survey survey = {0};
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    survey_take(&survey, session);
    request.linearizable = survey.best == NULL || survey.listed_serves;
    enum exit_code code = EXIT_CODE_UNREACHABLE;
    if (survey.best != NULL || survey.is_etcd)
        code = session_call(session, &rpc_member_list, &request.base);
    else
        survey_print(&survey, stderr);
    if (code == EXIT_CODE_OK)
        show_list(session, &survey);
    survey_release(&survey);
    return code;
}

static const char *acks_of(const Synod__AgreementResponse *response)
{
    return response->direct_acks ? "direct" : "leader";
}

static void print_agreement_json(const Synod__AgreementResponse *response)
{
    struct json json = json_begin();
    json_text(&json, "engine", response->engine);
    json_text(&json, "quorums", response->quorums);
    json_text(&json, "acks", acks_of(response));
    json_texts(&json, "voters", response->voters, response->n_voters);
    json_u64(&json, "era", response->era);
    json_u64(&json, "slot", response->slot);
    json_end(&json);
}

/* Prints the fault tolerance, if the quorum system can be analysed. */
static void print_quorums(const Synod__AgreementResponse *response)
{
    const char *const *names = (const char *const *)response->voters;
    uint32_t count = (uint32_t)response->n_voters;
    struct quorum_system system;
    char buffer[1024];
    struct text error = text_of(buffer, sizeof buffer);
    if (count >= 1 && count <= QUORUM_CHECKED_MEMBERS_MAX &&
        quorum_text_parse(response->quorums, names, count, &system, &error))
        quorum_show(&system, names, count, false);
    else
        print_safely(stdout, "%s\n",
                     response->quorums[0] != '\0' ? response->quorums
                                                  : "the quorum system has no text form");
    printf("\nera %" PRIu32 ", since slot %" PRIu64 "\n", response->era, response->slot);
}

/* Shows the engine, the quorums or the acknowledgement mode, after changing it if asked to. */
static enum exit_code member_agree(struct session *session, const struct options *options)
{
    bool quorums = strcmp(options->arguments[0], "quorum") == 0;
    bool acks = strcmp(options->arguments[0], "acks") == 0;
    char line[1024];
    struct text text = text_of(line, sizeof line);
    options_join(options, 1, &text);
    if (text.truncated)
        return usage_error(options, "the arguments are too long");
    Synod__AgreementRequest ask = SYNOD__AGREEMENT_REQUEST__INIT;
    Synod__ChangeRequest change = SYNOD__CHANGE_REQUEST__INIT;
    change.era = (uint32_t)options_number(options, "era");
    *(quorums ? &change.quorums : acks ? &change.acks : &change.engine) = line;
    enum exit_code code = text.size > 0 ? session_call(session, &rpc_change, &change.base)
                                        : session_call(session, &rpc_agreement, &ask.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Synod__AgreementResponse *response = session_response(session);
    if (session->json)
        print_agreement_json(response);
    else if (quorums)
        print_quorums(response);
    else
        print_safely(stdout, "%s, era %" PRIu32 ", since slot %" PRIu64 "\n",
                     acks ? acks_of(response) : response->engine, response->era, response->slot);
    return EXIT_CODE_OK;
}

static enum exit_code member(struct session *session, const struct options *options)
{
    const char *verb = options->arguments[0];
    /* Without a further argument, a verb changes nothing. */
    warn_unless_verb(options, "era", options->arguments_count > 1 ? verb : "");
    warn_unless_verb(options, "peer-urls", "add update");
    warn_unless_verb(options, "client-urls learner", "add");
    warn_unless_verb(options, "force", "remove");
    if (strcmp(verb, "list") == 0 && options->arguments_count > 1)
        return usage_error(options, "list takes no argument");
    if (strcmp(verb, "list") == 0)
        return member_list(session);
    if (strcmp(verb, "engine") == 0 || strcmp(verb, "quorum") == 0 || strcmp(verb, "acks") == 0)
        return member_agree(session, options);
    return member_change(session, options);
}

const struct subcommand cmd_member = {&spec, .in_session = member};
