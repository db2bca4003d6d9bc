/* Hashes and compares passwords with bcrypt, in libuv's thread pool. The queue is bounded, and
 * clients with fewer waiting jobs go first. Equal logins share a job (password_cache.h).
 *
 * Go labels its hashes "$2a$", but computes what libcrypt calls "$2b$". The two differ for some
 * passwords, so comparisons always use "$2b$". */
#include "front/server/call.h"
#include "front/server/users/password_cache.h"
#include "world/cpu.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>

#define WAITING_MAX 1024U
#define WAITING_OF_HOST_MAX 256U
#define WAITING_OF_CONNECTION_MAX 128U
#define RUNNING_MAX 4U
#define CALLS_MAX 65536U                    /* beyond these, a call needs a job of its own */
#define DECIDED_BUDGET_NS (2 * MILLISECOND) /* signing a token can take a millisecond */
#define SALT_DIGITS 22
#define PREFIX_SIZE ((size_t)4) /* "$2b$" */

struct password_job {
    struct list waiting;
    uv_work_t work;
    struct front *front;
    struct list waits;     /* empty: all its calls have ended */
    struct password_id id; /* if it compares, and there is a cache */
    uint32_t position;     /* the queue is sorted by this, lowest first */
    unsigned cost;
    bool compares;
    bool pretends; /* there is no hash to compare with */
    bool good;
    char password[PASSWORD_MAX + 1];
    char hash[PASSWORD_HASH_SIZE + 1];
};

struct password_wait {
    struct list link;         /* in its job, or in passwords.decided */
    struct password_job *job; /* NULL: the outcome is known */
    struct call *call;
    password_done_fn done;
    char hash[PASSWORD_HASH_SIZE + 1]; /* the outcome; empty: a failure */
};

/* --- On a thread of the pool ------------------------------------------------------------------*/

/* The prefix, the cost and a new salt of 128 bits. musl has no crypt_gensalt. */
static bool draw_setting(unsigned cost, char ret_setting[PASSWORD_HASH_SIZE + 1])
{
    static const char digits[] = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    uint8_t salt[SALT_DIGITS];
    if (RAND_bytes(salt, SALT_DIGITS) != 1)
        return false;
    salt[SALT_DIGITS - 1] &= 0x30; /* the last digit holds 2 bits */
    struct text setting = text_of(ret_setting, PASSWORD_HASH_SIZE + 1);
    text_print(&setting, "$2b$%02u$", cost);
    for (size_t i = 0; i < SALT_DIGITS; i++)
        text_bytes(&setting, bytes_of(&digits[salt[i] % 64], 1));
    return true;
}

static void on_work(uv_work_t *work)
{
    struct password_job *job = container_of(work, struct password_job, work);
    struct crypt_data data = {.initialized = 0};
    char setting[sizeof job->hash];
    if (job->compares) {
        memcpy(setting, job->hash, sizeof job->hash);
        setting[2] = 'b';
    } else if (!draw_setting(job->cost, setting)) {
        return;
    }
    const char *hash = crypt_r(job->password, setting, &data);
    job->good = hash != NULL && strlen(hash) == PASSWORD_HASH_SIZE;
    if (job->good && job->compares)
        job->good = CRYPTO_memcmp(hash + PREFIX_SIZE, job->hash + PREFIX_SIZE,
                                  PASSWORD_HASH_SIZE - PREFIX_SIZE) == 0;
    else if (job->good)
        memcpy(job->hash, hash, sizeof job->hash);
    OPENSSL_cleanse(&data, sizeof data);
}

/* --- On the core ------------------------------------------------------------------------------*/

static void job_free(struct password_job *job, enum password_outcome outcome)
{
    struct front *front = job->front;
    if (job->compares && front->passwords.cache != NULL)
        password_cache_end_job(front->passwords.cache, &job->id, job, outcome);
    OPENSSL_cleanse(job, sizeof *job);
    mem_free(front->mem, job, sizeof *job);
}

static struct password_wait *wait_begin(struct call *call, struct password_job *job,
                                        password_done_fn done)
{
    struct front *front = call->front;
    ensure(call->password == NULL);
    struct password_wait *wait = call->password = mem_alloc(front->mem, sizeof *wait);
    *wait = (struct password_wait){.job = job, .call = call, .done = done};
    list_push(job != NULL ? &job->waits : &front->passwords.decided, &wait->link);
    front->passwords.calls++;
    front_wake(front); /* it proceeds at the end of this loop iteration */
    return wait;
}

static void on_worked(uv_work_t *work, int cancelled)
{
    struct password_job *job = container_of(work, struct password_job, work);
    struct front *front = job->front;
    struct passwords *passwords = &front->passwords;
    (void)cancelled; /* uv_cancel is never called */
    passwords->running--;
    list_each (at, &job->waits) {
        struct password_wait *wait = container_of(at, struct password_wait, link);
        wait->job = NULL;
        if (job->good)
            memcpy(wait->hash, job->hash, sizeof wait->hash);
        list_move(&passwords->decided, &wait->link);
    }
    job_free(job, job->pretends ? PASSWORD_UNCHECKED
                  : job->good   ? PASSWORD_ACCEPTED
                                : PASSWORD_REJECTED);
    front_wake(front);
    front_handle_closed(front);
}

static void continue_decided(struct passwords *passwords)
{
    uint64_t end = uv_hrtime() + DECIDED_BUDGET_NS;
    do {
        struct password_wait wait =
            *container_of(passwords->decided.next, struct password_wait, link);
        password_cancel(wait.call);
        wait.done(wait.call, wait.hash[0] != '\0' ? wait.hash : NULL);
    } while (!list_empty(&passwords->decided) && uv_hrtime() < end);
}

/* Leaves at least half of the processors to other work, if there are several. A cgroup's CPU quota
 * counts, because exceeding it also pauses the core thread. */
static unsigned running_max(void)
{
    static _Thread_local unsigned most; /* cpu_count reads files */
    if (most == 0)
        most = (unsigned)min_u64(max_u64(cpu_count() / 2, 1), RUNNING_MAX);
    return most;
}

void passwords_run(struct front *front)
{
    struct passwords *passwords = &front->passwords;
    if (!list_empty(&passwords->decided))
        continue_decided(passwords);
    while (!list_empty(&passwords->waiting) && passwords->running < running_max()) {
        struct password_job *job =
            container_of(passwords->waiting.next, struct password_job, waiting);
        list_remove(&job->waiting);
        passwords->waiting_count--;
        passwords->running++;
        passwords->started++;
        front->handles++;
        (void)uv_queue_work(front->loop, &job->work, on_work, on_worked);
    }
}

/* A call's position in the queue depends on the waiting jobs of its connection, and then on those
 * of its host. False: too many are waiting. */
static bool position_of(struct passwords *passwords, const struct call *call,
                        uint32_t *ret_position)
{
    const struct front_session *own = call->stream.session;
    uint32_t of_connection = 0;
    uint32_t of_host = 0;
    list_each (at, &passwords->waiting) {
        const struct list *first = container_of(at, struct password_job, waiting)->waits.next;
        const struct front_session *other =
            container_of(first, struct password_wait, link)->call->stream.session;
        of_connection += other == own;
        of_host += strcmp(other->remote, own->remote) == 0;
    }
    *ret_position = of_connection * WAITING_OF_HOST_MAX + of_host;
    return passwords->waiting_count < WAITING_MAX && of_host < WAITING_OF_HOST_MAX &&
           of_connection < WAITING_OF_CONNECTION_MAX;
}

bool password_hash(struct call *call, const char *password, password_done_fn done)
{
    struct front *front = call->front;
    struct passwords *passwords = &front->passwords;
    uint32_t position;
    if (!position_of(passwords, call, &position))
        return false;
    struct password_job *job = mem_zero(front->mem, sizeof *job);
    job->front = front;
    list_init(&job->waits);
    (void)wait_begin(call, job, done);
    job->cost = front->config.bcrypt_cost;
    memcpy(job->password, password, strnlen(password, PASSWORD_MAX));
    job->position = position;
    struct list *later = passwords->waiting.next;
    while (later != &passwords->waiting &&
           container_of(later, struct password_job, waiting)->position <= position)
        later = later->next;
    list_push(later, &job->waiting); /* inserts it before `later` */
    passwords->waiting_count++;
    return true;
}

bool password_compare(struct call *call, struct bytes name, const char *password, struct bytes hash,
                      password_done_fn done)
{
    struct passwords *passwords = &call->front->passwords;
    struct password_cache *cache = passwords->cache;
    struct password_id id = {0};
    struct password_job *job;
    if (cache != NULL)
        id = password_cache_id(cache, name, hash, password);
    if (cache != NULL && password_cache_find(cache, &id, &job) && passwords->calls < CALLS_MAX) {
        struct password_wait *wait = wait_begin(call, job, done);
        if (job == NULL)
            (void)bytes_to_string(hash, wait->hash, sizeof wait->hash);
        return true;
    }
    if (!password_hash(call, password, done))
        return false;
    job = call->password->job;
    job->compares = true;
    job->id = id;
    if (cache != NULL)
        password_cache_begin_job(cache, &id, job);
    if (hash.size == PASSWORD_HASH_SIZE) {
        memcpy(job->hash, hash.data, hash.size);
    } else {
        job->pretends = true;
        memset(job->hash, '.', PASSWORD_HASH_SIZE);
        memcpy(job->hash, "$2b$", PREFIX_SIZE);
        job->hash[4] = (char)('0' + job->cost / 10);
        job->hash[5] = (char)('0' + job->cost % 10);
        job->hash[6] = '$';
    }
    return true;
}

static bool compare_bytes(struct call *call, struct bytes name, struct bytes password,
                          struct bytes hash, password_done_fn done)
{
    char buffer[PASSWORD_MAX + 1];
    struct text text = text_of(buffer, sizeof buffer);
    text_bytes(&text, password);
    /* Truncating at a NUL byte or at the limit would compare a different password. */
    bool possible = strlen(buffer) == password.size;
    bool begun = password_compare(call, name, buffer, possible ? hash : BYTES_EMPTY, done);
    OPENSSL_cleanse(buffer, sizeof buffer);
    return begun;
}

bool password_compare_user(struct call *call, struct bytes name, struct bytes password,
                           password_done_fn done)
{
    const struct user *user = users_find(front_users(call->front), name);
    return compare_bytes(call, name, password, user != NULL ? user->password : BYTES_EMPTY, done);
}

bool password_compare_root(struct call *call, struct bytes password, password_done_fn done)
{
    return compare_bytes(call, bytes_text(ROOT), password,
                         bytes_text(call->front->config.root_hash), done);
}

void password_cancel(struct call *call)
{
    struct password_wait *wait = call->password;
    if (wait == NULL)
        return;
    struct front *front = call->front;
    struct password_job *job = wait->job;
    call->password = NULL;
    list_remove(&wait->link);
    mem_free(front->mem, wait, sizeof *wait);
    front->passwords.calls--;
    if (job == NULL || !list_empty(&job->waits) || list_empty(&job->waiting))
        return;
    list_remove(&job->waiting);
    front->passwords.waiting_count--;
    job_free(job, PASSWORD_UNCHECKED);
}
