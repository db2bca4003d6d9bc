/* DIR/bootstrapped. Lines are only appended, so concurrent runs cannot lose one.
 *
 *     requested URL URL URL     a bootstrap of these hosts may have begun; only they may repeat it
 *     cluster ID                the cluster has had a quorum; no bootstrap is permitted again
 *
 * A file that cannot be read or understood forbids a bootstrap too. */
#include "cli/deploy/apply/apply.h"

#include "cli/backup/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define LINE_SIZE (MEMBERS_MAX * PLAN_URL_SIZE + 16)

static int compare_texts(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void request_line(const struct description *description, char ret_line[LINE_SIZE])
{
    const char *urls[MEMBERS_MAX];
    struct text line = text_of(ret_line, LINE_SIZE);
    for (size_t i = 0; i < description->members_count; i++)
        urls[i] = description->members[i].peer_url;
    qsort(urls, description->members_count, sizeof *urls, compare_texts);
    text_add(&line, "requested");
    for (size_t i = 0; i < description->members_count; i++)
        text_print(&line, " %s", urls[i]);
    text_add(&line, "\n");
}

enum record_state record_read(const struct apply *apply, uint64_t *ret_cluster_id)
{
    char own[LINE_SIZE];
    char line[LINE_SIZE];
    enum record_state state = RECORD_NONE;
    FILE *file = fopen(apply->record_path, "re");
    *ret_cluster_id = 0;
    if (file == NULL)
        return errno == ENOENT ? RECORD_NONE : RECORD_CLUSTER;
    request_line(&apply->description, own);
    while (fgets(line, sizeof line, file) != NULL) {
        if (strncmp(line, "cluster ", 8) == 0)
            *ret_cluster_id = strtoull(line + 8, NULL, 16);
        if (strncmp(line, "requested ", 10) != 0)
            state = RECORD_CLUSTER;
        else if (state == RECORD_NONE) /* of two concurrent requests, the first counts */
            state = strcmp(line, own) == 0 ? RECORD_REQUESTED : RECORD_REQUESTED_OTHER;
    }
    if (ferror(file))
        state = RECORD_CLUSTER;
    fclose(file);
    return state;
}

static bool append(struct apply *apply, const char *line)
{
    int file = open(apply->record_path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
    errno = file < 0 ? errno : ENOSPC; /* a short write sets none */
    bool written = file >= 0 && write(file, line, strlen(line)) == (ssize_t)strlen(line) &&
                   fsync(file) == 0 && sync_parent(apply->record_path);
    if (!written)
        text_print(&apply->why,
                   "cannot write %s: %s.\nThat file prevents a second bootstrap. Make it and its "
                   "directory writable.",
                   apply->record_path, strerror(errno));
    if (file >= 0)
        close(file);
    return written;
}

bool record_request(struct apply *apply)
{
    char line[LINE_SIZE];
    request_line(&apply->description, line);
    return append(apply, line);
}

bool record_cluster(struct apply *apply)
{
    return append(apply, arena_print(&apply->round, "cluster %" PRIx64 "\n", apply->cluster_id));
}

bool record_append(struct apply *apply, const char *kind, const char *value)
{
    return append(apply, arena_print(&apply->round, "%s %s\n", kind, value));
}

struct lines record_lines(struct apply *apply, const char *kind)
{
    char line[LINE_SIZE];
    struct lines values = {0};
    size_t size = strlen(kind);
    FILE *file = fopen(apply->record_path, "re");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        line[strcspn(line, "\r\n")] = '\0';
        if (strncmp(line, kind, size) == 0 && line[size] == ' ')
            lines_add(&apply->arena, &values, line + size + 1);
    }
    if (file != NULL)
        fclose(file);
    return values;
}
