/* Keeps the record of `synod apply` in the data directory (applied.h). */
#include "front/synod/applied.h"

#include "front/synod/internal.h"
#include "replica/small_file.h"

#define FILE_NAME "applied"
#define FILE_MAGIC "synod-applied-1 "
#define FILE_SIZE_MAX ((size_t)1 << 20)
#define NUMBER_MAX UINT64_C(1000000000000000)

/* 0: it is no record. */
static uint64_t number_of(struct bytes text)
{
    struct reader r = reader_of(text);
    uint64_t number = read_if(&r, FILE_MAGIC) ? read_digits(&r, 10, NUMBER_MAX) : 0;
    return r.failed || text.size > FILE_SIZE_MAX ? 0 : number;
}

void call_applied(struct call *call, const void *message)
{
    const Synod__AppliedRecord *request = message;
    Synod__AppliedRecord reply = SYNOD__APPLIED_RECORD__INIT;
    struct saved_text *copy = call->front->applied;
    struct bytes offered = message_bytes(request->text);
    if (copy == NULL) {
        call_fail_text(call, GRPC_UNIMPLEMENTED, "synod: only members keep this record");
        return;
    }
    if (!call_require(call, offered.size == 0 || number_of(offered) != 0,
                      "synod: the text must be a record of synod apply, of at most 1 MiB"))
        return;
    struct bytes own = buffer_bytes(&copy->text);
    saved_text_set(copy, number_of(offered) > number_of(own) ? offered : own);
    if (number_of(buffer_bytes(&copy->text)) != 0)
        reply.text = message_data(buffer_bytes(&copy->text));
    call_reply(call, &reply.base);
}

void applied_open(struct front *front, struct world *world)
{
    enum status status;
    front->applied = saved_text_open(world, front->mem, FILE_NAME, FILE_SIZE_MAX,
                                     "cannot write the file \"" FILE_NAME "\" in the data "
                                     "directory; repair the disk or free space on it, and run "
                                     "`synod apply` again",
                                     &status);
    if (status == STATUS_NOT_FOUND || number_of(buffer_bytes(&front->applied->text)) != 0)
        return;
    char line[128];
    struct text fields = text_of(line, sizeof line);
    describe_text(&fields, "error",
                  bytes_text(status_text(status == STATUS_OK ? STATUS_CORRUPT : status)));
    world->ops->log(world, LOG_WARN,
                    "ignoring the file \"" FILE_NAME "\" in the data directory; `synod apply` "
                    "writes it again",
                    line);
}

void applied_close(struct front *front)
{
    if (front->applied != NULL)
        saved_text_close(front->applied);
}
