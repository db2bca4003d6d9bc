/* Finds prefixes that two of the clusters in --endpoints both serve. That happens when a restore
 * makes a source forget a move. The check uses the Locate RPC, which needs a login only to reveal
 * the prefix that a cluster has received. */
#include "migrate/migrate.h"
#include "migrate/shard/mover.h"

#include "base/unicode.h"

#define TIMEOUT_MS 2000U

static struct target *locate_everywhere(struct session *session, ProtobufCBinaryData prefix)
{
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = prefix;
    return targets_call(session, &rpc_shard_locate, &request.base, TIMEOUT_MS, session->endpoints,
                        session->endpoints_count);
}

static const Synod__V1__ShardResponse *response_of(const struct target *asked)
{
    return (const void *)asked->rpc.response;
}

/* 0: it has not answered. */
static uint64_t cluster_of(const struct target *asked)
{
    const Synod__V1__ShardResponse *response = response_of(asked);
    return response != NULL && response->header != NULL ? response->header->cluster_id : 0;
}

static bool first_of_its_cluster(const struct target *all, size_t index)
{
    size_t first = 0;
    while (cluster_of(&all[first]) != cluster_of(&all[index]))
        first++;
    return first == index && cluster_of(&all[index]) != 0;
}

bool located_serves(const Synod__V1__ShardResponse *response, struct bytes prefix)
{
    struct shard own = {0};
    if (response->own != NULL)
        own = (struct shard){response->own->phase, .prefix = bytes_pb(response->own->prefix)};
    return shard_serves(
        &own, response->n_moves > 0 ? (enum shard_phase)response->moves[0]->phase : SHARD_NONE,
        prefix);
}

static void list_endpoints(struct text *text, const struct target *all, size_t count,
                           uint64_t cluster)
{
    for (size_t i = 0; i < count; i++) {
        const struct grpc_endpoint *endpoint = all[i].endpoint;
        if (cluster_of(&all[i]) == cluster)
            text_print(text, "%s%s%s", text->size > 0 ? "," : "",
                       endpoint->url.tls && !endpoint->url.local ? "https://" : "", endpoint->text);
    }
}

static json_t *warning_of(const struct target *all, size_t count, const Synod__V1__ShardRecord *own,
                          uint64_t source_id, uint64_t target_id)
{
    char source[SHARD_ENDPOINTS_MAX], target[SHARD_ENDPOINTS_MAX], prefix[4 * FENCE_PREFIX_MAX + 1];
    char command[3 * SHARD_ENDPOINTS_MAX];
    struct text texts[] = {text_of(source, sizeof source), text_of(target, sizeof target),
                           text_of(prefix, sizeof prefix), text_of(command, sizeof command)};
    list_endpoints(&texts[0], all, count, source_id);
    list_endpoints(&texts[1], all, count, target_id);
    text_escaped(&texts[2], bytes_pb(own->prefix));
    shard_repair_command(&texts[3], bytes_pb(own->prefix), source, target);
    return json_pack(
        "{ss s[] so so ss}", "kind", "two owners", "members", "text",
        json_sprintf("the prefix \"%s\" has two owners: it moved to cluster %" PRIx64
                     " (%s), but cluster %" PRIx64 " (%s) serves it too",
                     prefix, target_id, target, source_id, source),
        "advice",
        json_sprintf("Each accepts writes that the other never sees. %s, with all members of the "
                     "target in --to: `%s`",
                     own->cluster == source_id
                         ? "The source has gone back to before the split. Repair it"
                         : "If the second is the source, restored under a new ID, repair it",
                     command),
        "repair", command);
}

static void find_rivals(struct session *session, const Synod__V1__ShardRecord *own,
                        uint64_t target_id, json_t *warnings)
{
    size_t count = session->endpoints_count;
    struct bytes prefix = bytes_pb(own->prefix);
    struct target *all = locate_everywhere(session, own->prefix);
    bool target_serves = false; /* it may have passed the whole prefix on */
    for (size_t i = 0; i < count; i++)
        target_serves |=
            cluster_of(&all[i]) == target_id && located_serves(response_of(&all[i]), prefix);
    for (size_t i = 0; i < count && target_serves; i++) {
        if (first_of_its_cluster(all, i) && cluster_of(&all[i]) != target_id &&
            located_serves(response_of(&all[i]), prefix))
            json_array_append_new(warnings,
                                  warning_of(all, count, own, cluster_of(&all[i]), target_id));
    }
    targets_free(session, all, count);
}

/* Locate without a prefix at one endpoint; free the response. A token is valid in one cluster only,
 * so this logs in again. */
static Synod__V1__ShardResponse *locate_as_user(struct session *session,
                                                const struct grpc_endpoint *endpoint)
{
    Synod__V1__ShardRecord empty = SYNOD__V1__SHARD_RECORD__INIT;
    client_use_endpoints(session->synod, endpoint, 1);
    (void)session_try(session, &rpc_shard_locate, &empty.base);
    client_use_endpoints(session->synod, session->synod->endpoints,
                         session->synod->endpoints_count);
    return session_take_response(session);
}

/* A member shows a caller that has not logged in a placeholder with the prefix "\0". */
static bool is_hidden(const Synod__V1__ShardRecord *own)
{
    return own->cluster == 0 && own->prefix.len == 1 && own->prefix.data[0] == 0;
}

/* Once, because `status --watch` repeats the check. */
static void warn_unchecked(const struct session *session, const struct grpc_endpoint *endpoint)
{
    static bool warned;
    const struct grpc_status *status = &session->rpc.status;
    if (!warned && session_exit_code(status) == EXIT_CODE_UNREACHABLE)
        print_safely(stderr, "synod %s: warning: two owners were not checked: %s\n",
                     session->command, status->message);
    else if (!warned)
        print_safely(stderr,
                     "synod %s: warning: two owners were not checked: add --user with a name and "
                     "password that %s accepts\n",
                     session->command, endpoint->text);
    warned = true;
}

json_t *shard_two_owners(struct session *session)
{
    json_t *warnings = json_array();
    size_t count = session->endpoints_count;
    if (count < 2)
        return warnings;
    struct target *all = locate_everywhere(session, pb_text(""));
    size_t clusters = 0;
    for (size_t i = 0; i < count; i++)
        clusters += first_of_its_cluster(all, i);
    for (size_t i = 0; i < count && clusters > 1; i++) {
        if (!first_of_its_cluster(all, i) || response_of(&all[i])->own == NULL)
            continue;
        Synod__V1__ShardResponse *asked = locate_as_user(session, all[i].endpoint);
        const Synod__V1__ShardRecord *own = asked != NULL ? asked->own : NULL;
        if (asked == NULL || (own != NULL && is_hidden(own)))
            warn_unchecked(session, all[i].endpoint);
        else if (own != NULL && own->phase == PHASE(ACTIVE) && !own->from_etcd)
            find_rivals(session, own, cluster_of(&all[i]), warnings);
        protobuf_c_message_free_unpacked((ProtobufCMessage *)asked, NULL);
    }
    targets_free(session, all, count);
    return warnings;
}
