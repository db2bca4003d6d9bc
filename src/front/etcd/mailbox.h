/* Mailboxes: how two threads of the front tell each other things. One thread posts messages, the
 * other empties the box, all at once; what a message carries is copied into the box, so that
 * neither ever frees what the other allocated.
 *
 * Invariant: messages come out once each, in the order in which they were posted. */
#ifndef SYNOD_FRONT_ETCD_MAILBOX_H
#define SYNOD_FRONT_ETCD_MAILBOX_H

#include "base/base.h"

#include <uv.h>

struct mail {
    void *about;
    const char *text; /* static, or NULL */
    uint32_t size;    /* of the bytes that follow */
    uint8_t kind;
    uint8_t code;
};

struct mailbox {
    uv_mutex_t mutex; /* guards all the rest */
    struct mem mem;
    struct buffer waiting;
    struct buffer opened; /* being read; only its reader looks in without the mutex */
};

/* `mem` is a template: the box works with a copy of its own. Its functions may be called by any
 * thread. */
enum status mailbox_init(struct mailbox *box, const struct mem *mem) MUST_CHECK;
void mailbox_release(struct mailbox *box);
/* Returns how many bytes wait, this message included. */
size_t mailbox_post(struct mailbox *box, const struct mail *mail, struct bytes bytes);
/* Hands every message that waits to `read`, whose bytes are borrowed for the call; returns how many
 * bytes there were. Messages that are posted meanwhile are for the next time. */
size_t mailbox_empty(struct mailbox *box,
                     void (*read)(void *owner, const struct mail *mail, struct bytes bytes),
                     void *owner);

#endif
