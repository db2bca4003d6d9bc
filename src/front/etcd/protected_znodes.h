/* Who may see what the ACLs of znodes hide, outside ZooKeeper's protocol. Such a client proves none
 * of ZooKeeper's identities, so it sees either all of it or none. */
#ifndef SYNOD_FRONT_ETCD_PROTECTED_ZNODES_H
#define SYNOD_FRONT_ETCD_PROTECTED_ZNODES_H

#include "front/server/call.h"

/* For a method with ACCESS_ROOT, which admits every client while authentication is disabled. */
bool protected_znodes_visible(const struct call *call);
/* The beginning of the path that the call's client may learn (znode_listable_part). */
struct bytes protected_znodes_cut(const struct call *call, struct bytes path);
/* Fails the call with an error that names the ways to get at them. */
void protected_znodes_refuse(struct call *call);

#endif
