/* See support_probe.h. */
#include "replica/support_probe.h"

#include "test.h"

#include <string.h>

struct probe probe;
static const struct world_ops *original;

static void count_line(struct world *world, enum log_level level, const char *message,
                       const char *fields)
{
    (void)world;
    (void)level;
    (void)fields;
    probe.logged += strstr(message, probe.text) != NULL;
}

static void count_message(struct world *world, uint16_t to, struct bytes header, struct blob *entry)
{
    struct message message;
    assert_int_equal(message_decode(header, &message), STATUS_OK);
    probe.sent[message.kind]++;
    original->send(world, to, header, entry);
}

struct replica *probe_attach(struct cluster *c, const char *text)
{
    static struct world_ops ops;
    int leader = cluster_run_until_leader(c, 10 * SECOND);
    assert_true(leader >= 0);
    cluster_put(c, (uint32_t)leader);
    cluster_run(c, SECOND);
    struct replica *r = cluster_replica(c, (uint32_t)(leader + 1) % 3);
    original = r->world->ops;
    ops = *original;
    ops.log = count_line;
    ops.send = count_message;
    r->world->ops = &ops;
    probe = (struct probe){.text = text};
    return r;
}

struct replica *probe_follower(struct cluster **ret_cluster, const char *text)
{
    *ret_cluster = cluster_new(1, 3);
    return probe_attach(*ret_cluster, text);
}

void probe_save(struct replica *r, struct buffer *ret_saved)
{
    buffer_init(ret_saved, r->mem, 1U << 20);
    struct machine_saver *saver = machine_save(r->machine);
    while (machine_save_next(saver, ret_saved))
        continue;
    machine_save_end(saver);
}
