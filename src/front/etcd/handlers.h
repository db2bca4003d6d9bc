/* Handlers: what carries the methods out, one file for each of etcd's services. Their contract is
 * struct method (method.h). */
#ifndef SYNOD_FRONT_ETCD_HANDLERS_H
#define SYNOD_FRONT_ETCD_HANDLERS_H

#include "base/base.h"

struct call;

/* range.c */
void call_range(struct call *call, struct bytes message);
void call_range_stream(struct call *call, struct bytes message);
void call_range_half_closed(struct call *call);
void call_range_woken(struct call *call);
void call_range_over(struct call *call);

/* kv.c */
void call_put(struct call *call, struct bytes message);
void call_delete_range(struct call *call, struct bytes message);
void call_txn(struct call *call, struct bytes message);
void call_txn_woken(struct call *call);
void call_copy(struct call *call, struct bytes message);
void call_compact(struct call *call, struct bytes message);

/* watch.c */
void call_watch(struct call *call, struct bytes message);
void call_watch_half_closed(struct call *call);
void call_watch_woken(struct call *call);
void call_watch_over(struct call *call);

/* lease.c */
void call_lease_grant(struct call *call, struct bytes message);
void call_lease_revoke(struct call *call, struct bytes message);
void call_lease_keep_alive(struct call *call, struct bytes message);
void call_lease_time_to_live(struct call *call, struct bytes message);
void call_lease_leases(struct call *call, struct bytes message);

/* cluster.c */
void call_member_list(struct call *call, struct bytes message);
void call_member_add(struct call *call, struct bytes message);
void call_member_remove(struct call *call, struct bytes message);
void call_member_update(struct call *call, struct bytes message);
void call_member_promote(struct call *call, struct bytes message);

/* agreement.c */
void call_cluster_health(struct call *call, struct bytes message);
void call_agreement(struct call *call, struct bytes message);
void call_change(struct call *call, struct bytes message);

/* tree.c */
void call_graft(struct call *call, struct bytes message);
void call_leaves(struct call *call, struct bytes message);

/* clock.c */
void call_moment(struct call *call, struct bytes message);
void call_as_of(struct call *call, struct bytes message);

/* maintenance.c */
void call_alarm(struct call *call, struct bytes message);
void call_status(struct call *call, struct bytes message);
void call_defragment(struct call *call, struct bytes message);
void call_hash(struct call *call, struct bytes message);
void call_hash_kv(struct call *call, struct bytes message);
void call_hash_woken(struct call *call);
void call_move_leader(struct call *call, struct bytes message);

/* auth.c */
void call_authenticate(struct call *call, struct bytes message);
void call_password_over(struct call *call);
void call_auth_status(struct call *call, struct bytes message);
void call_auth_enable(struct call *call, struct bytes message);
void call_auth_disable(struct call *call, struct bytes message);
void call_user_add(struct call *call, struct bytes message);
void call_user_get(struct call *call, struct bytes message);
void call_user_list(struct call *call, struct bytes message);
void call_user_delete(struct call *call, struct bytes message);
void call_user_change_password(struct call *call, struct bytes message);
void call_user_grant_role(struct call *call, struct bytes message);
void call_user_revoke_role(struct call *call, struct bytes message);
void call_role_add(struct call *call, struct bytes message);
void call_role_get(struct call *call, struct bytes message);
void call_role_list(struct call *call, struct bytes message);
void call_role_delete(struct call *call, struct bytes message);
void call_role_grant_permission(struct call *call, struct bytes message);
void call_role_revoke_permission(struct call *call, struct bytes message);

/* snapshot.c */
void call_snapshot(struct call *call, struct bytes message);
void call_snapshot_half_closed(struct call *call);
void call_snapshot_woken(struct call *call);
void call_snapshot_over(struct call *call);

/* health.c */
void call_health_check(struct call *call, struct bytes message);
void call_health_watch(struct call *call, struct bytes message);
void call_health_watch_half_closed(struct call *call);
void call_health_watch_over(struct call *call);

#endif
