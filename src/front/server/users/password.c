/* Hashes and compares passwords with bcrypt, in libuv's thread pool. The queue is bounded, and
 * clients with fewer waiting jobs go first.
 *
 * Go labels its hashes "$2a$", but computes what libcrypt calls "$2b$". The two differ for some
 * passwords, so comparisons always use "$2b$". */
#include "front/server/call.h"
#include "world/cpu.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>

#define WAITING_MAX 1024U
#define WAITING_OF_HOST_MAX 256U
#define WAITING_OF_CONNECTION_MAX 128U
#define RUNNING_MAX 4U
#define SALT_DIGITS 22
#define PREFIX_SIZE ((size_t)4) /* "$2b$" */

struct password_job {
    struct list waiting;
    uv_work_t work;
    struct front *front;
    struct call *call; /* NULL: the call has ended */
    password_done_fn done;
    uint32_t position; /* the queue is sorted by this, lowest first */
    unsigned cost;
    bool compares;
    bool good;
    char password[PASSWORD_MAX + 1];
    char hash[PASSWORD_HASH_SIZE + 1];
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

static void job_free(struct password_job *job)
{
    struct mem *mem = job->front->mem;
    OPENSSL_cleanse(job, sizeof *job);
    mem_free(mem, job, sizeof *job);
}

static void on_worked(uv_work_t *work, int cancelled)
{
    struct password_job *job = container_of(work, struct password_job, work);
    struct front *front = job->front;
    (void)cancelled; /* uv_cancel is never called */
    front->passwords.running--;
    if (job->call != NULL) {
        job->call->password = NULL;
        job->done(job->call, job->good ? job->hash : NULL);
    }
    job_free(job);
    front_wake(front);
    front_handle_closed(front);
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

void passwords_start_jobs(struct front *front)
{
    struct passwords *passwords = &front->passwords;
    while (!list_empty(&passwords->waiting) && passwords->running < running_max()) {
        struct password_job *job =
            container_of(passwords->waiting.next, struct password_job, waiting);
        list_remove(&job->waiting);
        passwords->waiting_count--;
        passwords->running++;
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
        const struct front_session *other =
            container_of(at, struct password_job, waiting)->call->stream.session;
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
    ensure(call->password == NULL);
    struct password_job *job = call->password = mem_zero(front->mem, sizeof *job);
    job->front = front;
    job->call = call;
    job->done = done;
    job->cost = front->config.bcrypt_cost;
    memcpy(job->password, password, strnlen(password, PASSWORD_MAX));
    job->position = position;
    struct list *later = passwords->waiting.next;
    while (later != &passwords->waiting &&
           container_of(later, struct password_job, waiting)->position <= position)
        later = later->next;
    list_push(later, &job->waiting); /* inserts it before `later` */
    passwords->waiting_count++;
    front_wake(front); /* it starts at the end of this loop iteration */
    return true;
}

bool password_compare(struct call *call, const char *password, struct bytes hash,
                      password_done_fn done)
{
    if (!password_hash(call, password, done))
        return false;
    struct password_job *job = call->password;
    job->compares = true;
    if (hash.size == PASSWORD_HASH_SIZE) {
        memcpy(job->hash, hash.data, hash.size);
    } else {
        memset(job->hash, '.', PASSWORD_HASH_SIZE);
        memcpy(job->hash, "$2b$", PREFIX_SIZE);
        job->hash[4] = (char)('0' + job->cost / 10);
        job->hash[5] = (char)('0' + job->cost % 10);
        job->hash[6] = '$';
    }
    return true;
}

bool password_compare_user(struct call *call, const struct user *user, struct bytes password,
                           password_done_fn done)
{
    char buffer[PASSWORD_MAX + 1];
    struct text text = text_of(buffer, sizeof buffer);
    text_bytes(&text, password);
    /* Truncating at a NUL byte or at the limit would compare a different password. */
    bool possible = user != NULL && strlen(buffer) == password.size;
    bool begun = password_compare(call, buffer, possible ? user->password : BYTES_EMPTY, done);
    OPENSSL_cleanse(buffer, sizeof buffer);
    return begun;
}

bool password_compare_root(struct call *call, struct bytes password, password_done_fn done)
{
    const struct user root = {.password = bytes_text(call->front->config.root_hash)};
    return password_compare_user(call, &root, password, done);
}

void password_cancel(struct call *call)
{
    struct password_job *job = call->password;
    if (job == NULL)
        return;
    call->password = NULL;
    job->call = NULL;
    if (list_empty(&job->waiting))
        return;
    list_remove(&job->waiting);
    job->front->passwords.waiting_count--;
    job_free(job);
}
