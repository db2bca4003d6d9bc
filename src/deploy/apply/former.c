/* Finds and retires former hosts (former.h). Such a host may belong to others by now. So it gets a
 * script without any secret, and that script first checks whose service it has found. */
#include "deploy/apply/former.h"

#include "deploy/apply/checkout.h"
#include "deploy/apply/remote.h"
#include "deploy/apply/ssh.h"
#include "deploy/init.h"

#include <unistd.h>

#define MEMBER_KIND "member"

/* --- Which hosts ------------------------------------------------------------------------------ */

static const char *fact_of_host(struct apply *apply, const char *kind, const char *host)
{
    return arena_print(&apply->arena, "%s %s", kind, host);
}

/* Without archive-host, the operator installs the archiver, and may have left it where it was. */
static bool is_described(const struct apply *apply, const char *kind, const char *host)
{
    const struct description *description = &apply->description;
    if (strcmp(kind, ARCHIVER_NAME) == 0) {
        const char *listed = description->archive_host.text;
        return description->archive.text != NULL && (listed == NULL || strcmp(listed, host) == 0);
    }
    for (size_t i = 0; i < description->members_count; i++) {
        if (strcmp(description->members[i].host, host) == 0)
            return true;
    }
    return false;
}

/* NULL: it is invalid. */
static const char *host_of_url(struct apply *apply, const char *url)
{
    struct net_address address;
    if (net_address_parse(url, &address) != NULL || address.local)
        return nullptr;
    return arena_print(&apply->arena, "%s", address.host);
}

/* The record comes from other machines, so its text is checked before ssh gets it. */
static void add_host(struct apply *apply, struct lines *hosts, const char *kind, const char *typed)
{
    char host[NET_HOST_MAX];
    if (typed == nullptr || host_problem(typed, host) != NULL || lines_have(hosts, host))
        return;
    if (!lines_have(&apply->retired, fact_of_host(apply, kind, host)))
        lines_add(&apply->arena, hosts, host);
}

/* Release 0.8 recorded no hosts. Its record has the members, and DIR/bootstrapped the archiver. */
static void add_unrecorded(struct apply *apply, struct lines *hosts, const char *kind)
{
    const struct facts *facts = &apply->copies.history.facts;
    if (strcmp(kind, ARCHIVER_NAME) == 0) {
        const struct lines named = record_lines(apply, ARCHIVER_NAME);
        const char *last = named.count > 0 ? named.of[named.count - 1] : nullptr;
        if (last != nullptr &&
            facts_find(facts, FACT_HOST, fact_of_host(apply, kind, last)) == NULL)
            add_host(apply, hosts, kind, last);
        return;
    }
    for (size_t i = 0; i < facts->count; i++) {
        const struct fact *fact = &facts->of[i];
        const char *url = strchr(fact->text, '(');
        if (fact->kind != FACT_MEMBER || fact->until != 0 || url == nullptr)
            continue;
        url = arena_string(&apply->round, bytes_of(url + 1, strcspn(url + 1, ")")));
        add_host(apply, hosts, kind, host_of_url(apply, url));
    }
}

/* The hosts that may have the secrets of this kind of service. */
static struct lines installed_hosts(struct apply *apply, const char *kind)
{
    const struct facts *facts = &apply->copies.history.facts;
    struct bytes start = bytes_text(fact_of_host(apply, kind, ""));
    struct lines hosts = {0};
    for (size_t i = 0; i < facts->count; i++) {
        const struct fact *fact = &facts->of[i];
        if (fact->kind == FACT_HOST && fact->until == 0 &&
            bytes_begin(bytes_text(fact->text), start))
            add_host(apply, &hosts, kind, fact->text + start.size);
    }
    if (apply->ssh)
        add_unrecorded(apply, &hosts, kind);
    return hosts;
}

static struct lines former_hosts(struct apply *apply, const char *kind)
{
    const struct lines installed = installed_hosts(apply, kind);
    struct lines former = {0};
    for (size_t i = 0; i < installed.count; i++) {
        if (!is_described(apply, kind, installed.of[i]))
            lines_add(&apply->arena, &former, installed.of[i]);
    }
    return former;
}

static void add_facts(struct apply *apply, struct facts *facts, const char *kind,
                      const struct lines *hosts)
{
    for (size_t i = 0; i < hosts->count; i++)
        facts_add(facts, &apply->round,
                  (struct fact){FACT_HOST, .text = fact_of_host(apply, kind, hosts->of[i])});
}

void former_add_facts(struct apply *apply, struct facts *facts)
{
    struct lines members = installed_hosts(apply, MEMBER_KIND);
    struct lines archivers = installed_hosts(apply, ARCHIVER_NAME);
    for (size_t i = 0; apply->ssh && i < apply->description.members_count; i++)
        add_host(apply, &members, MEMBER_KIND, apply->description.members[i].host);
    if (apply->archiver_reached)
        add_host(apply, &archivers, ARCHIVER_NAME, apply->description.archive_host.text);
    add_facts(apply, facts, MEMBER_KIND, &members);
    add_facts(apply, facts, ARCHIVER_NAME, &archivers);
}

static bool runs_a_member(struct apply *apply, const char *host)
{
    for (size_t i = 0; i < apply->view.members_count; i++) {
        const char *other = host_of_url(apply, apply->view.members[i].peer_url);
        if (other != nullptr && strcmp(other, host) == 0)
            return true;
    }
    return false;
}

static bool retires(const struct apply *apply)
{
    return apply->ssh && apply->prune;
}

void former_note(struct apply *apply)
{
    struct arena *arena = &apply->round;
    const struct lines members = former_hosts(apply, MEMBER_KIND);
    const struct lines archivers = former_hosts(apply, ARCHIVER_NAME);
    for (size_t i = 0; !retires(apply) && i < members.count; i++) {
        if (!runs_a_member(apply, members.of[i]))
            lines_add(arena, &apply->notes,
                      arena_print(arena,
                                  "the former host %s may still have a member's keys, which --ssh "
                                  "--prune erases",
                                  members.of[i]));
    }
    for (size_t i = 0; !retires(apply) && i < archivers.count; i++)
        lines_add(arena, &apply->unlisted,
                  arena_print(arena,
                              "the login and the archive key of the former archiver on %s, which "
                              "--ssh --prune removes",
                              archivers.of[i]));
}

/* --- The archiver's password ------------------------------------------------------------------ */

static void open_directory(struct apply *apply, struct init *ret_init, char error[PATH_MAX])
{
    *ret_init = (struct init){.directory = apply->directory, .error = text_of(error, PATH_MAX)};
    arena_init(&ret_init->arena, session_mem());
}

static bool close_directory(struct apply *apply, struct init *init, bool good)
{
    arena_release(&init->arena);
    return good || text_fail(&apply->why, "%s", init->error.data);
}

/* Backups must not end for a new host that cannot take over. */
static bool can_leave_archivers(struct apply *apply)
{
    const char *successor = apply->description.archive_host.text;
    if (!retires(apply) || !apply->has_quorum || former_hosts(apply, ARCHIVER_NAME).count == 0)
        return false;
    bool is_reachable = apply->dry_run || successor == NULL || ssh_connect(apply, successor) == 0;
    text_cut(&apply->why, 0); /* the install reports it */
    return is_reachable;
}

static bool write_password(struct apply *apply)
{
    char error[PATH_MAX];
    char ignored[REMINDERS_SIZE]; /* the run has these reminders already */
    struct text reminders = text_of(ignored, sizeof ignored);
    struct init init;
    open_directory(apply, &init, error);
    if (!close_directory(apply, &init, secrets_replace_password(&init, ARCHIVER_NAME)))
        return false;
    apply->checkout.secrets = (struct facts){0};
    lines_add(&apply->arena, &apply->next,
              arena_print(&apply->arena,
                          "The archiver has a new password. Put %s/" SECRETS "/" ARCHIVER_NAME
                          ".password into every copy of the secrets.",
                          apply->directory));
    return init_update(apply->directory, apply->description.serve, &reminders) == EXIT_CODE_OK ||
           text_fail(&apply->why, "cannot update the archiver's folder; see the message above.");
}

/* The former host may have been copied, so erasing its password is not enough. A pipeline brings
 * the new one itself, because it would lose a file that is written here. */
bool former_replace_password(struct apply *apply)
{
    size_t index = apply->description.users_count;
    if (apply->description.archive.text == NULL || !can_leave_archivers(apply))
        return true;
    if (!apply->dry_run && checkout_password(apply, index) != PASSWORD_CHANGED &&
        !write_password(apply))
        return false;
    apply->archiver_moves = true;
    apply->passwords[index] = PASSWORD_FAILS;
    return true;
}

/* --- Retiring --------------------------------------------------------------------------------- */

/* The arguments of the script's --retire and --spare. */
struct marks {
    const char *own;
    const char *spared;
};

static const char *with_mark(struct apply *apply, const char *marks, const char *mark)
{
    return arena_print(&apply->arena, "%s,%.16s", marks, mark);
}

/* A member is this cluster's if it has the token. One with a listed peer URL stays. */
static struct marks member_marks(struct apply *apply)
{
    const struct description *description = &apply->description;
    struct marks marks = {short_hash(&apply->arena, description->recorded[RECORDED_TOKEN].text),
                          "none"};
    for (size_t i = 0; i < description->members_count; i++)
        marks.spared = with_mark(apply, marks.spared,
                                 short_hash(&apply->arena, description->members[i].peer_url));
    return marks;
}

/* An archiver is this cluster's if it has one of its keys. A key that DIR lacks stays, because it
 * may be the last one that can read an old archive. */
static struct marks archiver_marks(struct apply *apply)
{
    const struct facts *facts = &apply->copies.history.facts;
    const struct lines files = secrets_named(apply, "archive.key");
    struct marks marks = {"none", "none"};
    char error[PATH_MAX];
    struct init init;
    open_directory(apply, &init, error);
    for (size_t i = 0; i < files.count; i++) {
        const char *key = secrets_archive_key(&init, files.of[i]);
        if (key != nullptr)
            marks.own = with_mark(apply, marks.own, short_hash(&apply->arena, key));
    }
    (void)close_directory(apply, &init, true);
    for (size_t i = 0; i < facts->count; i++) {
        const char *sum = strchr(facts->of[i].text, '(');
        if (facts->of[i].kind != FACT_ARCHIVE_KEY || sum == nullptr ||
            strspn(sum + 1, "0123456789abcdef") != 16)
            continue;
        if (strstr(marks.own, with_mark(apply, "", sum + 1)) == nullptr)
            marks.spared = with_mark(apply, marks.spared, sum + 1);
    }
    return marks;
}

static enum remote_result run_script(struct apply *apply, bool is_archiver, const char *host)
{
    const struct marks marks = is_archiver ? archiver_marks(apply) : member_marks(apply);
    const char *const arguments[] = {"--retire", marks.own, "--spare", marks.spared, nullptr};
    char error[PATH_MAX];
    struct init init;
    open_directory(apply, &init, error);
    bool written = folders_write_former(&init, host, is_archiver);
    enum remote_result result = REMOTE_FAILED;
    if (written)
        result = remote_install(apply, FORMER_FOLDER, host, arguments, nullptr);
    folders_remove_former(&init);
    (void)close_directory(apply, &init, written);
    return result;
}

static const char *advice_for(struct apply *apply, bool is_archiver, const char *host)
{
    const char *remedy = "If others may have its disk, replace the CAs (tls.md).";
    if (is_archiver && apply->description.client_certificates)
        remedy = "If others may have its disk, replace the CAs (tls.md) and the archive key "
                 "(archive.md).";
    else if (is_archiver)
        remedy = "If others may have its disk, change the archive key (archive.md).";
    return arena_print(&apply->arena,
                       "The former host %s still has its keys and its data. If it returns, run "
                       "`systemctl disable --now %s` there, and erase %s in " HOST_FILES ". %s",
                       host, is_archiver ? "synod-archive" : "synod",
                       is_archiver ? "archive*" : "peer.key, server.key and root.hash", remedy);
}

/* A lost host is the usual reason for --prune, so one that ssh cannot reach is named only once. */
static bool retire(struct apply *apply, const char *kind, const char *host)
{
    bool is_archiver = strcmp(kind, ARCHIVER_NAME) == 0;
    remote_say(apply, "%s the former %s on %s, and %s its secrets there",
               apply->dry_run ? "would stop" : "stopping", kind, host,
               apply->dry_run ? "erase" : "erasing");
    if (apply->dry_run)
        return true;
    enum remote_result result = run_script(apply, is_archiver, host);
    if (result != REMOTE_DONE && result != REMOTE_UNREACHABLE && !apply->overwrite)
        return text_fail(&apply->why,
                         "\nThat host may still have its secrets. Fix the cause, and run this "
                         "command again. To leave the host as it is, add --overwrite.");
    if (result == REMOTE_DONE) {
        apply->sent = true;
        report_made(apply, arena_print(&apply->arena, "retire the %s on %s", kind, host));
    } else {
        remote_say(apply, "skipped %s: %s", host, apply->why.data);
        lines_add(&apply->arena, &apply->next, advice_for(apply, is_archiver, host));
    }
    text_cut(&apply->why, 0);
    lines_add(&apply->arena, &apply->retired, fact_of_host(apply, kind, host));
    return checkout_record(apply);
}

bool former_retire_archivers(struct apply *apply)
{
    const struct lines hosts = former_hosts(apply, ARCHIVER_NAME);
    bool has_new_password = apply->description.archive.text == NULL || apply->archiver_moves;
    bool good = true;
    if (!has_new_password || !can_leave_archivers(apply))
        return true;
    for (size_t i = 0; good && i < hosts.count; i++)
        good = retire(apply, ARCHIVER_NAME, hosts.of[i]);
    return good;
}

bool former_retire_members(struct apply *apply)
{
    const struct lines hosts = former_hosts(apply, MEMBER_KIND);
    bool good = true;
    if (!retires(apply) || !apply->has_quorum)
        return true;
    for (size_t i = 0; good && i < hosts.count; i++) {
        if (apply->dry_run || !runs_a_member(apply, hosts.of[i]))
            good = retire(apply, MEMBER_KIND, hosts.of[i]);
    }
    return good;
}
