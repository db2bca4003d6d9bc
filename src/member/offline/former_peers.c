/* Records the peers that a recovery gives up (former_peers.h). */
#include "member/offline/former_peers.h"

#include "replica/succession.h"
#include "world/real.h"

/* The current peers come first, because the list is bounded. */
static void list_peers(struct world *home, struct replica *replica, const struct identity *identity,
                       struct succession *record)
{
    struct succession earlier;
    struct arena arena;
    uint32_t count;
    arena_init(&arena, mem_system());
    const struct command_member *members = replica_members(replica, &arena, &count);
    for (uint32_t i = 0; i < count; i++) {
        bool self = members[i].id == identity_member(identity, identity->self)->id;
        if (!self && members[i].peer_urls_count > 0)
            succession_add_former(record, members[i].peer_urls[0]);
    }
    arena_release(&arena);
    succession_read(home, SUCCESSOR_FILE, identity, &earlier);
    for (uint32_t i = 0; i < earlier.former_count; i++)
        succession_add_former(record, bytes_text(earlier.former[i]));
}

bool former_peers_give_up(struct world *home, struct world *work, struct replica *replica,
                          struct identity *identity, struct text *error)
{
    struct succession record = {0};
    list_peers(home, replica, identity, &record);
    if (identity_separate(work, mem_system(), identity, error) != STATUS_OK)
        return false;
    record.link = identity_link(identity);
    enum status status = succession_write(home, mem_system(), SUCCESSOR_FILE, &record);
    return status == STATUS_OK ||
           text_fail(error,
                     "cannot write the file \"" SUCCESSOR_FILE "\" in the data directory: %s",
                     status_text(status));
}

bool former_peers_refused(struct world *home, const struct identity *identity)
{
    struct succession record;
    succession_read(home, SUCCESSOR_FILE, identity, &record);
    return record.refused;
}
