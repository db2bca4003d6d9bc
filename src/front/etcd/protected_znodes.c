/* Who may see what the ACLs of znodes hide, outside ZooKeeper's protocol. Such a client proves none
 * of ZooKeeper's identities, so it sees either all of it or none. */
#include "front/etcd/handler.h"

#include "service/znode/read.h"

bool protected_znodes_visible(const struct call *call)
{
    const struct front_config *config = &call->front->config;
    bool is_root = front_users(call->front)->enabled;
    bool by_socket = strcmp(call->stream.session->remote, NET_PEER_LOCAL) == 0;
    return is_root || by_socket || config->exposes_protected_znodes || config->editing.skip_acls;
}

struct bytes protected_znodes_cut(const struct call *call, struct bytes path)
{
    if (protected_znodes_visible(call))
        return path;
    return znode_listable_part(front_machine(call->front), BYTES_EMPTY, path);
}

void protected_znodes_refuse(struct call *call)
{
    static const char ways[] =
        "synod: this would reveal protected znodes: enable authentication and log in as root, "
        "start the member with --expose-protected-znodes if this port is secured, or use ";
    const char *socket = call->front->config.socket_url;
    char line[256]; /* what clients keep of a message */
    struct text text = text_of(line, sizeof line);
    text_add(&text, ways);
    if (socket == NULL)
        text_add(&text, "a Unix socket: add a unix:// URL to --listen-client-urls");
    else if (*socket != '\0')
        text_print(&text, "its Unix socket: --endpoints %s", socket);
    if (text.truncated || text.size == strlen(ways)) {
        text = text_of(line, sizeof line);
        text_print(&text, "%sits Unix socket, synod.sock in the data directory", ways);
    }
    call_fail_text(call, GRPC_PERMISSION_DENIED, line);
}
