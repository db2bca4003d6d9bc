/* synod user, synod auth: who may use the cluster, and whether it asks. */
#include "cli/cli.h"
#include "cli/cluster/users.h"

static const struct option flags[] = {
    {"no-password", OPTION_BOOL, .group = "Users",
     .help = "add: he proves who he is by a certificate with his name alone"},
    {.name = NULL},
};

static const struct options_spec user_spec = {
    .command = "user",
    .summary = "add and change users, and what roles they have",
    .arguments = "list | get NAME | add NAME[:PASSWORD] | passwd NAME[:PASSWORD] | delete NAME |\n"
                 "        grant NAME ROLE | revoke NAME ROLE",
    .description =
        "A user may do what his roles may (synod help role); with the role root he may do\n"
        "everything. Nobody is asked who he is before: synod auth enable.\n"
        "A password that is not behind the name is read from the terminal, or is the first line\n"
        "of standard input.\n" SESSION_EXIT_HELP,
    .examples = "  synod user add root\n"
                "  synod user grant root root\n"
                "  synod user add backup < /run/secrets/backup\n"
                "  synod user grant backup reader\n",
    .arguments_min = 1,
    .arguments_max = 3,
    .tables = {flags, session_flags},
};

static const struct rpc_method rpc_user_list = {
    "/etcdserverpb.Auth/UserList", &etcdserverpb__auth_user_list_response__descriptor, NULL};
static const struct rpc_method rpc_user_get = {
    "/etcdserverpb.Auth/UserGet", &etcdserverpb__auth_user_get_response__descriptor, NULL};
static const struct rpc_method rpc_user_add = USERS_METHOD("UserAdd", "synod user list");
static const struct rpc_method rpc_user_passwd =
    USERS_METHOD("UserChangePassword", "try the new password");
static const struct rpc_method rpc_user_delete = USERS_METHOD("UserDelete", "synod user list");
static const struct rpc_method rpc_user_grant = USERS_METHOD("UserGrantRole", "synod user get");
static const struct rpc_method rpc_user_revoke = USERS_METHOD("UserRevokeRole", "synod user get");

static enum exit_code user_list(struct session *session)
{
    Etcdserverpb__AuthUserListRequest request = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_user_list, &request.base);
    const Etcdserverpb__AuthUserListResponse *response = session_response(session);
    if (code == EXIT_CODE_OK)
        users_print_names(session, response->header, "users", response->users, response->n_users);
    return code;
}

static enum exit_code user_get(struct session *session, char *name)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = name;
    enum exit_code code = session_call(session, &rpc_user_get, &request.base);
    const Etcdserverpb__AuthUserGetResponse *response = session_response(session);
    if (code == EXIT_CODE_OK)
        users_print_names(session, response->header, "roles", response->roles, response->n_roles);
    return code;
}

/* Name and new password of "NAME:PASSWORD", or from whoever sits there. */
static enum exit_code read_password(const struct options *options, struct login *ret_login)
{
    char question[300];
    *ret_login = (struct login){.name = ""};
    if (!login_split(options->arguments[1], ret_login))
        return usage_error(options, "name or password is too long");
    snprintf(question, sizeof question, "New password of %s", ret_login->name);
    if (strchr(options->arguments[1], ':') != NULL || password_read(question, ret_login->password))
        return EXIT_CODE_OK;
    return usage_error(options, "there is no password: give NAME:PASSWORD, or a line of input");
}

static enum exit_code user_add(struct session *session, const struct options *options)
{
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions passwordless = AUTHPB__USER_ADD_OPTIONS__INIT;
    struct login login = {.name = ""};
    passwordless.no_password = options_bool(options, "no-password");
    request.options = &passwordless;
    request.name = login.name;
    request.password = login.password;
    enum exit_code code = EXIT_CODE_OK;
    if (passwordless.no_password)
        request.name = options->arguments[1];
    else
        code = read_password(options, &login);
    if (code != EXIT_CODE_OK)
        return code;
    return users_change(session, &rpc_user_add, &request.base, "user %s added", request.name);
}

static enum exit_code user_passwd(struct session *session, const struct options *options)
{
    Etcdserverpb__AuthUserChangePasswordRequest request =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    struct login login;
    enum exit_code code = read_password(options, &login);
    request.name = login.name;
    request.password = login.password;
    if (code != EXIT_CODE_OK)
        return code;
    return users_change(session, &rpc_user_passwd, &request.base, "user %s has a new password",
                        login.name);
}

static enum exit_code user_delete(struct session *session, char *name)
{
    Etcdserverpb__AuthUserDeleteRequest request = ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;
    request.name = name;
    return users_change(session, &rpc_user_delete, &request.base, "user %s deleted", name);
}

static enum exit_code user_grant(struct session *session, char *name, char *role)
{
    Etcdserverpb__AuthUserGrantRoleRequest request =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    request.user = name;
    request.role = role;
    return users_change(session, &rpc_user_grant, &request.base, "user %s has the role %s", name,
                        role);
}

static enum exit_code user_revoke(struct session *session, char *name, char *role)
{
    Etcdserverpb__AuthUserRevokeRoleRequest request =
        ETCDSERVERPB__AUTH_USER_REVOKE_ROLE_REQUEST__INIT;
    request.name = name;
    request.role = role;
    return users_change(session, &rpc_user_revoke, &request.base,
                        "user %s does not have the role %s any more", name, role);
}

static enum exit_code user(struct session *session, const struct options *options)
{
    char **arguments = options->arguments;
    const char *verb = arguments[0];
    int count = options->arguments_count;
    if (count == 1 && strcmp(verb, "list") == 0)
        return user_list(session);
    if (count == 2 && strcmp(verb, "get") == 0)
        return user_get(session, arguments[1]);
    if (count == 2 && strcmp(verb, "add") == 0)
        return user_add(session, options);
    if (count == 2 && strcmp(verb, "passwd") == 0)
        return user_passwd(session, options);
    if (count == 2 && strcmp(verb, "delete") == 0)
        return user_delete(session, arguments[1]);
    if (count == 3 && (strcmp(verb, "grant") == 0 || strcmp(verb, "grant-role") == 0))
        return user_grant(session, arguments[1], arguments[2]);
    if (count == 3 && (strcmp(verb, "revoke") == 0 || strcmp(verb, "revoke-role") == 0))
        return user_revoke(session, arguments[1], arguments[2]);
    return usage_error(options, "\"%s\" with %d arguments is nothing that it can do", verb,
                       count - 1);
}

const struct subcommand cmd_user = {&user_spec, .in_session = user};

/* --- auth -------------------------------------------------------------------------------------*/

static const struct options_spec auth_spec = {
    .command = "auth",
    .summary = "let the cluster ask its clients who they are, or no more",
    .arguments = "enable | disable | status",
    .description = "Before it can be enabled there must be a user root with the role root.\n"
                   "Disabled, everybody may do everything; users and roles stay as they "
                   "are.\n" SESSION_EXIT_HELP,
    .examples = "  synod auth enable\n"
                "  synod auth disable --user root\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {session_flags},
};

static const struct rpc_method rpc_auth_enable = USERS_METHOD("AuthEnable", "synod auth status");
static const struct rpc_method rpc_auth_disable = USERS_METHOD("AuthDisable", "synod auth status");
static const struct rpc_method rpc_auth_status = {
    "/etcdserverpb.Auth/AuthStatus", &etcdserverpb__auth_status_response__descriptor, NULL};

static enum exit_code auth_status(struct session *session)
{
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_auth_status, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__AuthStatusResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_of(stdout);
        json_object_begin(&json, NULL);
        json_header(&json, response->header);
        json_bool(&json, "enabled", response->enabled);
        json_u64(&json, "auth_revision", response->authrevision);
        json_object_end(&json);
        json_line(&json);
    } else {
        printf("%s, revision %" PRIu64 "\n", response->enabled ? "enabled" : "disabled",
               response->authrevision);
    }
    return EXIT_CODE_OK;
}

static enum exit_code auth(struct session *session, const struct options *options)
{
    const char *verb = options->arguments[0];
    Etcdserverpb__AuthEnableRequest request = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    if (strcmp(verb, "enable") == 0)
        return users_change(session, &rpc_auth_enable, &request.base,
                            "from now on clients have to say who they are");
    if (strcmp(verb, "disable") == 0)
        return users_change(session, &rpc_auth_disable, &request.base,
                            "from now on everybody may do everything");
    if (strcmp(verb, "status") == 0)
        return auth_status(session);
    return usage_error(options, "\"%s\" is neither enable, disable nor status", verb);
}

const struct subcommand cmd_auth = {&auth_spec, .in_session = auth};
