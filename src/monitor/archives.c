/* Remembers which archives have been written, so that an archiver that starts without its volume
 * does not begin a new archive under the mount point. The archiver has no other place for that. The
 * file has one ID per line, the newest last. `synod archive retire` replaces them all with a line
 * that identifies this retirement, so that a member applies it once, even if it hears of it late.
 */
#include "monitor/internal.h"

#include "replica/small_file.h"

#define FILE_NAME "archives"
#define LINE_SIZE (sizeof "0123456789abcdef\n" - 1)
#define RETIRED (UINT64_C(1) << 63) /* no archive's ID has this bit */
#define FILE_SIZE_MAX (32 * LINE_SIZE)

static void add_line(struct text *text, uint64_t id)
{
    text_print(text, "%016" PRIx64 "\n", id);
}

/* An unreadable file is replaced after the archiver's next report. */
void archives_open(struct monitor *m)
{
    enum status status;
    m->archives = saved_text_open(m->config.world, m->config.mem, FILE_NAME, FILE_SIZE_MAX,
                                  "cannot write the file \"" FILE_NAME "\" in the data directory; "
                                  "repair the disk or free space on it",
                                  &status);
}

bool monitor_knows_archive(const struct monitor *m, uint64_t archive_id)
{
    char line[LINE_SIZE + 1];
    struct text text = text_of(line, sizeof line);
    add_line(&text, archive_id);
    for (struct bytes rest = buffer_bytes(&m->archives->text); rest.size > 0;) {
        if (bytes_is(bytes_take(&rest, LINE_SIZE), line))
            return true;
    }
    return false;
}

/* Appends a line to the old ones, and drops the oldest if the file is full. */
static void remember(struct monitor *m, struct bytes old, uint64_t id)
{
    char lines[FILE_SIZE_MAX + 1];
    struct text text = text_of(lines, sizeof lines);
    if (monitor_knows_archive(m, id))
        return;
    old.size -= old.size % LINE_SIZE;
    text_bytes(&text, bytes_from(old, old.size == FILE_SIZE_MAX ? LINE_SIZE : 0));
    add_line(&text, id);
    saved_text_set(m->archives, bytes_of(lines, text.size));
}

void archives_update(struct monitor *m)
{
    if (m->own.archive_retired != 0)
        remember(m, BYTES_EMPTY, RETIRED | m->own.archive_retired);
    if (m->own.archive_id != 0)
        remember(m, buffer_bytes(&m->archives->text), m->own.archive_id);
}

void archives_close(struct monitor *m)
{
    saved_text_close(m->archives);
}
