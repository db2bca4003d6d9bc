/* Commands: the table, the list of them for people, and the two smallest: version and help.
 *
 * Every command explains itself through --help; `synod help NAME` only asks it to. */
#include "cli/commands.h"

#include "cli/options.h"

#include <string.h>

const struct subcommand commands[] = {
    {"demo", "start a cluster on this machine, kill its leader, watch it recover", cmd_demo},
    {"serve", "run one member of a cluster", cmd_serve},
    {"put", "set a key", cmd_put},
    {"get", "read one key, a prefix or a range", cmd_get},
    {"del", "delete one key, a prefix or a range", cmd_del},
    {"txn", "compare and change several keys in one step", cmd_txn},
    {"watch", "print changes as they happen", cmd_watch},
    {"lease", "grant, renew, inspect and revoke leases", cmd_lease},
    {"queue", "push jobs, work on them, and look after their queue", cmd_queue},
    {"topic", "publish messages that everybody sees in one order, and follow them", cmd_topic},
    {"lock", "run a command while holding a lock", cmd_lock},
    {"elect", "run a command while leading an election, or see who leads", cmd_elect},
    {"barrier", "wait until all have arrived, or until somebody opens", cmd_barrier},
    {"status", "show the members: who leads, how far each one is", cmd_status},
    {"member", "show the members, change them, and how they agree", cmd_member},
    {"user", "add and change users, and what roles they have", cmd_user},
    {"role", "add and change roles, and which keys they may read and write", cmd_role},
    {"auth", "let the cluster ask its clients who they are, or no more", cmd_auth},
    {"moment", "when a revision was made, or which one a time has", cmd_moment},
    {"compact", "forget the history before a revision", cmd_compact},
    {"defrag", "have members give back the space that a compaction has freed", cmd_defrag},
    {"alarm", "show the alarms of the cluster, or disarm them", cmd_alarm},
    {"snapshot", "save the whole database to a file, look at it, restore it", cmd_snapshot},
    {"backup", "save the database again and again, and keep the newest files", cmd_backup},
    {"make-mirror", "copy keys to another cluster, and then every change of them", cmd_make_mirror},
    {"import", "copy an etcd or a ZooKeeper into this cluster", cmd_import},
    {"bench", "measure throughput and latency", cmd_bench},
    {"recover", "go on with one member when the others are lost for good", cmd_recover},
    {"journal", "read a member's log on disk", cmd_journal},
    {"plan", "choose where members stand, and see what clients will wait", cmd_plan},
    {"quorum", "explain who must agree, before you choose it", cmd_quorum},
    {"version", "print the version", cmd_version},
    {"help", "explain a command", cmd_help},
    {NULL, NULL, NULL},
};

/* Of another program, synod-lab: what proves Synod, and is not needed to run it. */
static const struct subcommand laboratory[] = {
    {"learn", "watch consensus at work, step by step", cmd_lab},
    {"sim", "run simulated clusters through faults, from seeds", cmd_lab},
    {"explore", "visit every state of a small cluster", cmd_lab},
    {"check", "say whether a recorded history is linearizable", cmd_lab},
    {NULL, NULL, NULL},
};

static const struct subcommand *find_in(const struct subcommand *table, const char *name)
{
    for (const struct subcommand *c = table; c->name != NULL; c++)
        if (strcmp(c->name, name) == 0)
            return c;
    return NULL;
}

const struct subcommand *command_find(const char *name)
{
    const struct subcommand *found = find_in(commands, name);
    return found != NULL ? found : find_in(laboratory, name);
}

void commands_print_help(FILE *out)
{
    fprintf(out, "synod keeps critical state consistent on several machines; it speaks etcd's v3 "
                 "API.\n\nUsage:\n  synod COMMAND [flags]\n\nCommands:\n");
    for (const struct subcommand *c = commands; c->name != NULL; c++)
        fprintf(out, "  %-12s %s\n", c->name, c->summary);
    fprintf(out,
            "\nBegin with:\n"
            "  synod demo                     a cluster of three, with a failure, explained\n"
            "  synod put greeting hello       then: synod get greeting\n"
            "  synod learn                    how consensus works, in stories\n"
            "  synod help COMMAND             flags and examples of a command\n"
            "\nWhat proves it is another program, synod-lab: synod help sim, explore, check.\n");
}

static int complain_unknown(const char *typed)
{
    const char *names[sizeof commands / sizeof commands[0]];
    size_t count = 0;
    for (const struct subcommand *c = commands; c->name != NULL; c++)
        names[count++] = c->name;
    const char *near = nearest_name(typed, names, count);
    fprintf(stderr, "synod: unknown command \"%.*s\"", (int)strcspn(typed, "="), typed);
    if (typed[0] == '-')
        fprintf(stderr, " (flags come after the command: synod COMMAND [flags])");
    else if (near != NULL)
        fprintf(stderr, " (did you mean \"%s\"?)", near);
    fprintf(stderr, "\nRun 'synod help' for the list.\n");
    return 2;
}

int commands_main(int argc, char **argv)
{
    if (argc < 2) {
        commands_print_help(stderr);
        return 2;
    }
    const char *name = argv[1];
    if (strcmp(name, "-h") == 0 || strcmp(name, "--help") == 0 || strcmp(name, "-help") == 0)
        name = "help";
    else if (strcmp(name, "--version") == 0 || strcmp(name, "-version") == 0)
        name = "version";
    const struct subcommand *command = command_find(name);
    if (command == NULL)
        return complain_unknown(name);
    return command->run(argc - 1, argv + 1);
}

int cmd_version(int argc, char **argv)
{
    static const struct options_spec spec = {
        .command = "version", .summary = "print the version", .tables = {NULL}};
    struct options options;
    enum options_result result = options_parse(&options, &spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    printf("synod %s\n", SYNOD_VERSION);
    options_release(&options);
    return 0;
}

int cmd_help(int argc, char **argv)
{
    if (argc < 2 || argv[1][0] == '-') {
        commands_print_help(stdout);
        return 0;
    }
    const struct subcommand *command = command_find(argv[1]);
    if (command == NULL)
        return complain_unknown(argv[1]);
    if (command->run == cmd_help) {
        commands_print_help(stdout);
        return 0;
    }
    char *const arguments[] = {argv[1], (char[]){"--help"}, NULL};
    return command->run(2, (char **)arguments);
}
