/* synod make-mirror: its flags and help. */
#include "cli/cli.h"
#include "migrate/migrate.h"

static const struct option flags[] = {
    {"prefix", OPTION_STRING, .group = "Mirror", .hint = "KEY",
     .help = "mirror only keys with this prefix"},
    {"dest-prefix", OPTION_STRING, .hint = "KEY",
     .help = "replace --prefix with this prefix at the destination"},
    {"no-dest-prefix", OPTION_BOOL, .help = "remove --prefix from keys at the destination"},
    {"rev", OPTION_NUMBER, .maximum = INT64_MAX, .hint = "REVISION",
     .help = "skip the initial copy and mirror changes from this revision"},
    {"prune", OPTION_BOOL,
     .help = "at the start, delete the keys under the destination's prefix that the source lacks"},
    {"all-keys", OPTION_BOOL, .help = "allow --prune although the destination's prefix is empty"},
    {"keep-extra", OPTION_BOOL,
     .help = "keep such keys, although the source may have deleted them since an earlier run"},
    {"copy-leased", OPTION_BOOL,
     .help = "also copy keys that have a lease, as keys that never expire; never those of locks"},
    {"dest-cacert", OPTION_STRING, .group = "Destination", .hint = "FILE",
     .help = "like --cacert, for the destination"},
    {"dest-cert", OPTION_STRING, .hint = "FILE", .help = "like --cert, for the destination"},
    {"dest-key", OPTION_STRING, .hint = "FILE", .help = "like --key, for the destination"},
    {"dest-user", OPTION_STRING, .env = "SYNOD_DEST_USER", .hint = "NAME[:PASSWORD]",
     .help = "like --user, for the destination"},
    {"dest-password", OPTION_STRING, .env = "SYNOD_DEST_PASSWORD", .hint = "TEXT",
     .help = "like --password, for the destination"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "make-mirror",
    .summary = "continuously mirror keys to another cluster",
    .arguments = "DESTINATION[,...]",
    .description =
        "The source is --endpoints. Either cluster may be etcd. Changes are applied in order,\n"
        "and those of one revision atomically (up to 128 keys or 1 MiB). Revisions, users and\n"
        "keys with a lease are not copied. A key that has a lease at the destination is never\n"
        "changed. Other keys that only the destination has need --prune or --keep-extra.\n"
        "A state machine's record is neither copied nor changed.\n"
        "Runs until Ctrl-C or until a write fails, and then prints the --rev to resume from.\n"
        "Once it has started, it waits for a source that becomes unreachable. It stops if either\n"
        "side was restored or replaced, or if the source has not reached "
        "--rev.\n" SESSION_EXIT_HELP,
    .examples = "  synod make-mirror 10.1.0.1:2379,10.1.0.2:2379,10.1.0.3:2379\n"
                "  synod make-mirror 10.1.0.1:2379 --prefix config/ --dest-prefix dublin/config/\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

const struct subcommand cmd_make_mirror = {&spec, .in_session = migrate_mirror};
