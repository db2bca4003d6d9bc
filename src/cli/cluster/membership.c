/* Computations on a member list (cluster.h). Names and URLs come from the server, so they are
 * quoted before they are printed for a shell. */
#include "cli/cluster/cluster.h"

#include <stdlib.h>

const Etcdserverpb__Member *membership_find(const struct membership *list, const char *text)
{
    int64_t id;
    for (size_t i = 0; i < list->count; i++) {
        if (text[0] != '\0' && strcmp(list->members[i]->name, text) == 0)
            return list->members[i];
    }
    if (!lease_parse(text, &id)) /* both kinds of id are written alike */
        return NULL;
    for (size_t i = 0; i < list->count; i++) {
        if (list->members[i]->id == (uint64_t)id)
            return list->members[i];
    }
    return NULL;
}

int32_t member_rank(const Etcdserverpb__Member *member)
{
    return member->synod_rank + RANK_DEFAULT;
}

void json_members(struct json *json, const char *key, const struct membership *list,
                  const char *const *states)
{
    json_array_begin(json, key);
    for (size_t i = 0; i < list->count; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        json_object_begin(json, NULL);
        json_text(json, "name", member->name);
        json_id(json, "id", member->id);
        json_bool(json, "is_learner", member->islearner);
        json_i64(json, "rank", member_rank(member));
        json_bool(json, "started", member->name[0] != '\0');
        if (states != NULL)
            json_text(json, "state", states[i]);
        json_texts(json, "peer_urls", member->peerurls, member->n_peerurls);
        json_texts(json, "client_urls", member->clienturls, member->n_clienturls);
        json_object_end(json);
    }
    json_array_end(json);
}

/* --- Quorums ----------------------------------------------------------------------------------*/

uint32_t membership_voters(const struct membership *list)
{
    uint32_t voters = 0;
    for (size_t i = 0; i < list->count; i++)
        voters += !list->members[i]->islearner;
    return voters;
}

/* With more voters, the monitor tries too few sets of failures to know the exact number. */
#define EXACT_VOTERS_MAX 13

void membership_describe(const struct membership *list, const json_t *status, struct text *out)
{
    uint32_t voters = membership_voters(list);
    uint32_t learners = (uint32_t)list->count - voters;
    json_int_t spare = field_number(json_object_get(status, "verdict"), "failures_tolerated");
    bool waits = false;
    for (size_t i = 0; i < list->count; i++)
        waits |= !list->members[i]->islearner && list->members[i]->name[0] == '\0';
    text_print(out, "%" PRIu32 " member%s%s", voters, voters == 1 ? "" : "s",
               waits ? ", of which not all have started" : "");
    if (status != NULL)
        text_print(out, ": the cluster tolerates %s%lld failure%s",
                   voters > EXACT_VOTERS_MAX ? "at least " : "", spare, spare == 1 ? "" : "s");
    if (learners > 0)
        text_print(out, "; %" PRIu32 " non-voting learner%s", learners, learners == 1 ? "" : "s");
}

/* Only a cluster with majority quorums can change its members. */
bool membership_can_lose(const struct membership *list, const Etcdserverpb__Member *member,
                         member_set up, const char *missing, struct text *ret_why)
{
    member_set others = 0;
    for (size_t i = 0; i < min_u64(list->count, MEMBERS_MAX); i++)
        others |= (member_set)(list->members[i] != member && !list->members[i]->islearner) << i;
    int left = __builtin_popcountll(others);
    if (member->islearner)
        return true;
    if (left == 0)
        text_add(ret_why, "it is the only voting member");
    if ((others & ~up) == 0)
        return left > 0;
    text_print(ret_why, "a quorum needs %d of the %d remaining member%s; %s:", left / 2 + 1, left,
               left == 1 ? "" : "s", missing);
    members_each (i, others & ~up) {
        text_add(ret_why, " ");
        member_label(list->members[i], ret_why);
    }
    const struct quorum_system next = quorum_majority_of(others);
    return quorum_suffices(&next, others & up);
}

/* --- How a new member is started --------------------------------------------------------------*/

static void print_url(FILE *out, const char *url)
{
    fputs(url, out);
}

/* The parts of "scheme://host:port". */
struct url {
    int scheme_size; /* with "://" */
    const char *host;
    int host_size;
    const char *port;
};

static struct url split(const char *text)
{
    const char *scheme_end = strstr(text, "://");
    const char *host = scheme_end == NULL ? text : scheme_end + 3;
    const char *colon = strrchr(host, ':');
    const char *host_end = colon == NULL ? host + strlen(host) : colon;
    return (struct url){.scheme_size = (int)(host - text),
                        .host = host,
                        .host_size = (int)(host_end - host),
                        .port = colon == NULL ? "" : colon + 1};
}

/* A member may advertise a host name, but must listen on an address. */
static void print_listen_url(FILE *out, const char *text)
{
    struct url url = split(text);
    size_t size = (size_t)url.host_size;
    bool address = url.host[0] == '[' || strspn(url.host, "0123456789.") == size ||
                   (size == strlen("localhost") && memcmp(url.host, "localhost", size) == 0);
    fprintf(out, "%.*s%.*s:%s", url.scheme_size, text, address ? url.host_size : 7,
            address ? url.host : "0.0.0.0", url.port);
}

static void print_client_url(FILE *out, const char *peer_url)
{
    struct url url = split(peer_url);
    fprintf(out, "%.*s%.*s:%ld", url.scheme_size, peer_url, url.host_size, url.host,
            strtol(url.port, NULL, 10) - 1);
}

static char *join(const char *const *urls, size_t count, void (*print)(FILE *out, const char *url))
{
    char *joined = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&joined, &size));
    for (size_t i = 0; i < count; i++) {
        fputs(i > 0 ? "," : "", out);
        print(out, urls[i]);
    }
    fclose(out);
    return joined;
}

/* NAME=URL,... of all members; names are only labels here, so an id does where there is none. */
static char *initial_cluster(const struct membership *list, const Etcdserverpb__Member *added,
                             const char *name)
{
    char *joined = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&joined, &size));
    const char *comma = "";
    for (size_t i = 0; i < list->count; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        for (size_t u = 0; u < member->n_peerurls; u++) {
            fputs(comma, out);
            comma = ",";
            if (member->id == added->id)
                fputs(name, out);
            else if (member->name[0] != '\0')
                fputs(member->name, out);
            else
                fprintf(out, "%" PRIx64, member->id);
            fprintf(out, "=%s", member->peerurls[u]);
        }
    }
    fclose(out);
    return joined;
}

void serve_command_make(struct serve_command *command, const struct membership *list,
                        const Etcdserverpb__Member *added, const char *name,
                        const char *const *client_urls, size_t client_urls_count)
{
    const char *const *peers = (const char *const *)added->peerurls;
    size_t peers_count = added->n_peerurls;
    char *made = client_urls_count > 0 ? NULL : join(peers, peers_count > 0, print_client_url);
    const char *const *clients = made == NULL ? client_urls : (const char *const *)&made;
    size_t clients_count = made == NULL ? client_urls_count : 1;
    *command = (struct serve_command){
        .names = {"name", "listen-client-urls", "advertise-client-urls", "listen-peer-urls",
                  "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-state"},
        .values = {strdup(name), join(clients, clients_count, print_listen_url),
                   join(clients, clients_count, print_url),
                   join(peers, peers_count, print_listen_url), join(peers, peers_count, print_url),
                   initial_cluster(list, added, name), strdup("existing")},
    };
    free(made);
}

void serve_command_release(struct serve_command *command)
{
    for (size_t i = 0; i < SERVE_FLAGS; i++)
        free(command->values[i]);
}

void serve_command_print(const struct serve_command *command, FILE *out)
{
    fputs("  synod serve", out);
    for (size_t i = 0; i < SERVE_FLAGS; i++) {
        fprintf(out, "%s--%s ", i == 0 ? " " : " \\\n      ", command->names[i]);
        print_shell_word(out, "", bytes_text(command->values[i]));
    }
    fputc('\n', out);
}
