/* DIR/bootstrapped. Lines are only appended, so concurrent runs cannot lose one.
 *
 *     requested URL URL URL     a bootstrap of these hosts may have begun; only they may repeat it
 *     cluster ID                the cluster has had a quorum; no bootstrap is permitted again
 *     applied NUMBER HASH       this directory has had the description of that entry in the record
 *     moved "PREFIX"            the cluster has given this prefix to another shard
 *     received "PREFIX"         it has received this prefix from another shard
 *     revoked ACCESS            a run has deleted this user or role grant, so a restore omits it
 *     archiver HOST             release 0.8 has installed the archiver there
 *
 * A file that cannot be read, or has other lines, forbids a bootstrap too. The order of the other
 * lines does not matter, so both sides of a merge count, even between conflict markers. */
#include "deploy/apply/apply.h"

#include "base/unicode.h"
#include "world/file_sync.h"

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
}

/* Without its line end, and without the byte order mark that an editor may have added. */
static const char *next_line(FILE *file, char buffer[LINE_SIZE])
{
    if (file == NULL || fgets(buffer, LINE_SIZE, file) == NULL)
        return NULL;
    buffer[strcspn(buffer, "\r\n")] = '\0';
    return buffer + strlen(buffer) - bom_skip(bytes_text(buffer)).size;
}

enum record_state record_read(const struct apply *apply, uint64_t *ret_cluster_id)
{
    char own[LINE_SIZE];
    char buffer[LINE_SIZE];
    enum record_state state = RECORD_NONE;
    FILE *file = fopen(apply->record_path, "re");
    *ret_cluster_id = 0;
    if (file == NULL)
        return errno == ENOENT ? RECORD_NONE : RECORD_CLUSTER;
    request_line(&apply->description, own);
    for (const char *line; (line = next_line(file, buffer)) != NULL;) {
        if (strncmp(line, "cluster ", 8) == 0)
            *ret_cluster_id = strtoull(line + 8, NULL, 16);
        if (bytes_begin(bytes_text(line), bytes_text(APPLIED_LINE " ")))
            continue;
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

/* An editor may have removed the last line end. */
bool record_append(struct apply *apply, const char *kind, const char *value)
{
    char last = '\n';
    int file = open(apply->record_path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
    bool open_line =
        file >= 0 && lseek(file, -1, SEEK_END) >= 0 && read(file, &last, 1) == 1 && last != '\n';
    const char *line = arena_print(&apply->round, "%s%s %s\n", open_line ? "\n" : "", kind, value);
    bool written = file_finish(file, bytes_text(line)) && sync_parent(apply->record_path);
    if (!written)
        text_print(&apply->why,
                   "cannot write %s: %s.\nThat file prevents a second bootstrap, and shows where "
                   "this checkout starts. Make it and its directory writable.",
                   apply->record_path, strerror(errno));
    return written;
}

bool record_request(struct apply *apply)
{
    char line[LINE_SIZE];
    request_line(&apply->description, line);
    return record_append(apply, "requested", line + strlen("requested "));
}

struct lines record_lines(struct apply *apply, const char *kind)
{
    char buffer[LINE_SIZE];
    struct lines values = {0};
    size_t size = strlen(kind);
    FILE *file = fopen(apply->record_path, "re");
    for (const char *line; (line = next_line(file, buffer)) != NULL;) {
        if (strncmp(line, kind, size) == 0 && line[size] == ' ')
            lines_add(&apply->arena, &values, line + size + 1);
    }
    if (file != NULL)
        fclose(file);
    return values;
}
