/* Resolves a probe's host name on a detached thread (lookup.h). The loop and the thread each hold a
 * reference to the lookup, so the loop can abandon one that hangs. */
#include "front/consul/probe/lookup.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#define STACK_SIZE ((size_t)512 * 1024)

/* Allocated with calloc, because the thread may be the last to release it. */
struct lookup {
    uv_async_t finished;
    void (*done)(void *owner, const struct lookup_result *result);
    void *owner;
    struct net_address address;
    uv_mutex_t mutex; /* guards the rest */
    unsigned references;
    bool closing; /* the thread must not touch `finished` or `result` any more */
    struct lookup_result result;
};

static void release(struct lookup *lookup)
{
    uv_mutex_lock(&lookup->mutex);
    bool last = --lookup->references == 0;
    uv_mutex_unlock(&lookup->mutex);
    if (last) {
        uv_mutex_destroy(&lookup->mutex);
        free(lookup);
    }
}

static struct lookup_result resolve(const struct net_address *address)
{
    struct lookup_result result = {0};
    errno = 0;
    int error = net_address_resolve(address, result.addresses, &result.count);
    result.own_fault = error != 0 && (error == EAI_MEMORY || errno == EMFILE || errno == ENFILE);
    if (result.count == 0)
        result.problem = error == EAI_AGAIN ? "the name server did not answer" : "no such host";
    return result;
}

static void *run(void *argument)
{
    struct lookup *lookup = argument;
    struct lookup_result result = resolve(&lookup->address);
    uv_mutex_lock(&lookup->mutex);
    if (!lookup->closing) {
        lookup->result = result;
        (void)uv_async_send(&lookup->finished);
    }
    uv_mutex_unlock(&lookup->mutex);
    release(lookup);
    return NULL;
}

static bool start_thread(struct lookup *lookup)
{
    pthread_attr_t attributes;
    pthread_t thread;
    if (pthread_attr_init(&attributes) != 0)
        return false;
    (void)pthread_attr_setstacksize(&attributes, STACK_SIZE);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    bool started = pthread_create(&thread, &attributes, run, lookup) == 0;
    (void)pthread_attr_destroy(&attributes);
    return started;
}

static void on_closed(uv_handle_t *handle)
{
    struct lookup *lookup = handle->data;
    lookup->done(lookup->owner, &lookup->result);
    release(lookup);
}

void lookup_abandon(struct lookup *lookup)
{
    uv_mutex_lock(&lookup->mutex);
    bool closing = lookup->closing;
    lookup->closing = true;
    uv_mutex_unlock(&lookup->mutex);
    if (!closing)
        uv_close((uv_handle_t *)&lookup->finished, on_closed);
}

static void on_finished(uv_async_t *handle)
{
    lookup_abandon(handle->data);
}

struct lookup *lookup_start(uv_loop_t *loop, const struct net_address *address,
                            void (*done)(void *owner, const struct lookup_result *result),
                            void *owner)
{
    struct lookup *lookup = calloc(1, sizeof *lookup);
    /* All async handles share the loop's descriptor, so this needs no new one. */
    if (lookup == NULL || uv_mutex_init(&lookup->mutex) != 0 ||
        uv_async_init(loop, &lookup->finished, on_finished) != 0)
        panic("out of memory");
    lookup->finished.data = lookup;
    lookup->done = done;
    lookup->owner = owner;
    lookup->address = *address;
    lookup->references = 2;
    lookup->result = (struct lookup_result){.problem = "the lookup did not run", .own_fault = true};
    if (!start_thread(lookup)) {
        lookup->references = 1;
        lookup_abandon(lookup);
    }
    return lookup;
}
