/* synod quorum: explains a quorum system's fault tolerance and write cost. Contacts no cluster. */
#include "cli/cluster/cluster.h"

#include "quorum/quorum.h"

static const struct option flags[] = {
    {"members", OPTION_LIST, .group = "Flags", .hint = "N|A,B,...",
     .help = "number of members (named m1, m2, ...), or a list of their names"},
    {"json", OPTION_BOOL, .help = "print the result as one JSON object"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "quorum",
    .summary = "explain the fault tolerance of a quorum system",
    .arguments = "explain SYSTEM",
    .description =
        "A quorum system defines which members can elect a leader, and which must accept each\n"
        "write. SYSTEM is one of:\n\n"
        "  majority                      more than half of the members, for both\n"
        "  q1=4 q2=2                     any 4 elect a leader, any 2 accept a write\n"
        "  weights m1=2 m2=1 m3=1 m4=1   members with more than half of the weight, for both\n"
        "  groups eu=m1+m2+m3 us=m4+m5+m6 ap=m7+m8+m9\n"
        "                                a majority in a majority of the groups, for both\n\n"
        "explain shows how many failures the system tolerates and how many members each write\n"
        "waits for, compared with a majority. It does not contact or change any cluster.\n"
        "Exit codes: 0 the system is safe, 2 it is unsafe, or usage error.\n",
    .examples = "  synod quorum explain \"q1=4 q2=2\" --members 5\n"
                "  synod quorum explain \"weights a=2 b=1 c=1 d=1\" --members a,b,c,d\n"
                "  synod quorum explain \"groups m1+m2+m3 m4+m5+m6 m7+m8+m9\" --members 9 --json\n",
    .arguments_min = 2,
    .arguments_max = -1,
    .tables = {flags},
};

struct cluster {
    uint32_t count;
    const char *names[MEMBERS_MAX];
    char made[MEMBERS_MAX][4]; /* m1 to m32 */
};

/* The members of --members: their names, or how many there are. */
static bool read_members(const struct options *options, struct cluster *cluster)
{
    size_t count = 0;
    const char *const *names = options_list(options, "members", &count);
    int64_t number = (int64_t)count;
    bool counted = count == 1 && number_parse(names[0], &number);
    if (number < 1 || number > QUORUM_CHECKED_MEMBERS_MAX) {
        options_complain(&spec,
                         "specify 1 to %d members, for example --members 5 or --members a,b,c",
                         QUORUM_CHECKED_MEMBERS_MAX);
        return false;
    }
    cluster->count = (uint32_t)number;
    for (uint32_t i = 0; i < cluster->count; i++) {
        snprintf(cluster->made[i], sizeof cluster->made[i], "m%u", (i + 1) % 100);
        cluster->names[i] = counted ? cluster->made[i] : names[i];
    }
    return true;
}

/* The system may be one argument, or be left without quotes. */
static bool read_system(const struct options *options, const struct cluster *cluster,
                        struct quorum_system *ret_system)
{
    char line[1024];
    char error[1024];
    struct text text = text_of(line, sizeof line);
    struct text why = text_of(error, sizeof error);
    options_join(options, 1, &text);
    if (text.truncated)
        text_add(&why, "the quorum system is too long");
    else if (quorum_text_parse(line, cluster->names, cluster->count, ret_system, &why))
        return true;
    options_complain(&spec, "%s", error);
    return false;
}

static enum exit_code quorum(struct options *options)
{
    struct cluster cluster;
    struct quorum_system system;
    if (strcmp(options->arguments[0], "explain") != 0)
        return usage_error(options, "unknown subcommand \"quorum %s\"; use explain",
                           options->arguments[0]);
    if (!read_members(options, &cluster) || !read_system(options, &cluster, &system))
        return EXIT_CODE_USAGE;
    quorum_show(&system, cluster.names, cluster.count, options_bool(options, "json"));
    return EXIT_CODE_OK;
}

const struct subcommand cmd_quorum = {&spec, .run = quorum};
