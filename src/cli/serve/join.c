/* A member without a directory asks the others who it is: one that was added to a running cluster,
 * or one of its first members that has lost its disk since others came and went. */
#include "cli/serve/serve.h"

#include "world/real.h"

#define ANSWER_MAX ((size_t)64 * 1024)
#define TRY_MS 500
#define TRIES_EXISTING 20 /* of a cluster that must be there */

static const struct identity_member *self_of(const struct identity *identity)
{
    return identity_member(identity, identity->self);
}

/* What the flags say stays: its own name, and the number of its new disk. */
static bool take(struct identity *wanted, struct bytes answer)
{
    static struct identity found;
    if (identity_decode(answer, &found) != STATUS_OK)
        return false;
    for (uint32_t i = 0; i < found.members_count; i++) {
        if (found.members[i].node == found.self)
            memcpy(found.members[i].name, self_of(wanted)->name, IDENTITY_NAME_MAX);
    }
    found.disk = wanted->disk;
    *wanted = found;
    return true;
}

static bool ask_one(struct identity *wanted, const struct identity_member *other, struct mem *mem,
                    struct net_tls *tls, struct text *error)
{
    struct buffer answer;
    bool done = false;
    struct bytes url = bytes_text(self_of(wanted)->peer_urls[0]);
    buffer_init(&answer, mem, ANSWER_MAX);
    error->size = 0;
    for (uint32_t u = 0; !done && u < other->peer_urls_count; u++) {
        enum status status = link_ask(other->peer_urls[u], tls, url, TRY_MS, &answer, error);
        done = status == STATUS_OK && take(wanted, buffer_bytes(&answer));
        buffer_clear(&answer);
    }
    buffer_release(&answer);
    return done;
}

static bool ask_all(struct identity *wanted, struct mem *mem, struct net_tls *tls,
                    struct text *error)
{
    for (uint32_t i = 0; i < wanted->members_count; i++) {
        const struct identity_member *other = &wanted->members[i];
        if (other->node != wanted->self && ask_one(wanted, other, mem, tls, error))
            return true;
    }
    return false;
}

bool join_cluster(const struct options *options, struct identity *wanted, struct mem *mem,
                  struct net_tls *tls, struct text *error)
{
    char line[400];
    struct text why = text_of(line, sizeof line);
    bool exists = strcmp(options_string(options, "initial-cluster-state"), "existing") == 0;
    if (exists && tls == NULL && strncmp(self_of(wanted)->peer_urls[0], "https://", 8) == 0) {
        text_add(error, "an https address needs --peer-cert-file and --peer-key-file: give this "
                        "member the flags for TLS that the others have");
        return false;
    }
    for (int tries = 0; tries < (exists ? TRIES_EXISTING : 1); tries++) {
        if (ask_all(wanted, mem, tls, &why))
            return true;
        if (exists)
            uv_sleep(TRY_MS);
    }
    if (!exists)
        return true; /* then it begins with the others */
    text_add(error, "--initial-cluster-state existing: no member of --initial-cluster knows ");
    text_add(error, self_of(wanted)->peer_urls[0]);
    text_add(error, " as one of the cluster: add it there first (synod member add), and give the "
                    "addresses of members that run; the last answer: ");
    text_add(error, why.size > 0 ? line : "none");
    return false;
}
