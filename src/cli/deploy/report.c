/* Tells the operator which folders to install, and which command comes next. */
#include "cli/deploy/init.h"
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

static void print_install(struct init *init, const char *folder, const char *host, bool *first)
{
    if (!init_exists(init, mark_of(init, folder)))
        return;
    if (*first)
        printf("\nInstall these folders, one host at a time. Each host needs Synod's package.\n");
    *first = false;
    const char *target = init_format(init, strchr(host, ':') != NULL ? "'[%s]:'" : "%s:", host);
    printf("  scp -r %s %s && ssh -t %s sudo %s/install\n", word_for(init, folder), target, host,
           folder);
}

static bool is_described(const struct description *d, const char *name)
{
    for (size_t i = 0; i < d->members_count; i++)
        if (strcmp(d->members[i].name, name) == 0)
            return true;
    return false;
}

/* The names of the folders of members that are no longer described; "" if there is none. */
static const char *former_members(struct init *init)
{
    const char *names = "";
    struct dirent **entries;
    int count = scandir(init->directory, &entries, NULL, alphasort);
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        if (member_name_problem(name) == NULL && !is_described(&init->description, name) &&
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

void init_warn(struct init *init)
{
    if (ca_expires_soon(&init->client_ca) || ca_expires_soon(&init->peer_ca))
        print_safely(stderr,
                     "synod init: warning: a CA in %s expires within %d days, and its certificates "
                     "with it; replace the CA\n",
                     init_path(init, SECRETS), RENEW_DAYS);
    if (init->description.archive.text == NULL &&
        init_exists(init, ARCHIVER_NAME "/" ARCHIVER_SETTINGS))
        print_safely(stderr,
                     "synod init: warning: the description has no archive, so %s is no longer "
                     "updated; stop synod-archive on its host, and delete that folder\n",
                     init_path(init, ARCHIVER_NAME));
}

bool init_report(struct init *init)
{
    const struct description *d = &init->description;
    bool bootstrapped = init_exists(init, "bootstrapped");
    const char *former = former_members(init);
    bool none = true;
    print_safely(stdout, "%s describes %zu member%s, %zu user%s besides root, and %s archive.\n",
                 d->path, d->members_count, d->members_count == 1 ? "" : "s", d->users_count,
                 d->users_count == 1 ? "" : "s", d->archive.text != NULL ? "an" : "no");
    for (size_t i = 0; i < d->members_count; i++)
        print_install(init, d->members[i].name, d->members[i].host, &none);
    if (d->archive.text != NULL)
        print_install(init, ARCHIVER_NAME,
                      d->archive_host.text != NULL ? d->archive_host.text : "ARCHIVER_HOST", &none);
    if (none)
        printf("No host's folder has changed since the last run.\n");
    if (init->users_certified)
        printf("Users have new certificates in %s. Give them to their applications.\n",
               word_for(init, SECRETS));
    printf("\nThen run:\n  synod apply %s%s\n", word_for(init, NULL),
           !bootstrapped       ? " --bootstrap"
           : former[0] != '\0' ? " --prune"
                               : "");
    if (former[0] != '\0')
        printf("No longer described: %s. After that command, run `systemctl disable --now synod` "
               "on each such host, unless it now runs a described member. Then delete the "
               "old folder here.\n",
               former);
    if (!bootstrapped)
        print_logins(init);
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
    return true;
}
