/* Looks for what a split would do to the prefix's clients (mover.h), and asks the operator. */
#include "migrate/copy/guard.h"
#include "migrate/copy/preflight.h"
#include "migrate/shard/mover.h"

#include <synod_limits.pb-c.h>
#include <unistd.h>

#define OBSERVE_MS 1000U /* how long the source looks for direct clients */

static const struct rpc_method rpc_limits = {"/synod.v1.Limits/List",
                                             &synod__v1__limits_response__descriptor, NULL};

/* Kubernetes' API server reads two keys beside a resource's prefix. */
static void check_local_keys(struct mover *m)
{
    struct bytes prefix = bytes_text(m->prefix);
    struct bytes registry = bytes_text("/registry/");
    if (prefix.size <= registry.size || !bytes_begin(prefix, registry))
        return;
    const struct bytes needed[] = {
        bytes_of(prefix.data, prefix.size - (prefix.data[prefix.size - 1] == '/')),
        bytes_text("/registry/health")};
    for (size_t k = 0; k < COUNT_OF(needed); k++) {
        bool found = bytes_begin(needed[k], prefix);
        for (size_t i = 0; i < m->local_keys_count; i++)
            found |= bytes_equal(needed[k], bytes_pb(m->local_keys[i]));
        if (!found)
            check_risk(&m->import, RISK_LOCAL_KEYS,
                       "a Kubernetes API server also needs --local %.*s; to add it, run the "
                       "command again with all --local keys",
                       (int)needed[k].size, (const char *)needed[k].data);
    }
}

/* --- Direct clients --------------------------------------------------------------------------- */

static void take_direct(void *owner, const Synod__V1__ImportClientsResponse *response)
{
    struct text *list = owner;
    for (size_t i = 0; list != NULL && i < response->n_direct; i++) {
        const Synod__V1__DirectClient *client = response->direct[i];
        char name[400];
        struct text text = text_of(name, sizeof name);
        text_print(&text, ", %s", client->host);
        if (client->user.len > 0)
            text_print(&text, " as %s", check_name(bytes_pb(client->user)).text);
        const char *at = strstr(list->data, name);
        if (at == NULL || (at[text.size] != '\0' && at[text.size] != ','))
            text_add(list, name);
    }
}

static void check_direct_clients(struct mover *m)
{
    Synod__V1__ImportClientsRequest request = SYNOD__V1__IMPORT_CLIENTS_REQUEST__INIT;
    char names[600] = "";
    struct text list = text_of(names, sizeof names);
    if (!mover_good(m))
        return;
    request.prefix = pb_text(m->prefix);
    request.observe = true;
    struct check_name silent = guard_ask_members(m->source, &request, take_direct, NULL);
    uv_sleep(OBSERVE_MS);
    request.observe = false;
    struct check_name later = guard_ask_members(m->source, &request, take_direct, &list);
    if (list.size > 0)
        check_risk(&m->import, RISK_DIRECT_CLIENTS,
                   "these clients use the prefix directly, and will get errors unless they use "
                   "libsynod or a synod command other than make-mirror: %s%s. Move them to "
                   "`synod proxy --prefix`",
                   names + 2, list.truncated ? "..." : "");
    if (silent.text[0] != '\0' || later.text[0] != '\0')
        check_finding(&m->import, FINDING_WARNING, "not_checked",
                      "the source's member %s is unreachable, so its direct clients are unknown",
                      silent.text[0] != '\0' ? silent.text : later.text);
}

/* --- Credentials ------------------------------------------------------------------------------ */

/* A proxy dials the target with its TLS settings for the source, and passes on its clients' logins.
 * This tries the same with the command's own. */
static void check_credentials(struct mover *m)
{
    Synod__V1__ShardRecord locate = mover_record(m);
    struct session proxy;
    if (m->source->endpoints[0].url.tls && !m->target->endpoints[0].url.tls)
        check_risk(&m->import, RISK_TLS,
                   "the source has TLS, so its proxies and clients ignore a target without: "
                   "give the target certificates from the same CA");
    if (!mover_good(m) || shard_open_target(&proxy, m->import.options, m->endpoints,
                                            &m->source->login, true) != EXIT_CODE_OK)
        return;
    enum exit_code code = session_try(&proxy, &rpc_shard_locate, &locate.base);
    const struct grpc_status *status = &proxy.rpc.status;
    if (status->error == ERROR_PASSWORD_WRONG)
        check_risk(&m->import, RISK_PASSWORD,
                   "the target refuses the source's password of %s, so its clients' passwords "
                   "may differ too: create the target with `synod init --like`, or set them "
                   "with `synod user passwd`",
                   check_name(bytes_text(m->source->login.name)).text);
    else if (code != EXIT_CODE_OK && m->target->endpoints[0].url.tls)
        check_risk(&m->import, RISK_TLS,
                   "the source's CA and client certificate do not work at the target (%s): "
                   "create the target with `synod init --like`, or give the proxies, and this "
                   "command's --cacert, a file with both CAs",
                   status->message);
    session_release(&proxy);
}

/* Proxies and clients dial only these addresses. */
static void check_endpoints(struct mover *m)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    const Etcdserverpb__MemberListResponse *list =
        copier_ask(&m->copier, m->target, &rpc_member_list, &request.base);
    size_t voters = 0;
    for (size_t i = 0; list != NULL && i < list->n_members; i++)
        voters += !list->members[i]->islearner;
    if (m->target->endpoints_count < voters)
        check_finding(&m->import, FINDING_WARNING, "endpoints",
                      "--to has %zu address%s for the target's %zu voters, so clients cannot fail "
                      "over to the others: list all, unless that is a load balancer",
                      m->target->endpoints_count, m->target->endpoints_count == 1 ? "" : "es",
                      voters);
}

/* --- Limits ----------------------------------------------------------------------------------- */

static bool has_limit(const Synod__V1__LimitsResponse *list, const Synod__V1__Limit *limit)
{
    for (size_t i = 0; list != NULL && i < list->n_limits; i++) {
        if (list->limits[i]->subject == limit->subject &&
            bytes_equal(bytes_pb(list->limits[i]->name), bytes_pb(limit->name)))
            return true;
    }
    return false;
}

static void check_limits(struct mover *m)
{
    static const char *const subjects[] = {"user", "host", "prefix"};
    Synod__V1__ListLimitsRequest request = SYNOD__V1__LIST_LIMITS_REQUEST__INIT;
    struct bytes prefix = bytes_text(m->prefix);
    if (!mover_good(m) || session_try(m->source, &rpc_limits, &request.base) != EXIT_CODE_OK)
        return;
    (void)session_try(m->target, &rpc_limits, &request.base);
    const Synod__V1__LimitsResponse *theirs = session_response(m->source);
    for (size_t i = 0; i < theirs->n_limits; i++) {
        const Synod__V1__Limit *limit = theirs->limits[i];
        struct bytes name = bytes_pb(limit->name);
        bool applies = limit->subject != SYNOD__V1__LIMIT__SUBJECT__PREFIX ||
                       bytes_begin(name, prefix) || bytes_begin(prefix, name);
        if (applies && (size_t)limit->subject < COUNT_OF(subjects) &&
            !has_limit(session_response(m->target), limit))
            check_finding(&m->import, FINDING_WARNING, "limits",
                          "the limit for the %s %s will not move: if it should also hold at the "
                          "target, run `synod limit set` there",
                          subjects[limit->subject], check_name(name).text);
    }
}

/* --- Disks ------------------------------------------------------------------------------------ */

/* A split also writes at the source. */
static void check_source_disks(struct mover *m)
{
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (mover_good(m) && session_try(m->source, &rpc_health, &empty.base) == EXIT_CODE_OK)
        check_disks(&m->import, session_response(m->source), "the source");
}

/* --- Asking ----------------------------------------------------------------------------------- */

static void announce(struct mover *m)
{
    struct import *import = &m->import;
    int64_t count = copier_count(&m->copier, m->source);
    bool asks = !import->check.only && !options_bool(import->options, "yes");
    if (count == 0)
        check_finding(import, FINDING_WARNING, "no_keys",
                      "no key has the prefix %s: make sure that it is spelled correctly",
                      check_name(bytes_text(m->prefix)).text);
    if (import->code != EXIT_CODE_OK || (import->check.problems > 0 && !import->check.only) ||
        (import->check.only && m->target->json))
        return;
    print_safely(import->check.only ? stdout : stderr,
                 "%s%s key%s with the prefix %s will move to %s. A split cannot be undone.\n",
                 asks && isatty(STDIN_FILENO) != 1 ? "synod shard: warning: " : "",
                 format_count((uint64_t)count).text, count == 1 ? "" : "s",
                 check_name(bytes_text(m->prefix)).text, m->endpoints);
    if (asks && isatty(STDIN_FILENO) == 1)
        import_confirm(import, "nothing was changed");
}

void mover_check_hazards(struct mover *m, int64_t revision)
{
    m->import.state = "checking";
    check_local_keys(m);
    check_direct_clients(m);
    check_credentials(m);
    check_endpoints(m);
    check_limits(m);
    check_source_disks(m);
    m->import.reported_ns = uv_hrtime(); /* progress is shown only if the keys take long to read */
    preflight_sizes(&m->copier, revision);
    announce(m);
}
