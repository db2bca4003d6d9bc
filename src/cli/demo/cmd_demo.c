/* synod demo: the steps of the demonstration, in order. The first that does not hold ends it;
 * members are stopped in every case. */
#include "cli/commands.h"
#include "cli/demo/demo.h"
#include "cli/engine_choice.h"
#include "cli/exit_code.h"

static const struct option flags[] = {
    {.group = "Cluster",
     .name = "members",
     .kind = OPTION_NUMBER,
     .preset = "3",
     .minimum = 3,
     .maximum = DEMO_MEMBERS_MAX,
     .help = "how many"},
    {.name = "port",
     .kind = OPTION_NUMBER,
     .preset = "2379",
     .minimum = 1,
     .maximum = 65535 - 3 * DEMO_MEMBERS_MAX,
     .help = "the first of three ports for each member; member i serves clients on port + 2(i-1)"},
    {.name = "engine",
     .kind = OPTION_STRING,
     .preset = ENGINE_DEFAULT,
     .hint = "NAME",
     .choice = engine_choice,
     .help = "consensus algorithm"},
    {.name = "data-dir",
     .kind = OPTION_STRING,
     .hint = "DIR",
     .help = "keep data and logs here; without it they are in a new directory under $TMPDIR that "
             "is removed at the end"},
    {.group = "Output",
     .name = "once",
     .kind = OPTION_BOOL,
     .help = "stop after the demonstration; exit 0 only if every step held"},
    {.name = "quiet", .kind = OPTION_BOOL, .help = "print failures only"},
    {.name = "json", .kind = OPTION_BOOL, .help = "print one JSON object with what was measured"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "demo",
    .summary = "start a cluster on this machine, kill its leader, watch it recover",
    .description =
        "Starts the members as processes of their own, writes and reads, ends the leader with\n"
        "SIGKILL while it writes, measures how long writes stand still, starts the member again,\n"
        "waits until it has caught up, and checks that no acknowledged write is missing. Then it\n"
        "keeps the cluster running until Ctrl-C, shows its status, and takes commands:\n"
        "  kill 1     end m1 with SIGKILL        cut 1,2   cut the link between m1 and m2\n"
        "  freeze 2   stop m2 with SIGSTOP       cut 1>2   only from m1 to m2\n"
        "  start 1    let m1 run again           cut 3     cut m3 off from all others\n"
        "  quit       as Ctrl-C                  heal      undo every cut and freeze\n"
        "Exit codes: 0 every step held, 1 a step failed (it is named), 2 usage.\n",
    .examples = "  synod demo\n"
                "  synod demo --once                         for scripts\n"
                "  synod demo --members 5 --port 12379 --data-dir /tmp/five\n",
    .tables = {flags},
};

static bool demonstrate(struct demo *demo)
{
    struct demo_member *leader = step_start(demo);
    if (leader == NULL || !step_write_and_read(demo, leader) || !step_push_jobs(demo, leader))
        return false;
    leader = step_kill(demo, leader);
    return leader != NULL && step_count_jobs(demo, leader) && step_return(demo) && step_check(demo);
}

static void read_options(struct demo *demo, const struct options *options)
{
    demo->members_count = (size_t)options_number(options, "members");
    demo->engine = options_string(options, "engine");
    demo->json = options_bool(options, "json");
    demo->quiet = options_bool(options, "quiet") || demo->json;
    demo_prepare(demo, (unsigned)options_number(options, "port"));
}

int cmd_demo(int argc, char **argv)
{
    static struct demo demo;
    struct options options;
    enum options_result result = options_parse(&options, &spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    read_options(&demo, &options);
    bool once = options_bool(&options, "once");
    bool held = (once ? cluster_ports_free(&demo) : cluster_open_links(&demo)) &&
                cluster_make_directory(&demo, options_string(&options, "data-dir")) &&
                demonstrate(&demo);
    if (demo.json && !once)
        show_json(&demo);
    if (held && !once) {
        show_connect(&demo);
        demo_play(&demo);
    }
    demo_finish(&demo, held);
    if (demo.json && once)
        show_json(&demo);
    options_release(&options);
    return demo.failure[0] == '\0' ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}
