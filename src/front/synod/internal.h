/* The method tables of Synod's own services. Their handlers use the helpers of front/etcd. */
#ifndef SYNOD_FRONT_SYNOD_INTERNAL_H
#define SYNOD_FRONT_SYNOD_INTERNAL_H

#include "front/etcd/handler.h"
#include "front/synod/synod.h"

#include <synod_archive.pb-c.h>
#include <synod_browser.pb-c.h>
#include <synod_clock.pb-c.h>
#include <synod_consul.pb-c.h>
#include <synod_consul_browser.pb-c.h>
#include <synod_import.pb-c.h>
#include <synod_limits.pb-c.h>
#include <synod_shard.pb-c.h>
#include <synod_space.pb-c.h>
#include <synod_stream.pb-c.h>
#include <synod_top.pb-c.h>
#include <synod_tree.pb-c.h>

extern const struct method clock_methods[], import_methods[], tree_methods[], token_methods[],
    consul_import_methods[], consul_browser_methods[], agreement_methods[], shard_methods[],
    browser_key_methods[], browser_lease_methods[], browser_znode_methods[], znode_editor_methods[],
    consul_editor_methods[];
extern const struct method stream_work_methods[], stream_read_methods[], stream_list_methods[],
    stream_manage_methods[];
extern const struct method history_methods[];
extern const struct method space_methods[];
extern const struct method top_methods[];
extern const struct method limit_methods[];
extern const struct method archive_methods[];
reword_fn stream_reword;
/* For call_submit: responds with an empty message. Unlike reply_done, it adds no header. */
void reply_empty(struct call *call, const struct result *result);
/* May this member's log or snapshots have a protected znode? */
bool protected_log_is_marked(struct front *front);

#endif
