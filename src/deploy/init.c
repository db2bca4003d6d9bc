/* The steps of `synod init`, which brings a cluster's directory up to date with its description and
 * the arguments. */
#include "deploy/init.h"
#include "world/file_sync.h"
#include "world/real.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <strings.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/* One NAME=HOST. Repeating a described member changes nothing. */
static bool add_member(struct init *init, const char *argument)
{
    const struct description *d = &init->description;
    const char *equals = strchr(argument, '=');
    char host[NET_HOST_MAX];
    if (equals == NULL)
        return text_fail(&init->error, "\"%s\" must be NAME=HOST, such as m1=10.0.0.1", argument);
    const char *name = init_format(init, "%.*s", (int)(equals - argument), argument);
    const char *problem = member_name_problem(name);
    if (problem != NULL)
        return text_fail(&init->error, "the member name \"%s\" %s", name, problem);
    problem = host_problem(equals + 1, host);
    if (problem != NULL)
        return text_fail(&init->error, "the host \"%s\" %s", equals + 1, problem);
    for (size_t i = 0; i < d->members_count; i++) {
        const struct described_member *other = &d->members[i];
        bool same_host = strcmp(other->host, host) == 0;
        if (same_host && strcmp(other->name, name) == 0)
            return true;
        if (same_host || strcasecmp(other->name, name) == 0)
            return text_fail(&init->error,
                             "%s conflicts with %s=%s: each member needs its own name and host. To "
                             "replace a member, use a new name, and delete the old one from %s",
                             argument, other->name, other->host, d->path);
    }
    return d->members_count == 0 ? edit_create(init, name, host)
                                 : edit_add_member(init, name, host);
}

static bool add_archive(struct init *init, const char *location)
{
    const struct description *d = &init->description;
    const char *problem = archive_problem(location);
    if (problem != NULL || !bytes_utf8(bytes_text(location)))
        return text_fail(&init->error, "--archive %s", problem != NULL ? problem : "must be UTF-8");
    if (d->archive.text == NULL)
        return edit_add_key(init, "archive", location, NULL);
    return strcmp(d->archive.text, location) == 0 ||
           description_fail(d, d->archive.line, &init->error,
                            "the archive is already %s; to move it, edit this line",
                            d->archive.text);
}

static bool add_archive_host(struct init *init, const char *typed)
{
    const struct description *d = &init->description;
    char host[NET_HOST_MAX];
    const char *problem = host_problem(typed, host);
    if (problem != NULL)
        return text_fail(&init->error, "--archive-host \"%s\" %s", typed, problem);
    if (d->archive.text == NULL)
        return text_fail(&init->error, "--archive-host needs an archive; add --archive URL");
    if (d->archive_host.text == NULL)
        return edit_add_key(init, "archive-host", host, NULL);
    return strcmp(d->archive_host.text, host) == 0 ||
           description_fail(d, d->archive_host.line, &init->error,
                            "the archiver's host is already %s; to move it, edit this line",
                            d->archive_host.text);
}

static bool add_arguments(struct init *init, const struct options *options)
{
    for (int i = 1; i < options->arguments_count; i++)
        if (!add_member(init, options->arguments[i]))
            return false;
    if (init->description.members_count == 0)
        return true;
    return (!options_given(options, "archive") ||
            add_archive(init, options_string(options, "archive"))) &&
           (!options_given(options, "archive-host") ||
            add_archive_host(init, options_string(options, "archive-host")));
}

/* Reads the description, adds the arguments, and checks the result. Writes nothing. */
static bool describe(struct init *init, const struct options *options)
{
    struct description *d = &init->description;
    if (init->like != NULL && !like_read(init))
        return false;
    if (init_exists(init, DESCRIPTION_FILE) &&
        !description_read(init->directory, init->serve, d, &init->error))
        return false;
    if (options != NULL && !add_arguments(init, options))
        return false;
    if (d->members_count == 0)
        return text_fail(&init->error,
                         "%s does not exist; to create it, name the members: synod init DIR%s "
                         "m1=HOST m2=HOST m3=HOST",
                         init_path(init, DESCRIPTION_FILE),
                         init->like != NULL ? " --like OTHER" : "");
    return settings_check(d, &init->error) && folders_check(init) &&
           (init->like == NULL || like_check(init));
}

/* Writes the description, with what it must record. It keeps its mode. */
static bool record(struct init *init)
{
    const struct description *d = &init->description;
    for (size_t i = 0; i < RECORDED_COUNT; i++)
        if (init->facts[i] != NULL && d->recorded[i].text == NULL &&
            !edit_add_key(init, d->recorded[i].name, init->facts[i],
                          i == RECORDED_TOKEN
                              ? "Recorded by synod init. Do not change or copy these."
                              : NULL))
            return false;
    struct stat status;
    mode_t mode = stat(d->path, &status) == 0 ? status.st_mode & 0777 : 0644;
    return init_write(init, DESCRIPTION_FILE, (const char *)d->text.data, mode);
}

/* Keeps a second run out until `*ret_file` is closed. */
static bool lock_directory(struct init *init, int *ret_file)
{
    char absolute[PATH_MAX];
    *ret_file = open(init_path(init, "."), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*ret_file < 0 || realpath(init_path(init, "."), absolute) == NULL)
        return text_fail(&init->error, "cannot open %s: %s", init->directory, strerror(errno));
    init->absolute = init_format(init, "%s", absolute);
    /* Some network file systems have no locks. */
    return flock(*ret_file, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK ||
           text_fail(&init->error, "another synod init is working on %s; wait until it ends",
                     init->directory);
}

static enum exit_code update(struct init *init, const struct options *options, int *ret_lock)
{
    bool existed = init_exists(init, ".");
    if (existed && !lock_directory(init, ret_lock))
        return EXIT_CODE_FAILED;
    if (!describe(init, options))
        return EXIT_CODE_USAGE;
    if (init->like != NULL && !like_open_secrets(init))
        return EXIT_CODE_FAILED;
    if (!existed && (mkdir(init->directory, 0700) != 0 || !sync_parent(init->directory))) {
        text_print(&init->error, "cannot create %s: %s", init->directory, strerror(errno));
        return EXIT_CODE_FAILED;
    }
    bool good = (existed || lock_directory(init, ret_lock)) &&
                (init->like == NULL || like_copy_secrets(init)) && secrets_open(init) &&
                record(init) && folders_write(init);
    if (good)
        init_warn(init);
    return good && (options == NULL || init_report(init)) ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

static void init_open(struct init *init, const char *directory, struct text error)
{
    size_t size = strlen(directory);
    while (size > 1 && directory[size - 1] == '/')
        size--;
    *init = (struct init){.error = error};
    arena_init(&init->arena, mem_system());
    arena_init(&init->description.arena, mem_system());
    init->directory = arena_string(&init->arena, bytes_of(directory, size));
}

static void init_close(struct init *init)
{
    ca_close(&init->client_ca);
    ca_close(&init->peer_ca);
    description_release(&init->description);
    arena_release(&init->arena);
}

/* init_update has `reminders` instead of `options`. */
static enum exit_code run_in(const char *directory, const struct serve_rules *serve,
                             const struct options *options, struct text *reminders)
{
    char error[2 * PATH_MAX];
    char like_error[2 * PATH_MAX];
    int lock = -1;
    struct init init;
    struct init like;
    init_open(&init, directory, text_of(error, sizeof error));
    init.serve = serve;
    init.renew = options != NULL && options_bool(options, "renew");
    if (options != NULL && options_given(options, "like")) {
        init_open(&like, options_string(options, "like"), text_of(like_error, sizeof like_error));
        init.like = &like;
    }
    enum exit_code code = update(&init, options, &lock);
    if (code != EXIT_CODE_OK)
        print_safely(stderr, "synod init: %s\n", error);
    else if (reminders != NULL)
        init_remind(&init, reminders);
    if (lock >= 0)
        close(lock);
    if (init.like != NULL)
        init_close(init.like);
    init_close(&init);
    return code;
}

enum exit_code init_update(const char *directory, const struct serve_rules *serve,
                           struct text *reminders)
{
    return run_in(directory[0] != '\0' ? directory : ".", serve, NULL, reminders);
}

enum exit_code deploy_init(const struct options *options, const struct serve_rules *serve)
{
    return run_in(options->arguments[0], serve, options, NULL);
}
