/* What is known of each peer from its reports. See contact.c. */
#ifndef SYNOD_REPLICA_CONTACT_H
#define SYNOD_REPLICA_CONTACT_H

#include "replica/request.h"
#include "wire/message.h"

struct contacts {
    struct contact {
        uint16_t node;  /* whose it is: places change with the era */
        uint64_t stamp; /* of its last report, by its own clock */
        struct replica_contact known;
    } of[MEMBERS_MAX];
};

/* A report has come from the member at this place of the era. */
void contact_on_report(struct replica *r, int place, const struct message *message);
/* Of a member of the era; NULL: it has not reported. */
const struct replica_contact *contact_with(const struct replica *r, uint16_t node);

#endif
