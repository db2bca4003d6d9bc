/* Plays the script of zookeeper_clients_test.py through ZooKeeper's C client. */
#define THREADED
#include <zookeeper/zookeeper.h>

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static zhandle_t *zk;
static char found[1024];
static struct Stat node;

static void watch(zhandle_t *handle, int type, int state, const char *path, void *context)
{
    if (type != ZOO_SESSION_EVENT)
        printf("event %d %s\n", type, path);
    else if (state == ZOO_EXPIRED_SESSION_STATE)
        printf("Expired\n");
}

static int by_name(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void add(const char *text, int number)
{
    snprintf(found + strlen(found), sizeof found - strlen(found), " %s %d", text, number);
}

static int children(const char *path)
{
    struct String_vector names = {0};
    int error = zoo_get_children2(zk, path, 1, &names, &node);
    if (names.count > 0)
        qsort(names.data, names.count, sizeof *names.data, by_name);
    for (int i = 0; i < names.count; i++)
        add(names.data[i], i);
    return error;
}

static int get_acl(const char *path)
{
    struct ACL_vector acl = {0};
    int error = zoo_get_acl(zk, path, &acl, &node);
    for (int i = 0; i < acl.count; i++)
        add(acl.data[i].id.id, acl.data[i].perms);
    return error;
}

static int multi(const char *path, const char *data, int version)
{
    char child[256];
    zoo_op_t ops[3];
    zoo_op_result_t results[3] = {0};
    snprintf(child, sizeof child, "%s/m-", path);
    zoo_create_op_init(&ops[0], child, data, strlen(data), &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE,
                       found, sizeof found);
    zoo_check_op_init(&ops[1], path, version);
    zoo_set_op_init(&ops[2], path, data, strlen(data), -1, &node);
    int error = zoo_multi(zk, 3, ops, results);
    for (int i = 0; i < 3; i++)
        add("part", results[i].err);
    return error;
}

static void on_synced(int error, const char *path, const void *context)
{
    printf("event synced %d %s\n", error, path);
}

static int play(const char *verb, const char *path, char *data, int number)
{
    int room = sizeof found - 1;
    if (strcmp(verb, "create") == 0)
        return zoo_create2(zk, path, data, strlen(data), &ZOO_OPEN_ACL_UNSAFE, number, found, room,
                           &node);
    if (strcmp(verb, "set") == 0)
        return zoo_set2(zk, path, data, strlen(data), number, &node);
    if (strcmp(verb, "delete") == 0)
        return zoo_delete(zk, path, number);
    if (strcmp(verb, "get") == 0)
        return zoo_get(zk, path, 1, found, &room, &node);
    if (strcmp(verb, "exists") == 0)
        return zoo_exists(zk, path, 1, &node);
    if (strcmp(verb, "children") == 0)
        return children(path);
    if (strcmp(verb, "getacl") == 0)
        return get_acl(path);
    if (strcmp(verb, "setacl") == 0)
        return zoo_set_acl(zk, path, -1,
                           &(struct ACL_vector){1, &(struct ACL){number, {data, "anyone"}}});
    if (strcmp(verb, "auth") == 0)
        return zoo_add_auth(zk, "digest", data, strlen(data), NULL, NULL);
    if (strcmp(verb, "sync") == 0)
        return zoo_async(zk, path, on_synced, NULL);
    return multi(path, data, number);
}

int main(int argc, char **argv)
{
    char verb[128];
    char path[128];
    char data[128];
    int number;
    setlinebuf(stdout);
    zoo_set_log_stream(fopen("/dev/null", "w"));
    zk = zookeeper_init(argv[1], watch, 4000, NULL, NULL, 0);
    while (scanf("%127s %127s %127s %d", verb, path, data, &number) == 4) {
        memset(found, 0, sizeof found);
        node = (struct Stat){0};
        int error = play(verb, path, data, number);
        printf("%s %d %s %#" PRIx64 " %#" PRIx64 " %#" PRIx64 " %d %d %d %d %d %d\n", verb, error,
               found, node.czxid, node.mzxid, node.pzxid, node.version, node.cversion,
               node.aversion, node.ephemeralOwner == zoo_client_id(zk)->client_id, node.dataLength,
               node.numChildren);
    }
    return 0;
}
