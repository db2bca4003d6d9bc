/* The session of `synod apply`, which uses one member at a time as root. A failure ends the round.
 * The secrets come only from DIR/secrets, because the environment may hold an application's login.
 */
#include "deploy/apply/apply.h"

#include "base/unicode.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

static const char *secret_path(struct apply *apply, const char *name, const char *suffix)
{
    return arena_print(&apply->round, "%s/secrets/%s.%s", apply->directory, name, suffix);
}

bool secret_read(struct apply *apply, const char *name, char ret_password[PASSWORD_MAX])
{
    const char *path = secret_path(apply, name, "password");
    char line[PASSWORD_MAX] = "";
    FILE *file = fopen(path, "re");
    int error =
        file == NULL || (fgets(line, sizeof line, file) == NULL && ferror(file)) ? errno : 0;
    if (file != NULL)
        fclose(file);
    if (error != 0)
        return text_fail(&apply->why, "cannot read %s: %s.%s", path, strerror(error),
                         apply->view.chart ? " It comes from the user's Secret."
                                           : "\n`synod init` writes it for a new user. Otherwise "
                                             "copy it from where the secrets are kept.");
    line[strcspn(line, "\r\n")] = '\0';
    struct bytes password = bom_skip(bytes_text(line));
    if (password.size == 0 || password.size > 72 || bom_is_wide(bytes_text(line)))
        return text_fail(&apply->why, "%s must have a password of 1 to 72 bytes on its first line",
                         path);
    return bytes_to_string(password, ret_password, PASSWORD_MAX);
}

struct lines secrets_named(struct apply *apply, const char *start)
{
    struct lines names = {0};
    DIR *folder = opendir(arena_print(&apply->round, "%s/secrets", apply->directory));
    if (folder == nullptr)
        return names;
    for (const struct dirent *entry; (entry = readdir(folder)) != nullptr;) {
        if (bytes_begin(bytes_text(entry->d_name), bytes_text(start)))
            lines_add(&apply->arena, &names, entry->d_name);
    }
    closedir(folder);
    return names;
}

bool link_init(struct apply *apply, bool anonymous)
{
    const struct description *description = &apply->description;
    struct synod_config config = {.password = apply->root_password,
                                  .fail_fast = true,
                                  .insecure = anonymous && description->tls};
    struct synod_error error;
    if (description->tls && !anonymous)
        config.cacert = secret_path(apply, "client-ca", "crt");
    /* The hook meets the members before their next settings apply. */
    if (description->tls && (apply->hook ? access(secret_path(apply, "root", "key"), F_OK) == 0
                                         : description->client_certificates)) {
        config.cert = secret_path(apply, "root", "crt");
        config.key = secret_path(apply, "root", "key");
    }
    /* A cluster may have authentication although its description does not ask for it. */
    if (!anonymous &&
        (description->authentication ||
         access(secret_path(apply, "root", "password"), F_OK) == 0) &&
        !secret_read(apply, "root", apply->root_password))
        return false;
    struct session *session = &apply->session;
    config.user = apply->root_password[0] != '\0' ? "root" : NULL;
    session->synod = synod_open(&config, &error);
    if (session->synod == NULL)
        return text_fail(&apply->why, "%s", error.message);
    session_attach(session);
    if (description->tls && grpc_client_tls(session->client.grpc) == NULL)
        return text_fail(&apply->why, "%s", session->client.grpc->tls_problem);
    return true;
}

void link_close(struct apply *apply)
{
    client_use_endpoints(apply->session.synod, &apply->endpoints[apply->link_index], 1);
}

bool link_is_limited(const struct apply *apply)
{
    return !apply->auth_enabled && apply->session.synod->grpc.token != NULL;
}

bool link_is_refused(const struct apply *apply)
{
    return apply->root_refused && !apply->force && !apply->restores;
}

static void *round_alloc(void *arena, size_t size)
{
    return arena_alloc(arena, size);
}

static void round_free(void *arena, void *memory)
{
    (void)arena;
    (void)memory;
}

const void *link_call(struct apply *apply, const struct rpc_method *method,
                      const ProtobufCMessage *request)
{
    const struct rpc *rpc = &apply->session.rpc;
    ProtobufCAllocator allocator = {round_alloc, round_free, &apply->round};
    enum exit_code code = session_try(&apply->session, method, request);
    apply->sent |= code == EXIT_CODE_IN_DOUBT;
    if (code != EXIT_CODE_OK)
        return NULL;
    /* A copy, because the next call frees the response. */
    uint8_t *packed = arena_alloc(&apply->round, protobuf_c_message_get_packed_size(rpc->response));
    size_t size = protobuf_c_message_pack(rpc->response, packed);
    return protobuf_c_message_unpack(method->response, &allocator, size, packed);
}

/* Would another round get the same answer? Most refusals only mean that the cluster has changed
 * since it was read, or that the login is outdated. */
static bool is_final(const struct apply *apply)
{
    int code = apply->session.rpc.status.code;
    enum server_error error = apply->session.rpc.status.error;
    if (error == ERROR_TOKEN_OLD || error == ERROR_OVERLOADED)
        return false;
    if (error == ERROR_NO_USER)
        return apply->root_password[0] == '\0';
    return code == GRPC_INVALID_ARGUMENT || code == GRPC_PERMISSION_DENIED ||
           code == GRPC_UNIMPLEMENTED || code == GRPC_RESOURCE_EXHAUSTED ||
           error == ERROR_CUSTOM_QUORUMS || error == ERROR_TOO_MANY_MEMBERS ||
           error == ERROR_PASSWORDLESS;
}

enum round link_failure(struct apply *apply, const char *what)
{
    const struct grpc_status *status = &apply->session.rpc.status;
    bool final = is_final(apply);
    apply->root_refused |= status->error == ERROR_PASSWORD_WRONG;
    text_print(&apply->why, final ? "cannot %s: %s: %s" : "the cluster to %s\n  %s: %s", what,
               apply->endpoints[apply->link_index].text, status->message);
    if (status->error == ERROR_PASSWORD_WRONG || (final && status->error == ERROR_NO_USER))
        text_print(&apply->why,
                   "\nPut root's current password into %s. If it is lost, see \"Reset root's "
                   "password\" in doc/operations/authentication.md.",
                   apply->view.chart ? "its Secret" : secret_path(apply, "root", "password"));
    link_close(apply);
    return final ? ROUND_FAILED : ROUND_WAIT;
}

enum round link_open(struct apply *apply, size_t index)
{
    Etcdserverpb__AuthStatusRequest empty = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    const struct synod *client = apply->session.synod;
    apply->link_index = index;
    /* Without a token, authentication was disabled, and another client may have enabled it. */
    if (client->home.connection.endpoints != &apply->endpoints[index] ||
        (client->user != NULL && client->grpc.token == NULL))
        link_close(apply);
    if (session_login(&apply->session) != EXIT_CODE_OK)
        return link_failure(apply, "log in root");
    const Etcdserverpb__AuthStatusResponse *status =
        link_call(apply, &rpc_auth_status, &empty.base);
    if (status == NULL)
        return link_failure(apply, "answer a read");
    apply->auth_enabled = status->enabled;
    return ROUND_OK;
}

enum round link_change(struct apply *apply, const struct rpc_method *method,
                       const ProtobufCMessage *request, const char *what)
{
    if (lines_have(&apply->made, what)) {
        text_print(&apply->why,
                   "another client has undone this change: %s.\nIs `synod apply` running with "
                   "another description? Let it finish, and then run this command again.",
                   what);
        return ROUND_FAILED;
    }
    if (link_call(apply, method, request) == NULL)
        return link_failure(apply, what);
    apply->sent = true;
    report_made(apply, what);
    return ROUND_PROGRESS;
}
