/* Tries the passwords in DIR/secrets by logging in, once for each user in a run.
 *
 * A login costs a member about 60 ms of bcrypt, so the logins are spread over the members. A batch
 * stays far below a member's limit of waiting logins, and other clients' logins go first. */
#include "deploy/apply/checkout.h"

#include "member/root_hash.h"

#include <crypt.h>
#include <stdlib.h>

#define PER_MEMBER 8 /* logins in flight */
#define LOGIN_TIMEOUT_MS 15000
#define BUDGET_MS 10000 /* after this, only the passwords that must be tried get a batch */

static const struct rpc_method rpc_authenticate = {
    "/etcdserverpb.Auth/Authenticate", &etcdserverpb__authenticate_response__descriptor, NULL};

struct attempt {
    struct rpc rpc;
    size_t user;
    size_t lane;
};

struct trial {
    struct grpc_connection lanes[MEMBERS_MAX];
    bool failed[MEMBERS_MAX]; /* this lane gave no verdict, and is not used again */
    size_t lanes_count;
    struct attempt attempts[MEMBERS_MAX * PER_MEMBER];
    size_t attempts_count;
};

const char *passwords_user(const struct apply *apply, size_t index)
{
    const struct description *description = &apply->description;
    if (index < description->users_count)
        return description->users[index].name;
    return index == description->users_count && description->archive.text != NULL ? ARCHIVER_NAME
                                                                                  : NULL;
}

bool passwords_must_try(struct apply *apply, size_t index)
{
    return apply->set_passwords || checkout_password(apply, index) == PASSWORD_CHANGED;
}

static void add_lane(struct apply *apply, struct trial *trial, size_t index)
{
    struct grpc_connection *lane = &trial->lanes[trial->lanes_count++];
    lane->endpoints = &apply->endpoints[index];
    lane->endpoints_count = 1;
    lane->dial_timeout_ms = ASK_TIMEOUT_MS;
    grpc_connection_open(lane, apply->session.client.grpc);
}

static void start_login(struct apply *apply, struct trial *trial, size_t lane, size_t user)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    char password[PASSWORD_MAX];
    request.name = (char *)(uintptr_t)passwords_user(apply, user);
    request.password = password;
    if (!secret_read(apply, request.name, password)) {
        text_cut(&apply->why, 0);
        apply->passwords[user] = PASSWORD_UNREADABLE;
        return;
    }
    struct attempt *attempt = &trial->attempts[trial->attempts_count++];
    *attempt = (struct attempt){.user = user, .lane = lane};
    rpc_init(&attempt->rpc);
    (void)rpc_start(&attempt->rpc, &trial->lanes[lane], &rpc_authenticate, &request.base,
                    LOGIN_TIMEOUT_MS);
}

/* False: no user or no lane is left. */
static bool run_batch(struct apply *apply, struct trial *trial, const bool *exists)
{
    size_t user = 0;
    bool any = false;
    trial->attempts_count = 0;
    for (size_t n = 0; n < trial->lanes_count * PER_MEMBER; n++) {
        while (passwords_user(apply, user) != NULL &&
               (!exists[user] || apply->passwords[user] != PASSWORD_UNTRIED))
            user++;
        if (passwords_user(apply, user) == NULL || trial->failed[n % trial->lanes_count])
            continue;
        start_login(apply, trial, n % trial->lanes_count, user++);
        any = true;
    }
    for (size_t i = 0; i < trial->attempts_count; i++) {
        struct attempt *attempt = &trial->attempts[i];
        while (!attempt->rpc.done)
            uv_run(&apply->session.client.loop, UV_RUN_ONCE);
        enum server_error error = attempt->rpc.status.error;
        apply->passwords[attempt->user] = attempt->rpc.response != NULL   ? PASSWORD_WORKS
                                          : error == ERROR_PASSWORD_WRONG ? PASSWORD_FAILS
                                          : error == ERROR_PASSWORDLESS   ? PASSWORD_NONE
                                                                          : PASSWORD_UNTRIED;
        trial->failed[attempt->lane] |= apply->passwords[attempt->user] == PASSWORD_UNTRIED;
        rpc_release(&attempt->rpc);
    }
    return any;
}

void passwords_try(struct apply *apply, const bool *exists)
{
    struct trial *trial = allocated(calloc(1, sizeof *trial));
    bool due = false;
    bool needed[DESCRIPTION_USERS_MAX + 1] = {false};
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++) {
        bool is_untried = exists[i] && apply->passwords[i] == PASSWORD_UNTRIED;
        due |= is_untried;
        needed[i] = is_untried && passwords_must_try(apply, i);
    }
    for (size_t i = 0; due && i < apply->view.hosts_count; i++) {
        const struct plan_member *member = plan_member_of(&apply->view, &apply->view.hosts[i]);
        if (apply->usable[i] && (i == apply->link_index || (member != NULL && member->up)))
            add_lane(apply, trial, i);
    }
    for (;;) {
        uint64_t began_ns = uv_hrtime();
        if (!run_batch(apply, trial, apply->passwords_spent_ms < BUDGET_MS ? exists : needed))
            break;
        apply->passwords_spent_ms += (uv_hrtime() - began_ns) / MILLISECOND;
    }
    for (size_t i = 0; i < trial->lanes_count; i++)
        grpc_connection_close(&trial->lanes[i]);
    session_host_close_handles(&apply->session.client);
    free(trial);
}

bool passwords_hash_is_stale(struct apply *apply)
{
    char hash[ROOT_HASH_SIZE + 1];
    char buffer[256];
    struct text ignored = text_of(buffer, sizeof buffer);
    if (!root_hash_read(arena_print(&apply->round, "%s/secrets/root.hash", apply->directory), hash,
                        &ignored))
        return false;
    const char *own =
        crypt_r(apply->root_password, hash, arena_zero(&apply->round, sizeof(struct crypt_data)));
    return own == NULL || strcmp(own, hash) != 0;
}
