/* A text in memory, of which a small file has a copy (small_file.h). */
#include "replica/small_file.h"

static void release(struct saved_text *saved)
{
    struct mem *mem = saved->text.mem;
    buffer_release(&saved->text);
    mem_free(mem, saved, sizeof *saved);
}

static void save(struct saved_text *saved);

static void on_saved(void *owner, enum status status)
{
    struct saved_text *saved = owner;
    saved->saving = false;
    if (saved->unsaved) {
        save(saved);
        return;
    }
    saved->unsaved = status != STATUS_OK;
    if (saved->unsaved) {
        char line[128];
        struct text fields = text_of(line, sizeof line);
        text_print(&fields, ",\"error\":\"%s\"", status_text(status));
        saved->world->ops->log(saved->world, LOG_WARN, saved->warning, line);
    }
    if (saved->closed)
        release(saved);
}

static void save(struct saved_text *saved)
{
    if (saved->saving || !saved->unsaved)
        return;
    saved->saving = true;
    saved->unsaved = false;
    small_file_write_later(
        saved->world, saved->text.mem,
        &(struct small_file){.name = saved->name, .contents = buffer_bytes(&saved->text)}, on_saved,
        saved);
}

struct saved_text *saved_text_open(struct world *world, struct mem *mem, const char *name,
                                   size_t size_max, const char *warning, enum status *ret_status)
{
    struct saved_text *saved = mem_alloc(mem, sizeof *saved);
    uint8_t *space = mem_alloc(mem, size_max);
    struct bytes file = {0};
    *saved = (struct saved_text){.world = world, .name = name, .warning = warning};
    buffer_init(&saved->text, mem, size_max);
    *ret_status = small_file_read(world, name, space, size_max, &file, NULL);
    if (*ret_status == STATUS_OK)
        buffer_append(&saved->text, file);
    mem_free(mem, space, size_max);
    return saved;
}

void saved_text_set(struct saved_text *saved, struct bytes text)
{
    if (!bytes_equal(text, buffer_bytes(&saved->text))) {
        buffer_clear(&saved->text);
        buffer_append(&saved->text, text);
        saved->unsaved = true;
    }
    save(saved);
}

void saved_text_close(struct saved_text *saved)
{
    saved->closed = true;
    if (!saved->saving)
        release(saved);
}
