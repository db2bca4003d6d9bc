/* Scrape: one request of HTTP/1.1 on a connection of its own; the answer is Prometheus' text form.
 */
#include "cli/bench/scrape.h"

#include <arpa/inet.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#define ANSWER_MAX (256 * 1024)
#define PATIENCE_S 2

static int dial(unsigned port)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    struct timeval patience = {.tv_sec = PATIENCE_S};
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    if (connect(fd, (const struct sockaddr *)&to, sizeof to) == 0)
        return fd;
    close(fd);
    return -1;
}

/* "name 1" or "name{labels} 1", and no longer name. */
static double sample(const char *line, const char *name)
{
    size_t size = strlen(name);
    if (strncmp(line, name, size) != 0 || (line[size] != ' ' && line[size] != '{'))
        return 0;
    const char *labels_end = line[size] == '{' ? strchr(line, '}') : line + size - 1;
    return labels_end == NULL ? 0 : strtod(labels_end + 1, NULL);
}

bool scrape_add(unsigned port, const char *const *names, size_t count, double *values)
{
    static const char request[] =
        "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    static char answer[ANSWER_MAX + 1];
    size_t size = 0;
    int fd = dial(port);
    if (fd < 0)
        return false;
    ssize_t got = send(fd, request, sizeof request - 1, MSG_NOSIGNAL);
    while (got > 0 && size < ANSWER_MAX) {
        got = recv(fd, answer + size, ANSWER_MAX - size, 0);
        size += got > 0 ? (size_t)got : 0;
    }
    close(fd);
    answer[size] = '\0';
    for (char *line = answer; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n' ? 1 : 0;
        for (size_t i = 0; i < count; i++)
            values[i] += sample(line, names[i]);
    }
    return got == 0 && strncmp(answer, "HTTP/1.1 200", 12) == 0;
}
