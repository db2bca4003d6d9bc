/* Tells the operator which folders to install, and which command comes next. */
#include "deploy/init.h"
#include "terminal/terminal.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

static const char *mark_of(struct init *init, const char *folder)
{
    return init_format(init, "%s/" UNREPORTED, folder);
}

/* As a word of a command. */
static const char *word_for(struct init *init, const char *name)
{
    const char *path = name != NULL ? init_path(init, name) : init->directory;
    bool misread = path[0] == '-' || path[strcspn(path, ":/")] == ':'; /* scp: HOST:PATH */
    return init_quote(init, init_format(init, "%s%s", misread ? "./" : "", path));
}

/* Appends the folder's name and the commands that install it, if it has changed. */
static void note_changed(struct init *init, const char *folder, const char *host,
                         const char **names, const char **commands)
{
    if (!init_exists(init, mark_of(init, folder)))
        return;
    const char *target = init_format(init, strchr(host, ':') != NULL ? "'[%s]:'" : "%s:", host);
    *names = init_format(init, "%s%s%s", *names, **names != '\0' ? ", " : "", folder);
    *commands = init_format(init, "%s  scp -r %s %s && ssh -t %s sudo %s/install\n", *commands,
                            word_for(init, folder), target, host, folder);
}

static void print_next_step(struct init *init, const char *flag)
{
    const struct description *d = &init->description;
    const char *names = "";
    const char *commands = "";
    const char *archive_host = d->archive_host.text;
    for (size_t i = 0; i < d->members_count; i++)
        note_changed(init, d->members[i].name, d->members[i].host, &names, &commands);
    if (d->archive.text != NULL)
        note_changed(init, ARCHIVER_NAME, archive_host != NULL ? archive_host : "ARCHIVER_HOST",
                     &names, &commands);
    if (names[0] == '\0')
        printf("No host's folder has changed since the last run.\n");
    else
        printf("Changed folders: %s.\n", names);
    printf("\nEach host needs Synod's package, and an ssh login with sudo. Then run:\n"
           "  synod apply %s --ssh%s\n",
           word_for(init, NULL), flag);
    if (d->archive.text != NULL && archive_host == NULL)
        printf("That installs the archiver only if you first name its host: synod init %s "
               "--archive-host HOST\n",
               word_for(init, NULL));
    if (names[0] != '\0')
        printf(
            "\nOr install the folders yourself, one host at a time, and then leave out --ssh:\n%s",
            commands);
}

/* The names of the folders of members that are no longer described; "" if there is none. */
static const char *former_members(struct init *init)
{
    const char *names = "";
    struct dirent **entries;
    int count = scandir(init->directory, &entries, NULL, alphasort);
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        if (member_name_problem(name) == NULL &&
            description_member(&init->description, name) == SIZE_MAX &&
            init_exists(init, init_format(init, "%s/" MEMBER_SETTINGS, name)))
            names = init_format(init, "%s%s%s", names, names[0] != '\0' ? ", " : "", name);
        free(entries[i]);
    }
    if (count >= 0)
        free(entries);
    return names;
}

static void print_logins(struct init *init)
{
    const struct description *d = &init->description;
    const char *user = d->users_count > 0 ? d->users[0].name : "root";
    printf("\nAfter that, clients log in as follows. The passwords and client-ca.crt are in %s.\n"
           "  synod, etcdctl  . %s\n"
           "  etcd libraries  the user's name and password\n"
           "  Redis           AUTH %s PASSWORD\n"
           "  ZooKeeper       addauth synod %s:PASSWORD (the prefix app/ does not cover the znode "
           "/app)\n"
           "  Consul          a token, which root creates with: synod user token add %s\n"
           "ZooKeeper and Consul also need listen-zookeeper-urls or listen-consul-urls under "
           "settings.\n",
           word_for(init, SECRETS), word_for(init, init_format(init, "%s.env", user)), user, user,
           user);
}

static void print_dashboard(struct init *init)
{
    const struct description *d = &init->description;
    printf("\nThe dashboard is at %s/, and on every other member.\nThe browser must trust %s%s.\n",
           d->members[0].client_url, word_for(init, SECRETS "/client-ca.crt"),
           d->client_certificates ? ", and needs a user's certificate" : "");
}

static void warn_of_others(struct init *init, const struct ca *ca, const char *power)
{
    if (ca->others[0] != '\0')
        print_safely(stderr,
                     "synod init: warning: members also trust %s, whose certificates can %s. Once "
                     "nothing depends on that, remove it from %s\n",
                     ca->others, power,
                     init_path(init, init_format(init, SECRETS "/%s.crt", ca->name)));
}

void init_warn(struct init *init)
{
    if (init->description.client_certificates)
        warn_of_others(init, &init->client_ca,
                       "log in as any user, including root, without a password");
    warn_of_others(init, &init->peer_ca, "connect to the peer port");
    if (init->client_ca.refusal != NULL)
        print_safely(
            stderr,
            "synod init: warning: strict clients, such as Python 3.13, will refuse the "
            "members' certificates: %s. Correct the CAs in %s, and run synod init --renew\n",
            init->client_ca.refusal, init_path(init, SECRETS "/client-ca.crt"));
    if (ca_expires_soon(&init->client_ca) || ca_expires_soon(&init->peer_ca))
        print_safely(stderr,
                     "synod init: warning: a CA in %s expires within %d days, and its certificates "
                     "with it; replace the CA\n",
                     init_path(init, SECRETS), RENEW_DAYS);
}

void init_remind(struct init *init, struct text *lines)
{
    const char *members = former_members(init);
    if (init_exists(init, UNREPORTED_USERS))
        text_print(lines, "Users have new certificates in %s. Give them to their applications.\n",
                   word_for(init, SECRETS));
    if (members[0] != '\0')
        text_print(lines,
                   "No longer described: %s. `synod apply --ssh --prune` removes such a member, "
                   "and stops it on its host. Then delete its folder here.\n",
                   members);
    if (init->description.archive.text == NULL &&
        init_exists(init, ARCHIVER_NAME "/" ARCHIVER_SETTINGS))
        text_print(lines,
                   "The description has no archive, so %s is no longer updated. `synod apply --ssh "
                   "--prune` stops an archiver that it has installed. Then delete that folder.\n",
                   init_path(init, ARCHIVER_NAME));
}

bool init_report(struct init *init)
{
    const struct description *d = &init->description;
    bool bootstrapped = init_exists(init, "bootstrapped");
    const char *former = former_members(init);
    struct text reminders = text_of(arena_alloc(&init->arena, REMINDERS_SIZE), REMINDERS_SIZE);
    description_warn(d, "init");
    print_safely(stdout, "%s describes %zu member%s, %zu user%s besides root, and %s archive.\n",
                 d->path, COUNTED(d->members_count), COUNTED(d->users_count),
                 d->archive.text != NULL ? "an" : "no");
    if (init->like != NULL)
        like_report(init);
    if (d->client_certificates)
        print_safely(stdout,
                     "Any certificate from the CA %s logs in as the user in its common name, "
                     "without a password.\n",
                     ca_subject(init, init->client_ca.certificate));
    print_next_step(init, !bootstrapped ? " --bootstrap" : former[0] != '\0' ? " --prune" : "");
    init_remind(init, &reminders);
    if (reminders.size > 0)
        printf("\n%s", reminders.data);
    if (!bootstrapped)
        print_logins(init);
    print_dashboard(init);
    if (init_exists(init, mark_of(init, SECRETS)))
        printf("\nKeep a copy of %s in a safe place.\nIt has new secrets, which git ignores, and "
               "which cannot be made again.\n",
               word_for(init, SECRETS));
    if (fflush(stdout) != 0 || ferror(stdout))
        return text_fail(&init->error, "cannot print the next steps: %s", strerror(errno));
    for (size_t i = 0; i < d->members_count; i++)
        (void)unlink(init_path(init, mark_of(init, d->members[i].name)));
    (void)unlink(init_path(init, mark_of(init, ARCHIVER_NAME)));
    (void)unlink(init_path(init, mark_of(init, SECRETS)));
    (void)unlink(init_path(init, UNREPORTED_USERS));
    return true;
}
