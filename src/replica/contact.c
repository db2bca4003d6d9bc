/* Contact: engines speak only to whom they need, so two followers may never hear each other. For
 * those who watch the cluster, every member sends every other a report (src/monitor says what is in
 * it, and when). Its envelope measures the round trip and the difference of the clocks, as NTP's
 * symmetric mode does: each side returns the other's last stamp, plus the time that it held it.
 *
 * Invariant: no decision of the replica depends on anything here. */
#include "replica/internal.h"

#define ROUND_TRIP_FIRST_NS 100000
#define WALL_MS_MAX (UINT64_C(1) << 52)

const struct replica_contact *contact_with(const struct replica *r, uint16_t node)
{
    int place = configuration_place(&r->era.configuration, node);
    return place >= 0 && r->contacts.of[place].node == node ? &r->contacts.of[place].known : NULL;
}

void replica_report(struct replica *r, struct bytes report)
{
    ensure(report.size <= REPORT_SIZE_MAX);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct contact *contact = &r->contacts.of[i];
        uint16_t node = r->era.configuration.members[i].node;
        struct message message = {.kind = MESSAGE_REPORT,
                                  .id = replica_clock(r),
                                  .wall_ms = r->world->ops->wall_ms(r->world),
                                  .inner = report};
        if (contact->node == node)
            message.echo = contact->stamp + (message.id - contact->known.report_ns);
        if (node != r->config.identity->self && metadata_level(r, node) >= REPORT_LEVEL)
            replica_send(r, node, &message, NULL);
    }
}

void contact_on_report(struct replica *r, int place, const struct message *message)
{
    struct contact *contact = &r->contacts.of[place];
    struct replica_contact *known = &contact->known;
    uint16_t node = r->era.configuration.members[place].node;
    uint64_t now = replica_clock(r);
    if (message->inner.size == 0 || message->inner.size > REPORT_SIZE_MAX ||
        message->wall_ms > WALL_MS_MAX)
        return;
    if (contact->node != node)
        *contact = (struct contact){.node = node};
    contact->stamp = message->id;
    known->report_ns = now;
    known->applied_here = machine_slot(r->machine);
    known->report_size = message->inner.size;
    memcpy(known->report, message->inner.data, message->inner.size);
    if (message->echo <= r->alive_ns || message->echo > now)
        return; /* it has not heard this start yet */
    known->round_trip_ns = now - message->echo;
    histogram_add(&known->round_trips_ns, ROUND_TRIP_FIRST_NS, known->round_trip_ns);
    /* The report was under way for anything between no time and the whole round trip. */
    int64_t least = (int64_t)message->wall_ms - (int64_t)r->world->ops->wall_ms(r->world);
    int64_t most = least + (int64_t)(known->round_trip_ns / MILLISECOND);
    known->clock_ahead_ms = least > 0 ? least : most < 0 ? most : 0;
}
