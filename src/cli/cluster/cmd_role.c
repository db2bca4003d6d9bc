/* synod role: which keys may be read and written by whom. */
#include "cli/cluster/users.h"
#include "cli/keys/keys.h"

static const struct options_spec spec = {
    .command = "role",
    .summary = "add and change roles, and which keys they may read and write",
    .arguments = "list | get NAME | add NAME | delete NAME |\n"
                 "        grant NAME read|write|readwrite KEY [RANGE_END] | revoke NAME KEY "
                 "[RANGE_END]",
    .description =
        "Permissions add up, over all roles of a user. revoke takes back a permission for exactly\n"
        "the keys that it was granted for. The role root may do everything.\n" SESSION_EXIT_HELP,
    .examples = "  synod role add reader\n"
                "  synod role grant reader read config/ --prefix\n"
                "  synod role revoke reader config/ --prefix\n",
    .arguments_min = 1,
    .arguments_max = 5,
    .tables = {range_flags, session_flags},
};

static const struct rpc_method rpc_role_list = {
    "/etcdserverpb.Auth/RoleList", &etcdserverpb__auth_role_list_response__descriptor, NULL};
static const struct rpc_method rpc_role_get = {
    "/etcdserverpb.Auth/RoleGet", &etcdserverpb__auth_role_get_response__descriptor, NULL};
static const struct rpc_method rpc_role_add = USERS_METHOD("RoleAdd", "synod role list");
static const struct rpc_method rpc_role_delete = USERS_METHOD("RoleDelete", "synod role list");
static const struct rpc_method rpc_role_grant =
    USERS_METHOD("RoleGrantPermission", "synod role get");
static const struct rpc_method rpc_role_revoke =
    USERS_METHOD("RoleRevokePermission", "synod role get");

static const char *const kinds[] = {"read", "write", "readwrite"};
#define KINDS (sizeof kinds / sizeof kinds[0])

static enum exit_code role_list(struct session *session)
{
    Etcdserverpb__AuthRoleListRequest request = ETCDSERVERPB__AUTH_ROLE_LIST_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_role_list, &request.base);
    const Etcdserverpb__AuthRoleListResponse *response = session_response(session);
    if (code == EXIT_CODE_OK)
        users_print_names(session, response->header, "roles", response->roles, response->n_roles);
    return code;
}

static const char *kind_name(Authpb__Permission__Type kind)
{
    return (unsigned)kind < KINDS ? kinds[kind] : "nothing";
}

static void print_permission(const Authpb__Permission *permission)
{
    struct bytes end = bytes_pb(permission->range_end);
    printf("%-9s  ", kind_name(permission->permtype));
    print_escaped(stdout, bytes_pb(permission->key));
    if (end.size == 1 && end.data[0] == 0) {
        printf(" and all keys behind it");
    } else if (end.size > 0) {
        printf(" up to, not including, ");
        print_escaped(stdout, end);
    }
    putchar('\n');
}

static enum exit_code role_get(struct session *session, char *name)
{
    Etcdserverpb__AuthRoleGetRequest request = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    request.role = name;
    enum exit_code code = session_call(session, &rpc_role_get, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__AuthRoleGetResponse *response = session_response(session);
    if (!session->json) {
        for (size_t i = 0; i < response->n_perm; i++)
            print_permission(response->perm[i]);
        return EXIT_CODE_OK;
    }
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    json_header(&json, response->header);
    json_array_begin(&json, "permissions");
    for (size_t i = 0; i < response->n_perm; i++) {
        json_object_begin(&json, NULL);
        json_text(&json, "kind", kind_name(response->perm[i]->permtype));
        json_bytes(&json, "key", bytes_pb(response->perm[i]->key));
        json_bytes(&json, "range_end", bytes_pb(response->perm[i]->range_end));
        json_object_end(&json);
    }
    json_array_end(&json);
    json_object_end(&json);
    json_line(&json);
    return EXIT_CODE_OK;
}

/* The keys that are named from the argument `first` on. */
static enum exit_code read_keys(const struct options *options, int first, struct range *ret_range)
{
    struct options keys = *options;
    keys.arguments += first;
    keys.arguments_count -= first;
    return range_read(&keys, ret_range);
}

static enum exit_code role_grant(struct session *session, const struct options *options)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    struct range range;
    unsigned kind = 0;
    while (kind < KINDS && strcmp(options->arguments[2], kinds[kind]) != 0)
        kind++;
    if (kind == KINDS)
        return usage_error(options, "\"%s\" is neither read, write nor readwrite",
                           options->arguments[2]);
    enum exit_code code = read_keys(options, 3, &range);
    if (code != EXIT_CODE_OK)
        return code;
    permission.permtype = (Authpb__Permission__Type)kind;
    permission.key = range.key;
    permission.range_end = range.end;
    request.name = options->arguments[1];
    request.perm = &permission;
    return users_change(session, &rpc_role_grant, &request.base, "role %s may %s these keys",
                        request.name, kind == 2 ? "read and write" : kinds[kind]);
}

static enum exit_code role_revoke(struct session *session, const struct options *options)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    struct range range;
    enum exit_code code = read_keys(options, 2, &range);
    if (code != EXIT_CODE_OK)
        return code;
    request.role = options->arguments[1];
    request.key = range.key;
    request.range_end = range.end;
    return users_change(session, &rpc_role_revoke, &request.base,
                        "role %s does not have that permission any more", request.role);
}

static enum exit_code role(struct session *session, const struct options *options)
{
    char **arguments = options->arguments;
    const char *verb = arguments[0];
    int count = options->arguments_count;
    Etcdserverpb__AuthRoleAddRequest add = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleDeleteRequest delete = ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;
    if (count > 1)
        add.name = delete.role = arguments[1];
    if (count == 1 && strcmp(verb, "list") == 0)
        return role_list(session);
    if (count == 2 && strcmp(verb, "get") == 0)
        return role_get(session, arguments[1]);
    if (count == 2 && strcmp(verb, "add") == 0)
        return users_change(session, &rpc_role_add, &add.base, "role %s added", add.name);
    if (count == 2 && strcmp(verb, "delete") == 0)
        return users_change(session, &rpc_role_delete, &delete.base, "role %s deleted", add.name);
    if (count >= 4 && (strcmp(verb, "grant") == 0 || strcmp(verb, "grant-permission") == 0))
        return role_grant(session, options);
    if (count >= 3 && (strcmp(verb, "revoke") == 0 || strcmp(verb, "revoke-permission") == 0))
        return role_revoke(session, options);
    return usage_error(options, "\"%s\" with %d arguments is nothing that it can do", verb,
                       count - 1);
}

const struct subcommand cmd_role = {&spec, .in_session = role};
