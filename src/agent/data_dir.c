/* The agent's data directory. doc/formats/agent.md describes its three files. Each is replaced
 * atomically, and only its owner may read it, because registrations include tokens. */
#include "agent/internal.h"

#include "world/file_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define ID_FILE "node-id"
#define REGISTRY_FILE "registrations.json"
#define PARTIAL_FILE "partial"
#define REGISTRY_VERSION 1

int agent_replace_file(int directory, const char *partial, const char *name, struct bytes rest)
{
    return file_replace(directory, partial, name, rest, 0600) ? 0 : errno;
}

static bool fail_file(const struct agent *agent, const char *name, int number, struct text *error)
{
    return text_fail(
        error, "cannot use %s/%s: %s; check the disk and the permissions, or change --data-dir",
        agent->config.data_dir, name, uv_strerror(-number));
}

static bool read_id(struct agent *agent, struct text *error)
{
    uint8_t uuid[CONSUL_UUID_SIZE];
    int fd = openat(agent->data_dir, ID_FILE, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        int number = errno != ENOENT ? errno : -uv_random(NULL, NULL, uuid, sizeof uuid, 0, NULL);
        if (number == 0)
            number = agent_replace_file(agent->data_dir, PARTIAL_FILE, ID_FILE,
                                        consul_uuid_format(uuid, agent->id));
        return number == 0 || fail_file(agent, ID_FILE, number, error);
    }
    bool valid =
        read(fd, agent->id, CONSUL_UUID_TEXT) > 0 && consul_uuid_parse(bytes_text(agent->id), uuid);
    (void)close(fd);
    return valid ||
           text_fail(error, "%s/" ID_FILE " does not hold a UUID; remove it to get a new node ID",
                     agent->config.data_dir);
}

/* A description of another node is useless, as after a change of --node. */
static void read_undelivered(struct agent *agent, const json_t *root)
{
    json_t *self = json_object_get(root, "Self");
    const json_t *redefined = json_object_get(root, "Redefined");
    struct bytes name = json_bytes(json_object_get(json_object_get(self, "Config"), "NodeName"));
    char suffixed[sizeof agent->node + sizeof AGENT_NAME_SUFFIX];
    snprintf(suffixed, sizeof suffixed, "%s" AGENT_NAME_SUFFIX, agent->node);
    if (bytes_is(name, agent->node) || bytes_is(name, suffixed))
        agent->sync.outage.self = json_incref(self);
    agent->sync.outage.confirmed = json_incref(json_object_get(root, "Confirmed"));
    for (size_t i = 0; i < json_array_size(redefined); i++) {
        struct entry *service =
            entries_find(&agent->entries, ENTRY_SERVICE, json_bytes(json_array_get(redefined, i)));
        if (service != NULL)
            service->redefined = true;
    }
}

static bool read_registry(struct agent *agent, struct text *error)
{
    char storage[512];
    struct text problem = text_of(storage, sizeof storage);
    json_error_t syntax;
    int fd = openat(agent->data_dir, REGISTRY_FILE, O_RDONLY | O_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "r") : NULL;
    if (file == NULL)
        return errno == ENOENT || fail_file(agent, REGISTRY_FILE, errno, error);
    json_t *root = json_loadf(file, JSON_ALLOW_NUL, &syntax);
    (void)fclose(file);
    if (root == NULL)
        text_print(&problem, "invalid JSON at byte %d", syntax.position);
    else if (number_field(root, "Version") != REGISTRY_VERSION)
        text_add(&problem, "a newer release may have written it");
    else if (registry_restore(agent, json_object_get(root, "Records"), &problem))
        read_undelivered(agent, root);
    json_decref(root);
    agent->unsaved = false;
    return problem.size == 0 ||
           text_fail(error,
                     "cannot read %s/" REGISTRY_FILE
                     ": %s; remove it, and make the applications register again",
                     agent->config.data_dir, storage);
}

/* Creates the parents too. */
static int make_directories(const char *path)
{
    char prefix[PATH_MAX];
    for (const char *slash = path; *slash != '\0' && (slash = strchr(slash + 1, '/')) != NULL;) {
        if (bytes_to_string(bytes_of(path, (size_t)(slash - path)), prefix, sizeof prefix))
            (void)mkdir(prefix, 0755);
    }
    return mkdir(path, 0700);
}

bool agent_data_open(struct agent *agent, struct text *error)
{
    const char *path = agent->config.data_dir;
    if (make_directories(path) != 0 && errno != EEXIST)
        return fail_file(agent, "", errno, error);
    agent->data_dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (agent->data_dir < 0)
        return fail_file(agent, "", errno, error);
    if (flock(agent->data_dir, LOCK_EX | LOCK_NB) != 0)
        return text_fail(error, "another process uses %s; stop it, or change --data-dir", path);
    return read_id(agent, error) && read_registry(agent, error);
}

/* --- Saving ----------------------------------------------------------------------------------- */

struct save {
    uv_work_t work;
    struct agent *agent;
    char *text;
    int error;
    void (*done)(void *owner, const char *problem);
    void *owner;
};

static void write_registry(uv_work_t *work)
{
    struct save *save = container_of(work, struct save, work);
    save->error = save->text != NULL ? agent_replace_file(save->agent->data_dir, PARTIAL_FILE,
                                                          REGISTRY_FILE, bytes_text(save->text))
                                     : ENOMEM;
}

static void on_written(uv_work_t *work, int status)
{
    struct save *save = container_of(work, struct save, work);
    struct agent *agent = save->agent;
    char storage[1024];
    struct text problem = text_of(storage, sizeof storage);
    (void)status;
    if (save->error != 0) {
        agent->unsaved = true;
        text_add(&problem, "The change is in effect, but a restart of the agent would undo it: ");
        (void)fail_file(agent, REGISTRY_FILE, save->error, &problem);
        agent_log(agent, LOG_ERROR, "cannot save the registrations", "error", "%s", storage);
    }
    save->done(save->owner, save->error != 0 ? storage : NULL);
    free(save->text);
    mem_free(agent->mem, save, sizeof *save);
}

void agent_data_save(struct agent *agent, void (*done)(void *owner, const char *problem),
                     void *owner)
{
    const struct outage *outage = &agent->sync.outage;
    json_t *redefined = json_array();
    list_each (at, &agent->entries) {
        if (entry_of(at)->redefined)
            json_array_append(redefined, json_object_get(entry_of(at)->body, "ID"));
    }
    json_t *root = json_pack("{si so so sO* sO*}", "Version", REGISTRY_VERSION, "Records",
                             registry_records(agent), "Redefined", redefined, "Self", outage->self,
                             "Confirmed", outage->confirmed);
    struct save *save = mem_alloc(agent->mem, sizeof *save);
    *save = (struct save){
        .agent = agent, .text = json_dumps(root, JSON_COMPACT), .done = done, .owner = owner};
    json_decref(root);
    agent->unsaved = false;
    (void)uv_queue_work(&agent->loop, &save->work, write_registry, on_written);
}
