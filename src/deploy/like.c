/* `synod init --like`: a new cluster that the clients of another one can use, such as the target of
 * a split. It shares how clients log in, and nothing that identifies a cluster or its members.
 * Everything is read and checked before the new directory is created. */
#include "deploy/init.h"

#include <sys/stat.h>

static bool is_same_directory(const char *a, const char *b)
{
    struct stat one;
    struct stat other;
    return stat(a, &one) == 0 && stat(b, &other) == 0 && one.st_dev == other.st_dev &&
           one.st_ino == other.st_ino;
}

bool like_read(struct init *init)
{
    struct init *like = init->like;
    if (is_same_directory(init->directory, like->directory))
        return text_fail(&init->error, "the new cluster needs its own directory, as in: synod init "
                                       "orders --like prod m1=10.0.1.1");
    if (init_exists(init, DESCRIPTION_FILE))
        return text_fail(&init->error,
                         "%s already describes a cluster, and --like only creates one. To update "
                         "it, leave out --like; for another cluster, choose a new directory",
                         init->directory);
    if (init_exists(init, "."))
        return text_fail(&init->error,
                         "%s exists, and --like needs a new directory. Choose another name, or "
                         "delete it if an interrupted run left it",
                         init->directory);
    if (init_exists(like, DESCRIPTION_FILE) &&
        !description_read(like->directory, init->serve, &like->description, &init->error))
        return false;
    return like->description.recorded[RECORDED_CLIENT_CA].text != NULL ||
           text_fail(&init->error,
                     "--like %s: that is not a directory that synod init has written. Name the one "
                     "with the first cluster's " DESCRIPTION_FILE " and " SECRETS,
                     like->directory);
}

bool like_shares_setting(const struct description *like, const struct described_value *setting)
{
    const char *name = setting->name;
    for (size_t i = 0; strncmp(name, "listen-", 7) == 0 && i < like->members_count; i++)
        if (strstr(setting->text, like->members[i].host) != NULL)
            return false;
    if (strcmp(name, "auth-token") == 0)
        return strcmp(setting->text, "simple") == 0; /* the other type names signing keys */
    return strncmp(name, "peer-", 5) != 0 && strcmp(name, "host-whitelist") != 0;
}

static bool are_equal(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) == 0;
}

bool like_check(struct init *init)
{
    const struct description *d = &init->description;
    const struct description *other = &init->like->description;
    for (size_t i = 0; i < d->members_count; i++)
        for (size_t k = 0; k < other->members_count; k++)
            if (are_equal(d->members[i].host, other->members[k].host))
                return text_fail(&init->error,
                                 "%s is the host of %s in %s; the new cluster needs its own hosts",
                                 d->members[i].host, other->members[k].name, other->path);
    if (are_equal(d->archive_host.text, other->archive_host.text))
        return text_fail(&init->error,
                         "%s runs the archiver of %s, and a host has only one; choose another "
                         "--archive-host",
                         d->archive_host.text, other->path);
    return !are_equal(d->archive.text, other->archive.text) || d->archive.text[0] == '/' ||
           text_fail(&init->error, "%s is the archive of %s; choose another --archive",
                     d->archive.text, other->path);
}

/* Root comes after the described users. */
static const char *user_at(const struct description *d, size_t index)
{
    return index < d->users_count ? d->users[index].name : "root";
}

static bool require(struct init *like, const char *name)
{
    return init_exists(like, name) ||
           text_fail(&like->error,
                     "%s is missing, and --like must copy it. Restore it from your copy of that "
                     "folder; for a user that is new in " DESCRIPTION_FILE ", run: synod init %s",
                     init_path(like, name), like->directory);
}

bool like_open_secrets(struct init *init)
{
    struct init *like = init->like;
    const struct description *d = &like->description;
    const struct described_value *recorded = &d->recorded[RECORDED_CLIENT_CA];
    const char *password;
    bool good = require(like, SECRETS "/client-ca.crt") &&
                require(like, SECRETS "/client-ca.key") &&
                ca_open(like, "client-ca", &like->client_ca) &&
                (strcmp(ca_fingerprint(like, &like->client_ca), recorded->text) == 0 ||
                 description_fail(d, recorded->line, &like->error,
                                  "%s does not match %s. Restore that cluster's file",
                                  init_path(like, SECRETS "/client-ca.crt"), recorded->name));
    for (size_t i = 0; good && i <= d->users_count; i++)
        good = require(like, init_format(like, SECRETS "/%s.password", user_at(d, i))) &&
               secrets_password(like, user_at(d, i), &password);
    return good || text_fail(&init->error, "%s", like->error.data);
}

static bool copy_if_present(struct init *init, const char *stem, const char *ending)
{
    const char *name = init_format(init, SECRETS "/%s.%s", stem, ending);
    const char *text;
    if (!init_read(init->like, name, &text))
        return text_fail(&init->error, "%s", init->like->error.data);
    return text == NULL || init_write(init, name, text, 0600);
}

bool like_copy_secrets(struct init *init)
{
    const struct description *d = &init->description;
    bool good = init_folder(init, SECRETS) && copy_if_present(init, "client-ca", "key") &&
                copy_if_present(init, "client-ca", "crt");
    for (size_t i = 0; good && i <= d->users_count; i++)
        good = copy_if_present(init, user_at(d, i), "password") &&
               copy_if_present(init, user_at(d, i), "key") &&
               copy_if_present(init, user_at(d, i), "crt");
    return good;
}

void like_report(struct init *init)
{
    const struct description *other = &init->like->description;
    for (size_t i = 0; i < other->settings_count; i++)
        if (!like_shares_setting(other, &other->settings[i]))
            print_safely(stderr,
                         "synod init: warning: %s:%zu: %s was not copied, because it names that "
                         "cluster's own keys or hosts. If this cluster needs it, add it to %s\n",
                         other->path, other->settings[i].line, other->settings[i].name,
                         init->description.path);
    if (other->archive.text != NULL && init->description.archive.text == NULL)
        print_safely(stderr,
                     "synod init: warning: the archive of %s does not cover this cluster; add one "
                     "with --archive\n",
                     init->like->directory);
    print_safely(stdout,
                 "It has the client CA, users, passwords and settings of %s. Make later changes to "
                 "those in both directories.\nUsers, roles, tokens and limits that you added with "
                 "other commands are not copied.\n",
                 init->like->directory);
}
