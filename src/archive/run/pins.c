/* Makes every member keep the log that is not yet archived, so that the archiver can continue at
 * any of them. Each has a stream that asks for a slot which never comes, and so carries no entries.
 */
#include "archive/run/feed.h"

#define TICK_MS 250
#define ADVANCE_MS 1000 /* between requests, if the slot has changed */
#define RENEW_MS 30000  /* otherwise */
#define RETRY_MS 2000
#define NEVER_SLOT ((uint64_t)INT64_MAX)

static void pin_renew(struct feed *feed, struct contact *contact, uint64_t now)
{
    Synod__V1__FollowRequest request = SYNOD__V1__FOLLOW_REQUEST__INIT;
    struct log_pin *pin = &feed->pins[contact - feed->roster.contacts];
    bool active = grpc_call_active(&contact->rpc.call);
    uint64_t pause_ms = !active ? RETRY_MS : pin->slot != feed->keep_slot ? ADVANCE_MS : RENEW_MS;
    if ((active && contact->rpc.response == NULL) ||
        (pin->sent_ms != 0 && now < pin->sent_ms + pause_ms))
        return;
    request.slot = NEVER_SLOT;
    request.keep_slot = feed->keep_slot;
    *pin = (struct log_pin){feed->keep_slot, now};
    rpc_forget(&contact->rpc);
    rpc_stream_send(&contact->rpc, &contact->connection, &feed_follow_method, &request.base);
}

/* The member that is followed needs no second stream. */
static void on_tick(struct grpc_timer *timer)
{
    struct feed *feed = container_of(timer, struct feed, pins_timer);
    struct roster *roster = &feed->roster;
    (void)roster_step(roster);
    for (struct contact *at = roster->contacts; at < roster->contacts + roster->contacts_count;
         at++) {
        const struct roster_member *member = roster_find(roster, at->member);
        if (member != NULL && member->reached && member->contact == at &&
            (member->id != feed->member || !feed_connected(feed)))
            pin_renew(feed, at, roster->grpc->now_ms);
        else if (at->roster != NULL)
            grpc_call_cancel(&at->rpc.call);
    }
    grpc_timer_set(timer, roster->grpc, roster->grpc->now_ms + TICK_MS);
}

void feed_keep(struct feed *feed, uint64_t slot)
{
    bool begins = feed->keep_slot == 0;
    feed->keep_slot = slot;
    if (begins) {
        grpc_timer_init(&feed->pins_timer, on_tick);
        on_tick(&feed->pins_timer);
    }
}
