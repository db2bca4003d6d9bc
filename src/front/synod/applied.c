/* Keeps the record of `synod apply` in the data directory (applied.h). */
#include "front/synod/applied.h"

#include "front/synod/internal.h"
#include "replica/small_file.h"

#define FILE_NAME "applied"
#define FILE_MAGIC "synod-applied-1 "
#define FILE_SIZE_MAX ((size_t)1 << 20)
#define NUMBER_MAX UINT64_C(1000000000000000)

struct applied_copy {
    struct world *world;
    struct buffer text;
    bool saving;
    bool unsaved; /* no write of this text has begun, or it has failed */
    bool closed;
};

/* 0: it is no record. */
static uint64_t number_of(struct bytes text)
{
    struct reader r = reader_of(text);
    uint64_t number = read_if(&r, FILE_MAGIC) ? read_digits(&r, 10, NUMBER_MAX) : 0;
    return r.failed || text.size > FILE_SIZE_MAX ? 0 : number;
}

static void warn(struct applied_copy *copy, const char *message, enum status status)
{
    char line[128];
    struct text fields = text_of(line, sizeof line);
    describe_text(&fields, "error", bytes_text(status_text(status)));
    copy->world->ops->log(copy->world, LOG_WARN, message, line);
}

static void release(struct applied_copy *copy)
{
    struct mem *mem = copy->text.mem;
    buffer_release(&copy->text);
    mem_free(mem, copy, sizeof *copy);
}

static void save(struct applied_copy *copy);

static void on_saved(void *owner, enum status status)
{
    struct applied_copy *copy = owner;
    copy->saving = false;
    if (copy->unsaved) {
        save(copy);
        return;
    }
    copy->unsaved = status != STATUS_OK;
    if (copy->unsaved)
        warn(copy,
             "cannot write the file \"" FILE_NAME "\" in the data directory; repair the disk or "
             "free space on it, and run `synod apply` again",
             status);
    if (copy->closed)
        release(copy);
}

static void save(struct applied_copy *copy)
{
    if (copy->saving || !copy->unsaved)
        return;
    copy->saving = true;
    copy->unsaved = false;
    small_file_write_later(
        copy->world, copy->text.mem,
        &(struct small_file){.name = FILE_NAME, .contents = buffer_bytes(&copy->text)}, on_saved,
        copy);
}

void call_applied(struct call *call, const void *message)
{
    const Synod__AppliedRecord *request = message;
    Synod__AppliedRecord reply = SYNOD__APPLIED_RECORD__INIT;
    struct applied_copy *copy = call->front->applied;
    struct bytes offered = message_bytes(request->text);
    if (copy == NULL) {
        call_fail_text(call, GRPC_UNIMPLEMENTED, "synod: only members keep this record");
        return;
    }
    if (!call_require(call, offered.size == 0 || number_of(offered) != 0,
                      "synod: the text must be a record of synod apply, of at most 1 MiB"))
        return;
    if (number_of(offered) > number_of(buffer_bytes(&copy->text))) {
        buffer_clear(&copy->text);
        buffer_append(&copy->text, offered);
        copy->unsaved = true;
    }
    save(copy);
    reply.text = message_data(buffer_bytes(&copy->text));
    call_reply(call, &reply.base);
}

void applied_open(struct front *front, struct world *world)
{
    struct applied_copy *copy = front->applied = mem_zero(front->mem, sizeof *copy);
    struct arena arena;
    struct bytes file = {0};
    copy->world = world;
    buffer_init(&copy->text, front->mem, FILE_SIZE_MAX);
    arena_init(&arena, front->mem);
    enum status status = small_file_read(world, FILE_NAME, arena_alloc(&arena, FILE_SIZE_MAX),
                                         FILE_SIZE_MAX, &file, NULL);
    if (status == STATUS_OK && number_of(file) != 0)
        buffer_append(&copy->text, file);
    else if (status != STATUS_NOT_FOUND)
        warn(copy,
             "ignoring the file \"" FILE_NAME "\" in the data directory; `synod apply` writes it "
             "again",
             status == STATUS_OK ? STATUS_CORRUPT : status);
    arena_release(&arena);
}

void applied_close(struct front *front)
{
    struct applied_copy *copy = front->applied;
    if (copy == NULL)
        return;
    copy->closed = true;
    if (!copy->saving)
        release(copy);
}
