/* Writes what leaves the operator's machine: a folder for each host, and a file for each user. */
#include "deploy/init.h"
#include "terminal/terminal.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#define HEADER                                                                                     \
    "# Written by synod init. To change it, edit cluster.yaml, and run synod init again.\n"
#define ARCHIVER_METRICS_PORT 23792u
#define MEMBER_FILES "client-ca.crt peer-ca.crt root.hash server.key server.crt peer.key peer.crt"
#define ARCHIVER_FILES "archive.key archiver-ca.crt"
#define ARCHIVER_FILES_CERTIFIED ARCHIVER_FILES " archiver.key archiver.crt"

extern const struct bytes install_script; /* install.sh */

static const char *within(struct init *init, const char *folder, const char *name)
{
    return init_format(init, "%s/%s", folder, name);
}

/* Is it missing, empty, or a member's folder? */
static bool is_available(struct init *init, const char *name, const char *settings)
{
    if (init_exists(init, within(init, name, UNREPORTED)) ||
        init_exists(init, within(init, name, settings)) ||
        init_exists(init, within(init, name, "peer.key")))
        return true;
    DIR *folder = opendir(init_path(init, name));
    if (folder == NULL)
        return errno == ENOENT;
    const struct dirent *entry = readdir(folder);
    while (entry != NULL && entry->d_name[0] == '.')
        entry = readdir(folder);
    bool empty = entry == NULL;
    closedir(folder);
    return empty;
}

static bool check_folder(struct init *init, const char *name, const char *settings, size_t line)
{
    return is_available(init, name, settings) ||
           description_fail(&init->description, line, &init->error,
                            "%s exists, and is not a folder that synod init wrote; move it away",
                            init_path(init, name));
}

bool folders_check(struct init *init)
{
    const struct description *d = &init->description;
    for (size_t i = 0; i < d->members_count; i++)
        if (!check_folder(init, d->members[i].name, MEMBER_SETTINGS, d->members[i].line))
            return false;
    return d->archive.text == NULL ||
           check_folder(init, ARCHIVER_NAME, "archive.key", d->archive.line);
}

const char *folders_endpoints(struct init *init)
{
    const struct description *d = &init->description;
    const char *list = d->members[0].client_url;
    for (size_t i = 1; i < d->members_count; i++)
        list = init_format(init, "%s,%s", list, d->members[i].client_url);
    return list;
}

static void begin_folder(struct init *init, const char *folder)
{
    init->watched = folder;
    init->valid_from_s = 0;
    init->valid_until_s = INT64_MAX;
}

/* The script's parameters replace those of install.sh, which end at its first empty line. */
static const char *script_text(struct init *init, const char *name, const char *unit,
                               const char *files, const char *address, const char *archive)
{
    const char *script = arena_string(&init->arena, install_script);
    return init_format(init,
                       "#!/bin/sh\n" HEADER "name=%s\nunit=%s\nfiles=%s\naddress=%s\narchive=%s\n"
                       "valid_from=%" PRIu64 "\nvalid_until=%" PRIu64 "%s",
                       init_format(init, "'%s'", name), unit, init_quote(init, files),
                       init_quote(init, address), init_quote(init, archive), init->valid_from_s,
                       init->valid_until_s, strstr(script, "\n\n"));
}

static bool write_script(struct init *init, const char *folder, const char *unit, const char *files,
                         const char *address, const char *archive)
{
    const char *text = script_text(init, folder, unit, files, address, archive);
    return init_write(init, within(init, folder, "install"), text, 0700);
}

bool folders_write_former(struct init *init, const char *host, bool is_archiver)
{
    const char *text =
        is_archiver ? script_text(init, host, "synod-archive", ARCHIVER_FILES_CERTIFIED, "", "")
                    : script_text(init, host, "synod", MEMBER_FILES, "", "");
    return init_folder(init, FORMER_FOLDER) &&
           init_write(init, FORMER_FOLDER "/install", text, 0700);
}

void folders_remove_former(struct init *init)
{
    (void)unlink(init_path(init, FORMER_FOLDER "/install"));
    (void)unlink(init_path(init, FORMER_FOLDER "/.gitignore"));
    (void)rmdir(init_path(init, FORMER_FOLDER));
}

/* A comment, from which the install script sees that new certificates would drop a name. */
static const char *load_balancer_line(struct init *init)
{
    const struct description *d = &init->description;
    const char *line = "# load-balancer:";
    for (size_t i = 0; i < d->load_balancer_count; i++)
        line = init_format(init, "%s %s", line, d->load_balancer[i]);
    return d->load_balancer_count > 0 ? init_format(init, "%s\n", line) : "";
}

static bool write_member(struct init *init, const struct described_member *member)
{
    const char *name = member->name;
    begin_folder(init, name);
    return init_folder(init, name) &&
           certificate_for_member(init, within(init, name, "server"), &init->client_ca,
                                  member->host) &&
           certificate_for_member(init, within(init, name, "peer"), &init->peer_ca, member->host) &&
           init_write(init, within(init, name, "client-ca.crt"), init->client_ca.trusted, 0600) &&
           init_write(init, within(init, name, "peer-ca.crt"), init->peer_ca.trusted, 0600) &&
           init_write(init, within(init, name, "root.hash"), init->root_hash, 0600) &&
           init_write(init, within(init, name, MEMBER_SETTINGS),
                      init_format(init, HEADER "%s%s", load_balancer_line(init),
                                  settings_of_member(init, member)),
                      0600) &&
           write_script(init, name, "synod", MEMBER_FILES, settings_bound_address(init, member),
                        "");
}

/* On all addresses: the archiver exits if it cannot listen, and its host may be unknown, behind
 * NAT, or a name that only ssh knows. It avoids the ports of a member, which may share the host. */
static const char *archiver_metrics_url(struct init *init)
{
    const struct description *d = &init->description;
    const char *host = d->archive_host.text != NULL ? d->archive_host.text : d->members[0].host;
    const char *taken =
        init_format(init, ":%u:%u:%u", d->client_port, d->peer_port, d->metrics_port);
    unsigned port = ARCHIVER_METRICS_PORT;
    for (size_t i = 0; i < d->settings_count; i++)
        if (strncmp(d->settings[i].name, "listen-", 7) == 0)
            taken = init_format(init, "%s %s", taken, d->settings[i].text);
    while (strstr(taken, init_format(init, ":%u", port)) != NULL)
        port++;
    return init_format(init, "http://%s:%u", strchr(host, ':') != NULL ? "[::]" : "0.0.0.0", port);
}

/* Its files have other names than a member's, because the two may share a host. */
static bool write_archiver(struct init *init)
{
    const struct description *d = &init->description;
    bool certified = d->client_certificates;
    const char *password;
    if (!secrets_password(init, ARCHIVER_NAME, &password))
        return false;
    const char *settings = init_format(
        init,
        HEADER "SYNOD_ARCHIVE=%s\nSYNOD_ARCHIVE_KEY_FILE=" HOST_FILES "archive.key\n"
               "SYNOD_ENDPOINTS=%s\nSYNOD_USER=%s\nSYNOD_CACERT=" HOST_FILES "archiver-ca.crt\n"
               "SYNOD_ARCHIVE_LISTEN_METRICS_URL=%s\n%s",
        init_quote(init, d->archive.text), init_quote(init, folders_endpoints(init)),
        init_quote(init, init_format(init, ARCHIVER_NAME ":%s", password)),
        init_quote(init, archiver_metrics_url(init)),
        certified ? "SYNOD_CERT=" HOST_FILES "archiver.crt\nSYNOD_KEY=" HOST_FILES "archiver.key\n"
                  : "");
    begin_folder(init, ARCHIVER_NAME);
    return init_folder(init, ARCHIVER_NAME) &&
           init_write(init, ARCHIVER_NAME "/archive.key", init->archive_key, 0600) &&
           init_write(init, ARCHIVER_NAME "/archiver-ca.crt", init->client_ca.pem, 0600) &&
           (!certified || certificate_for_user(init, ARCHIVER_NAME "/archiver", ARCHIVER_NAME)) &&
           init_write(init, ARCHIVER_NAME "/" ARCHIVER_SETTINGS, settings, 0600) &&
           write_script(init, ARCHIVER_NAME, "synod-archive",
                        certified ? ARCHIVER_FILES_CERTIFIED : ARCHIVER_FILES, "", d->archive.text);
}

/* A NULL value is unset, so that nothing remains of a file that was sourced earlier. */
static const char *variable(struct init *init, const char *name, const char *value)
{
    if (value == NULL)
        return init_format(init, "unset SYNOD_%s ETCDCTL_%s\n", name, name);
    return init_format(init, "export SYNOD_%s=%s\nexport ETCDCTL_%s=\"$SYNOD_%s\"\n", name,
                       init_quote(init, value), name, name);
}

static bool write_user(struct init *init, const char *user)
{
    bool certified = init->description.client_certificates;
    const char *stem = init_format(init, SECRETS "/%s", user);
    const char *password;
    unsigned written = init->written;
    if (!secrets_password(init, user, &password) ||
        (certified && !certificate_for_user(init, stem, user)))
        return false;
    if (init->written != written && !init_write(init, UNREPORTED_USERS, "", 0600))
        return false;
    stem = within(init, init->absolute, stem);
    const char *text = init_format(
        init,
        "# Written by synod init. Source this file to use synod or etcdctl as %s.\n%s%s%s%s%s%s",
        user, variable(init, "ENDPOINTS", folders_endpoints(init)),
        variable(init, "CACERT", within(init, init->absolute, SECRETS "/client-ca.crt")),
        variable(init, "USER", init_format(init, "%s:%s", user, password)),
        variable(init, "PASSWORD", NULL),
        variable(init, "CERT", certified ? init_format(init, "%s.crt", stem) : NULL),
        variable(init, "KEY", certified ? init_format(init, "%s.key", stem) : NULL));
    return init_write(init, init_format(init, "%s.env", user), text, 0600);
}

/* The file may also have the operator's lines. */
static bool provide_line(struct init *init, const char *name, const char *line)
{
    const char *text;
    if (!init_read(init, name, &text))
        return false;
    text = text != NULL ? text : "";
    const char *lines = init_format(init, "\n%s\n", text);
    if (strstr(lines, init_format(init, "\n%s\n", line)) != NULL ||
        strstr(lines, init_format(init, "\n%s\r\n", line)) != NULL)
        return true;
    const char *gap = text[0] != '\0' && text[strlen(text) - 1] != '\n' ? "\n" : "";
    return init_write(init, name, init_format(init, "%s%s%s\n", text, gap, line), 0644);
}

bool folders_write(struct init *init)
{
    const struct description *d = &init->description;
    /* Each folder has a .gitignore of its own. Two operators both append to `bootstrapped`. */
    bool good = provide_line(init, ".gitignore", "/*.env") &&
                provide_line(init, ".gitattributes", "/bootstrapped merge=union") &&
                write_user(init, "root");
    for (size_t i = 0; good && i < d->users_count; i++)
        good = write_user(init, d->users[i].name);
    for (size_t i = 0; good && i < d->members_count; i++)
        good = write_member(init, &d->members[i]);
    good = good && (d->archive.text == NULL || write_archiver(init));
    init->watched = NULL;
    return good;
}
