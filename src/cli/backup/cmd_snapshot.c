/* synod snapshot: saves one member's database to a file, inspects or verifies such a file, and
 * restores it as a member's data directory. */
#include "backup/access_notice.h"
#include "cli/backup/backup.h"
#include "consensus/engine.h"
#include "member/root_hash.h"
#include "world/real.h"

static const struct option flags[] = {
    {"data-dir", OPTION_STRING, .group = "Restore", .hint = "DIR",
     .help = "data directory to create (default NAME.etcd)"},
    {"name", OPTION_STRING, .preset = "default", .hint = "NAME",
     .help = "the member's name, as in --initial-cluster"},
    {"initial-cluster", OPTION_STRING, .preset = "default=http://localhost:2380",
     .hint = "NAME=URL,...", .help = "peer URLs of all members of the new cluster"},
    {"initial-cluster-token", OPTION_STRING, .preset = "etcd-cluster", .hint = "TOKEN",
     .help = "distinguishes clusters that have the same peer URLs"},
    {"initial-advertise-peer-urls", OPTION_LIST, .preset = "http://localhost:2380",
     .hint = "URL,...", .help = "the member's peer URLs, as in --initial-cluster"},
    {"engine", OPTION_STRING, .preset = ENGINE_DEFAULT, .choice = engine_choice,
     .help = "consensus algorithm of the new cluster"},
    {"keep-revisions", OPTION_BOOL,
     .help = "make an exact copy with its history, for a migration or to read old data. Clients "
             "that have seen later revisions would see them again"},
    {"bump-revision", OPTION_NUMBER, .preset = "0", .maximum = INT64_C(1) << 60, .hint = "N",
     .help = "as in etcdutl: add N to the revision and the term. Not needed, because a restore "
             "raises them"},
    {"mark-compacted", OPTION_BOOL,
     .help = "as in etcdutl: mark all history as compacted, even with --keep-revisions"},
    {"lease-checkpoints", OPTION_BOOL,
     .help = "keep the remaining time of leases instead of their full TTL"},
    {"value-compression", OPTION_STRING, .preset = "auto", .hint = "MODE",
     .choice = compression_mode_name,
     .help = "compress values while restoring, which needs less memory. "
             "auto: if the backup has at least 256 MiB. on and lz4: always. This "
             "command compresses only with Zstandard; later writes follow the flag of synod serve. "
             "Use the same mode for all members"},
    {"root-password-hash-file", OPTION_STRING, .hint = "FILE",
     .help = "give root the password with this bcrypt hash, instead of the one in the backup. Use "
             "the same file for all members"},
    {"skip-hash-check", OPTION_BOOL, .help = "accept a file whose checksum is wrong or missing"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "snapshot",
    .summary = "save, inspect, verify or restore a backup of the database",
    .arguments = "save FILE | status FILE | verify FILE | restore FILE",
    .description =
        "Snapshots have etcd's format, with revisions and leases. etcd's tools can restore "
        "Synod's\n"
        "snapshots. Synod can restore etcd's, and the file member/snap/db of a stopped etcd.\n"
        "  save     downloads a snapshot from the first endpoint that has a quorum. If none has,\n"
        "           it keeps FILE, saves one member's data as FILE." UNCONFIRMED ", and fails.\n"
        "           If FILE is from another cluster, from before a restore, or has newer data,\n"
        "           it is kept as FILE.kept-TIME.\n"
        "           It skips a diverged member, unless that is the only endpoint.\n"
        "           --timeout limits the time without progress.\n"
        "           It checks the checksum. If FILE is -, it writes to standard output.\n"
        "  status   prints the snapshot's revision, size and hash.\n"
        "  verify   restores the snapshot in memory, to check it.\n"
        "  restore  creates one member's data directory. Run it with the same file for each member "
        "of\n"
        "           the new cluster, then start them with synod serve --data-dir. The cluster "
        "raises\n"
        "           its revision above all earlier ones, and watchers read their keys again.\n"
        "           For a cluster from synod init, use synod apply --ssh --restore "
        "instead.\n" SAVE_EXIT_HELP,
    .examples = "  synod snapshot save backup.db\n"
                "  synod snapshot save /backup/$(date +%F).db --endpoints 10.0.0.2:2379\n"
                "  kubectl exec synod-0 -- synod snapshot save - >new.db && mv new.db backup.db\n"
                "  synod snapshot status backup.db\n"
                "  synod snapshot restore backup.db --data-dir /var/lib/synod\n",
    .arguments_min = 2,
    .arguments_max = 2,
    .tables = {flags, session_flags},
};

/* --- Saving ----------------------------------------------------------------------------------- */

static void print_saved(const struct options *options, const struct save_output *output,
                        const struct saved *saved)
{
    if (options_bool(options, "json")) {
        struct json json = json_begin();
        json_text(&json, "file", output->name);
        json_u64(&json, "size", saved->size);
        json_bool(&json, "confirmed", saved->current);
        if (output->kept[0] != '\0')
            json_text(&json, "kept", output->kept);
        json_end(&json);
    } else {
        print_safely(output->is_stdout ? stderr : stdout, "%s %s to %s\n",
                     format_size(saved->size).text, output->path[0] != '\0' ? "saved" : "written",
                     output->name);
    }
}

/* Data that no quorum has confirmed must not replace a good file, or pass for one. */
static const char *publish(struct save_output *output, const struct saved *saved)
{
    char stem[PATH_MAX + sizeof UNCONFIRMED];
    if (output->path[0] == '\0')
        return NULL;
    if (saved->current) {
        const char *problem = keep_other_history(output->partial, output->path, 0, output->kept);
        return problem != NULL ? problem : output_publish(output);
    }
    snprintf(stem, sizeof stem, "%s." UNCONFIRMED, output->path);
    return publish_beside(output, stem, "");
}

static enum exit_code save(const struct options *options)
{
    struct save_output output;
    struct session session;
    struct saved saved = {0};
    if (strlen(options->arguments[1]) + strlen(".part") >= PATH_MAX)
        return usage_error(options, "the path FILE is too long");
    const char *problem = output_open(&output, options->arguments[1]);
    if (problem != NULL)
        return report_problem(options, output.name, problem);
    enum exit_code code =
        output.is_stdout && options_bool(options, "json")
            ? usage_error(options,
                          "--json cannot be used when the snapshot goes to standard output")
            : session_open(&session, options);
    if (code == EXIT_CODE_OK) {
        code = snapshot_save(&session, options, true, &output, &saved);
        if (code == EXIT_CODE_OK) {
            problem = publish(&output, &saved);
            code = report_problem(options, output.name, problem);
        }
        if (code == EXIT_CODE_OK && output.path[0] != '\0') /* a stream may never be stored */
            snapshot_report(&session, &saved);
        session_release(&session);
    }
    output_close(&output);
    if (code != EXIT_CODE_OK)
        return code;
    print_saved(options, &output, &saved);
    return saved.current ? EXIT_CODE_OK : report_unconfirmed(options, &output);
}

/* --- Files ------------------------------------------------------------------------------------*/

static enum exit_code complain(const char *path, const char *why)
{
    print_safely(stderr, "synod snapshot: %s %s\n", path, why);
    return EXIT_CODE_FAILED;
}

static enum exit_code show_status(const char *path, const struct database *database, bool as_json)
{
    char why[256];
    struct text error = text_of(why, sizeof why);
    struct database_status status;
    if (database_status(database, &error, &status) != STATUS_OK)
        return complain(path, why);
    if (as_json) {
        struct json json = json_begin();
        json_u64(&json, "hash", status.hash);
        json_i64(&json, "revision", status.revision);
        json_u64(&json, "totalKey", status.pairs);
        json_u64(&json, "totalSize", status.size);
        json_end(&json);
        return EXIT_CODE_OK;
    }
    print_safely(stdout,
                 "revision  %" PRId64 "\nentries   %" PRIu64 "\nsize      %s\nhash      %08" PRIx32
                 "\nchecksum  %s\n",
                 status.revision, status.pairs, format_size(status.size).text, status.hash,
                 database->summed ? "valid" : "none (truncated, or copied from a data directory)");
    return EXIT_CODE_OK;
}

static void print_consul_data(const struct restored *r)
{
    if (r->consul_keys + r->consul_instances + r->consul_sessions + r->consul_tokens > 0)
        printf("Consul data: %" PRIu64 " key%s, %" PRIu64 " service instance%s, %" PRIu64
               " session%s, %" PRIu64 " token%s\n",
               COUNTED(r->consul_keys), COUNTED(r->consul_instances), COUNTED(r->consul_sessions),
               COUNTED(r->consul_tokens));
}

static void print_users(const struct database *database)
{
    char notice[ACCESS_NOTICE_SIZE];
    access_notice(database, mem_system(), notice);
    if (notice[0] != '\0')
        puts(notice);
}

static void print_passwords(const struct restored *r, bool has_hash)
{
    bool replaced = has_hash && r->has_root;
    if (replaced)
        puts("Root has the password from --root-password-hash-file.");
    else if (has_hash)
        puts("The backup has no user root, so no password was replaced.");
    if (r->users > (replaced ? 1 : 0))
        printf("%s users have the passwords that they had when the backup was taken.\n",
               replaced ? "The other" : "All");
    if (r->has_root && !has_hash)
        puts("To replace root's password, restore all members with --root-password-hash-file.");
}

static enum exit_code restore(const struct database *database, const struct options *options)
{
    char why[1024];
    char named[IDENTITY_NAME_MAX + 8];
    char root_hash[ROOT_HASH_SIZE + 1];
    struct text error = text_of(why, sizeof why);
    struct restored restored;
    struct identity identity;
    const char *directory = options_string(options, "data-dir");
    const char *hash_file = options_string(options, "root-password-hash-file");
    struct database_change change = {.keep_revisions = options_bool(options, "keep-revisions"),
                                     .bump = options_number(options, "bump-revision"),
                                     .mark_compacted = options_bool(options, "mark-compacted"),
                                     .lease_checkpoints =
                                         options_bool(options, "lease-checkpoints"),
                                     .compression = options_string(options, "value-compression"),
                                     .root_hash = hash_file[0] != '\0' ? root_hash : NULL};
    snprintf(named, sizeof named, "%s.etcd", options_string(options, "name"));
    if (directory[0] == '\0')
        directory = named;
    struct member_bootstrap bootstrap = {.name = options_string(options, "name"),
                                         .cluster = options_file(options, "initial-cluster"),
                                         .token = options_string(options, "initial-cluster-token"),
                                         .engine = options_string(options, "engine")};
    bootstrap.peer_urls.of =
        options_list(options, "initial-advertise-peer-urls", &bootstrap.peer_urls.count);
    if (!bootstrap_identity(&bootstrap, &identity, &error))
        return usage_error(options, "%s", why);
    if ((change.root_hash != NULL && !root_hash_read(hash_file, root_hash, &error)) ||
        !restore_directory(database, &change, directory, &identity, &error, &restored)) {
        print_safely(stderr, "synod snapshot: %s\n", why);
        return EXIT_CODE_FAILED;
    }
    if (change.keep_revisions && change.bump > 0 && !change.mark_compacted)
        fputs("Without --mark-compacted, watchers are not told to read the keys again.\n", stderr);
    if (!database->summed)
        fputs("warning: this file has no checksum, like a database from etcd's data directory. If "
              "that etcd was killed or crashed, the file can lack acknowledged writes that are "
              "only in its WAL. To include them, start etcd again, run `etcdctl snapshot save`, "
              "and restore that snapshot instead\n",
              stderr);
    warn_of_shards(restored.referrals);
    print_safely(stdout, "Restored %" PRIu64 " key%s", COUNTED(restored.keys));
    if (restored.streams > 0)
        printf(", %" PRIu64 " stream%s", COUNTED(restored.streams));
    printf("%s %" PRIu64 " lease%s", restored.znodes > 0 ? "," : " and", COUNTED(restored.leases));
    if (restored.znodes > 0)
        printf(" and %" PRIu64 " znode%s", COUNTED(restored.znodes));
    print_safely(stdout, " into %s, at revision %" PRId64 ".\n", directory, restored.revision);
    if (!change.keep_revisions)
        puts("When the cluster starts, it raises the revision and discards the history.");
    print_consul_data(&restored);
    print_users(database);
    print_passwords(&restored, change.root_hash != NULL);
    if (restored.compressed)
        puts("Values are compressed. Restore all members with the same --value-compression.");
    print_safely(stdout, "Start the member with:\nsynod serve --name %s --data-dir %s ...\n",
                 options_string(options, "name"), directory);
    return EXIT_CODE_OK;
}

static enum exit_code with_file(const struct options *options)
{
    const char *verb = options->arguments[0];
    const char *path = options->arguments[1];
    bool unchecked = options_bool(options, "skip-hash-check");
    char why[PATH_MAX + 256];
    struct text error = text_of(why, sizeof why);
    struct database database;
    struct restored found;
    if (!backup_file_open(path, unchecked, &database, &error)) {
        print_safely(stderr, "synod snapshot: %s\n", why);
        return EXIT_CODE_FAILED;
    }
    if (strcmp(verb, "status") == 0)
        return show_status(path, &database, options_bool(options, "json"));
    if (!database.summed && !unchecked)
        return complain(path, "has no checksum, so it may be truncated. For a file copied from "
                              "etcd's data directory, add --skip-hash-check");
    if (strcmp(verb, "restore") == 0)
        return restore(&database, options);
    if (!restore_try(&database, &error, &found))
        return complain(path, why);
    print_safely(stdout,
                 "%s can be restored: revision %" PRId64 ", %" PRIu64 " key%s, %" PRIu64
                 " lease%s, %" PRIu32 " user%s",
                 path, found.revision, COUNTED(found.keys), COUNTED(found.leases),
                 COUNTED(found.users));
    if (found.streams > 0)
        printf(", %" PRIu64 " stream%s", COUNTED(found.streams));
    if (found.znodes > 0)
        printf(", %" PRIu64 " znode%s", COUNTED(found.znodes));
    putchar('\n');
    print_consul_data(&found);
    return EXIT_CODE_OK;
}

/* Only saving needs a cluster. */
static enum exit_code run(struct options *options)
{
    const char *verb = options->arguments[0];
    warn_unless_verb(options,
                     "data-dir name initial-cluster initial-cluster-token "
                     "initial-advertise-peer-urls engine bump-revision mark-compacted "
                     "keep-revisions lease-checkpoints value-compression root-password-hash-file",
                     "restore");
    warn_unless_verb(options, "skip-hash-check", "status verify restore");
    if (strcmp(verb, "status") == 0 || strcmp(verb, "verify") == 0 || strcmp(verb, "restore") == 0)
        return with_file(options);
    return strcmp(verb, "save") == 0
               ? save(options)
               : usage_error(options, "unknown action \"%s\": use save, status, verify or restore",
                             verb);
}

const struct subcommand cmd_snapshot = {&spec, .run = run};
