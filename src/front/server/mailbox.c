/* A mailbox is two buffers that change places: one is filled while the other is read. Messages lie
 * in it one after the other, each followed by its bytes and padding. */
#include "front/server/call.h"

#define MAIL_ALIGN ((size_t)16)
#define KEPT_BYTES ((size_t)1024 * 1024) /* a larger buffer is given back when it was read */

enum status mailbox_init(struct mailbox *box, const struct mem *mem)
{
    if (uv_mutex_init(&box->mutex) != 0)
        return STATUS_NO_MEMORY;
    box->mem = (struct mem){.resize = mem->resize};
    buffer_init(&box->waiting, &box->mem, SIZE_MAX / 2);
    buffer_init(&box->opened, &box->mem, SIZE_MAX / 2);
    return STATUS_OK;
}

void mailbox_release(struct mailbox *box)
{
    buffer_release(&box->waiting);
    buffer_release(&box->opened);
    uv_mutex_destroy(&box->mutex);
}

static size_t mail_size(const struct mail *mail)
{
    return (sizeof *mail + mail->size + MAIL_ALIGN - 1) & ~(MAIL_ALIGN - 1);
}

size_t mailbox_post(struct mailbox *box, const struct mail *mail, struct bytes bytes)
{
    uv_mutex_lock(&box->mutex);
    struct mail *at = (struct mail *)(void *)buffer_extend(&box->waiting, mail_size(mail));
    *at = *mail;
    if (bytes.size > 0)
        memcpy(at + 1, bytes.data, bytes.size);
    size_t waiting = box->waiting.size;
    uv_mutex_unlock(&box->mutex);
    return waiting;
}

static void mailbox_open(struct mailbox *box)
{
    uv_mutex_lock(&box->mutex);
    struct buffer empty = box->opened;
    box->opened = box->waiting;
    box->waiting = empty;
    uv_mutex_unlock(&box->mutex);
}

static void mailbox_clear(struct mailbox *box)
{
    uv_mutex_lock(&box->mutex);
    if (box->opened.capacity > KEPT_BYTES)
        buffer_release(&box->opened);
    else
        buffer_clear(&box->opened);
    uv_mutex_unlock(&box->mutex);
}

size_t mailbox_empty(struct mailbox *box,
                     void (*read)(void *owner, const struct mail *mail, struct bytes bytes),
                     void *owner)
{
    mailbox_open(box);
    size_t size = box->opened.size;
    for (size_t at = 0; at < size;) {
        const struct mail *mail = (const struct mail *)(void *)(box->opened.data + at);
        read(owner, mail, bytes_of(mail + 1, mail->size));
        at += mail_size(mail);
    }
    mailbox_clear(box);
    return size;
}
