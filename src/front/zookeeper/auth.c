/* Authentication of ZooKeeper clients. For ACLs, a client is a list of identities. For the
 * cluster's own permissions (RBAC), it is one user, or anonymous. Both belong to the connection,
 * and client libraries repeat their `addauth` on each new one. */
#include "front/zookeeper/internal.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/sha.h>

#define USER_MAX 256u /* bytes of a digest's user name; every write carries the identities */
#define SHA_BASE64_SIZE 28u
#define SASL_PREFIX "sasl="

struct bytes zk_user_of(struct bytes id)
{
    return bytes_cut(&id, ':');
}

/* --- Identities ------------------------------------------------------------------------------ */

/* Returns false if the connection has too many. */
static bool add_id(struct zk_client *client, const char *scheme, struct bytes id)
{
    struct mem *mem = client->front->mem;
    uint32_t count = client->znode.ids.count;
    for (uint32_t i = 0; i < count; i++) {
        if (bytes_is(client->ids[i].scheme, scheme) && bytes_equal(client->ids[i].id, id))
            return true;
    }
    if (count == ZNODE_IDS_MAX)
        return false;
    client->ids = mem_resize(mem, client->ids, count * sizeof *client->ids,
                             (count + 1) * sizeof *client->ids);
    client->ids[count] =
        (struct znode_id){bytes_text(scheme), bytes_copy(mem_alloc(mem, id.size + 1), id)};
    client->znode.ids = (struct znode_ids){client->ids, count + 1};
    client->ids_bytes += sizeof *client->ids + id.size;
    (void)call_hold_input(client->call, sizeof *client->ids + id.size, 0);
    return true;
}

static bool add_proved(struct zk_client *client, const char *scheme, struct bytes id,
                       struct bytes super)
{
    ensure(id.size > 0);
    bool is_super = id.size == super.size && CRYPTO_memcmp(id.data, super.data, id.size) == 0;
    return add_id(client, scheme, id) && (!is_super || add_id(client, "super", BYTES_EMPTY));
}

/* As in ZooKeeper, any password is accepted, and yields the identity
 * user:base64(sha1(user:password)). */
static bool add_digest(struct zk_client *client, struct bytes secret)
{
    uint8_t hash[SHA_DIGEST_LENGTH];
    uint8_t base64[SHA_BASE64_SIZE + 1];
    uint8_t buffer[USER_MAX + 1 + SHA_BASE64_SIZE];
    struct writer id = writer_of(buffer, sizeof buffer);
    if (EVP_Digest(secret.data, secret.size, hash, NULL, EVP_sha1(), NULL) != 1)
        return false;
    write_bytes(&id, zk_user_of(secret));
    write_u8(&id, ':');
    write_bytes(&id, bytes_of(base64, (size_t)EVP_EncodeBlock(base64, hash, sizeof hash)));
    if (id.failed ||
        !add_proved(client, "digest", writer_bytes(&id), client->front->config.super_digest))
        return false;
    client->schemes |= SCHEME_DIGEST;
    return true;
}

void zk_auth_init(struct zk_client *client)
{
    const struct front_session *session = client->call->stream.session;
    const struct bytes mapped = bytes_text("::ffff:"); /* IPv4 on a dual-stack listener */
    struct bytes address = bytes_text(session->remote);
    if (bytes_begin(address, mapped) && strchr(session->remote, '.') != NULL)
        address = bytes_from(address, mapped.size);
    if (client->front->config.skip_acls)
        (void)add_id(client, "super", BYTES_EMPTY);
    /* A Unix socket has no address. */
    if (strpbrk(session->remote, ".:") != NULL && add_id(client, "ip", address))
        client->schemes |= SCHEME_IP;
    /* Stored ACLs have Java's or OpenSSL's spelling, so the client gets both identities. */
    if (session->subject.size > 0 &&
        !bytes_begin(session->openssl_subject, bytes_text(SASL_PREFIX)) &&
        add_proved(client, "x509", session->subject, client->front->config.super_x509) &&
        add_proved(client, "x509", session->openssl_subject, client->front->config.super_x509))
        client->schemes |= SCHEME_X509;
    if (session->certified.size > 0) { /* a password change never invalidates a certificate */
        client->call->who = (struct principal){session->certified, UINT64_MAX};
        client->znode.who = &client->call->who;
    }
}

void zk_auth_release(struct zk_client *client)
{
    struct mem *mem = client->front->mem;
    for (uint32_t i = 0; i < client->znode.ids.count; i++)
        mem_free(mem, (void *)(uintptr_t)client->ids[i].id.data, client->ids[i].id.size + 1);
    mem_free(mem, client->ids, client->znode.ids.count * sizeof *client->ids);
}

/* --- SASL identities ------------------------------------------------------------------------- */

/* The state machine validates ACLs and expands `auth` when it applies a write, and has no scheme
 * sasl. So sasl:NAME is stored as x509:sasl=NAME.
 * No certificate has such a subject: "sasl" is no attribute type. */
static struct znode_id stored_id(struct arena *arena, struct bytes name)
{
    size_t size = strlen(SASL_PREFIX) + name.size;
    struct writer id = writer_of(arena_alloc(arena, size), size);
    write_bytes(&id, bytes_text(SASL_PREFIX));
    write_bytes(&id, name);
    return (struct znode_id){bytes_text("x509"), writer_bytes(&id)};
}

static bool is_stored_sasl(struct znode_id id)
{
    return bytes_is(id.scheme, "x509") && bytes_begin(id.id, bytes_text(SASL_PREFIX));
}

struct znode_id zk_shown_id(struct znode_id stored)
{
    if (!is_stored_sasl(stored))
        return stored;
    return (struct znode_id){bytes_text("sasl"), bytes_from(stored.id, strlen(SASL_PREFIX))};
}

/* An entry that stays as it is makes the write fail with InvalidACL. */
void zk_store_sasl_acl(struct zk_front *front, struct znode_op *op)
{
    struct znode_acl *acl = (struct znode_acl *)(uintptr_t)op->acl; /* it is in the arena */
    for (uint32_t i = 0; front->config.sasl->acls && i < op->acl_count; i++) {
        if (bytes_is(acl[i].who.scheme, "sasl") && principal_valid(acl[i].who.id))
            acl[i].who = stored_id(&front->arena, acl[i].who.id);
    }
}

/* The plain identity matches ACLs that were imported from ZooKeeper. */
bool zk_auth_add_sasl(struct zk_client *client, struct bytes name, bool super)
{
    if (client->znode.ids.count + 2 + super > ZNODE_IDS_MAX)
        return false;
    (void)add_id(client, "sasl", name);
    (void)add_id(client, "x509", stored_id(&client->front->arena, name).id);
    if (super)
        (void)add_id(client, "super", BYTES_EMPTY);
    client->schemes |= SCHEME_SASL;
    return true;
}

/* --- The cluster's users --------------------------------------------------------------------- */

static void on_compared(struct call *call, const char *hash)
{
    struct zk_client *client = call->state;
    client->progress.error = hash != NULL ? ZNODE_OK : ZNODE_AUTH_FAILED;
    zk_wake(client);
}

/* Runs twice for one packet. The first call starts the password comparison, and the second returns
 * whether the password was right. */
static bool log_in(struct zk_client *client, struct bytes secret)
{
    const struct users *users = machine_users(zk_machine(client->front));
    struct bytes name = zk_user_of(secret);
    if (client->progress.step++ == 0) {
        client->progress.revision = users->revision;
        client->state = ZK_WAITING;
        if (!password_compare_user(client->call, name, bytes_from(secret, name.size + 1),
                                   on_compared))
            call_finish(client->call); /* overloaded; after AuthFailed the client would not retry */
        return false;
    }
    bool right = client->progress.error == ZNODE_OK;
    audit_raw(client->call, "auth", name, right ? GRPC_OK : GRPC_UNAUTHENTICATED);
    if (right) {
        access_log_in(client->call, name, client->progress.revision);
        call_listen(client->call, false);
        client->znode.who = &client->call->who;
    }
    return right;
}

/* --- Requests -------------------------------------------------------------------------------- */

static bool authenticate(struct zk_client *client, struct bytes scheme, struct bytes secret)
{
    if (bytes_is(scheme, "digest"))
        return add_digest(client, secret);
    if (bytes_is(scheme, "x509"))
        return client->call->stream.session->subject.size > 0;
    if (!bytes_is(scheme, "synod"))
        return bytes_is(scheme, "ip");
    if (zk_user_of(secret).size < secret.size)
        return log_in(client, secret);
    client->linearizable = bytes_is(secret, "linearizable");
    return client->linearizable || bytes_is(secret, "local");
}

bool zk_take_auth(struct zk_packet *packet)
{
    struct zk_client *client = packet->client;
    (void)jute_read_int(&packet->body); /* the unused `type` field */
    struct bytes scheme = jute_read_bytes(&packet->body, NULL);
    struct bytes secret = jute_read_bytes(&packet->body, NULL);
    bool good = !packet->body.failed && authenticate(client, scheme, secret);
    if (client->state == ZK_WAITING)
        return false;
    (void)zk_begin_answer(client->front, packet->xid, 0, good ? ZNODE_OK : ZNODE_AUTH_FAILED);
    zk_send(client);
    if (!good)
        call_finish(client->call);
    return true;
}

void zk_refuse_unauthenticated(const struct zk_packet *packet)
{
    struct zk_client *client = packet->client;
    (void)zk_begin_answer(client->front, packet->xid, 0, ZK_AUTH_REQUIRED);
    zk_send(client);
    call_finish(client->call);
    zk_warn(client, "closed the connection of a ZooKeeper client",
            "it has not authenticated as sessionRequireClientSASLAuth or enforce.auth.schemes "
            "requires");
}

/* The stored form of a SASL name, or OpenSSL's spelling of the subject. */
static bool is_alias(const struct zk_client *client, struct znode_id who)
{
    return bytes_is(who.scheme, "x509") &&
           !bytes_equal(who.id, client->call->stream.session->subject);
}

bool zk_take_who_am_i(struct zk_packet *packet)
{
    struct zk_client *client = packet->client;
    uint64_t zxid = znode_zxid(zk_machine(client->front));
    struct buffer *out = zk_begin_answer(client->front, packet->xid, zxid, ZNODE_OK);
    int32_t count = 0;
    for (uint32_t i = 0; i < client->znode.ids.count; i++)
        count += !is_alias(client, client->ids[i]);
    jute_int(out, count);
    for (uint32_t i = 0; i < client->znode.ids.count; i++) {
        const struct znode_id *who = &client->ids[i];
        if (is_alias(client, *who))
            continue;
        jute_bytes(out, who->scheme);
        jute_bytes(out, bytes_is(who->scheme, "digest") ? zk_user_of(who->id) : who->id);
    }
    zk_send(client);
    return true;
}
