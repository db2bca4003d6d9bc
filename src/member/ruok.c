/* Answers `ruok` on the plain ZooKeeper ports while the member waits to start (waiting.c). Charts
 * restart the next server only after that answer, and this member may be waiting for that restart.
 * A thread serves one connection at a time, and closes all others without an answer. */
#include "member/internal.h"

#include "front/zookeeper/front.h"

#include <poll.h>
#include <stdatomic.h>

#define POLL_MS 50
#define WORD_MS 500 /* for a client to send its word */

struct ruok {
    uv_thread_t thread;
    atomic_bool stopped;
    nfds_t count;
    struct pollfd listeners[LISTEN_MAX];
};

static void answer(int listener)
{
    struct pollfd client = {accept4(listener, NULL, NULL, SOCK_CLOEXEC), POLLIN, 0};
    char word[64];
    if (client.fd < 0)
        return;
    if (poll(&client, 1, WORD_MS) == 1 && recv(client.fd, word, sizeof word, 0) >= 4 &&
        memcmp(word, "ruok", 4) == 0)
        (void)send(client.fd, "imok", 4, MSG_NOSIGNAL);
    (void)close(client.fd);
}

static void serve(void *argument)
{
    struct ruok *ruok = argument;
    while (!atomic_load(&ruok->stopped)) {
        bool ready = poll(ruok->listeners, ruok->count, POLL_MS) > 0;
        for (nfds_t i = 0; i < ruok->count && ready; i++) {
            if (ruok->listeners[i].revents != 0)
                answer(ruok->listeners[i].fd);
        }
    }
}

/* A port that cannot be opened is reported by the start that follows. */
static void listen_at(struct ruok *ruok, const char *url)
{
    struct net_address address;
    struct sockaddr_storage at;
    if (net_address_parse_as(url, ZOOKEEPER_SCHEME, &address) != NULL || address.tls ||
        address.local || !net_address_numeric(&address, &at) || ruok->count == LISTEN_MAX)
        return;
    int fd = socket(at.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0 &&
        bind(fd, (struct sockaddr *)&at, sizeof at) == 0 && listen(fd, SOMAXCONN) == 0)
        ruok->listeners[ruok->count++] = (struct pollfd){fd, POLLIN, 0};
    else
        (void)close(fd);
}

static bool is_enabled(const struct zookeeper_config *config)
{
    for (size_t i = 0; i < config->words_count; i++) {
        if (strcmp(config->words[i], "ruok") == 0 || strcmp(config->words[i], "*") == 0)
            return true;
    }
    return false;
}

struct ruok *ruok_start(const struct member_config *config)
{
    struct ruok *ruok = mem_zero(mem_system(), sizeof *ruok);
    const struct string_list *urls = &config->listen[LISTEN_ZOOKEEPER];
    for (size_t i = 0; i < urls->count && is_enabled(&config->zookeeper); i++)
        listen_at(ruok, urls->of[i]);
    if (uv_thread_create(&ruok->thread, serve, ruok) != 0)
        atomic_store(&ruok->stopped, true);
    return ruok;
}

void ruok_stop(struct ruok *ruok)
{
    if (!atomic_exchange(&ruok->stopped, true))
        (void)uv_thread_join(&ruok->thread);
    for (nfds_t i = 0; i < ruok->count; i++)
        (void)close(ruok->listeners[i].fd);
    mem_free(mem_system(), ruok, sizeof *ruok);
}
