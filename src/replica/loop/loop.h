/* The loop: the only part that steps the engine, and the only one that calls all the others. Each
 * file calls only those that are listed before it. dispatch.c, iteration.c and lifecycle.c receive
 * the events of the world and of the replica's owner. */
#ifndef SYNOD_REPLICA_LOOP_H
#define SYNOD_REPLICA_LOOP_H

#include "replica/bulletin.h"
#include "replica/internal.h"

#define DIVERGED_TEXT                                                                              \
    "this member's state differs from the majority's, so it has stopped serving; "                 \
    "run `synod status` for the steps to replace its data"

/* What a peer's reports have shown. */
struct contact {
    uint16_t node;  /* indexes change with the configuration, so this identifies the peer */
    uint64_t stamp; /* of its last report, by its own clock */
    struct replica_contact known;
};

/* What happened to a link while the member was installing. */
struct missed_link {
    uint16_t node;
    bool broke;
    bool up;
};

struct slow {
    uint64_t last_slot;        /* the highest accepted slot whose entry is slow to apply */
    uint64_t first_slot;       /* the first slow entry of the current backlog */
    uint64_t applying_ns;      /* spent in the applies of the current step */
    struct slow_entry pending; /* for the engine's next input */
};

struct loop {
    struct replica *replica;
    size_t engine_size;
    struct engine_counters counters; /* of this incarnation's earlier engines */
    bool stepping;
    uint64_t term;        /* the highest round of any leader that this incarnation has known */
    uint64_t digest_slot; /* of the last digest that was proposed */
    uint64_t retire_ns;   /* when a diverged member falls silent */
    uint64_t armed;       /* the timer's deadline */
    uint64_t links_polled_ns;
    uint64_t leader_heard_ns; /* status_leader_heard at the last heartbeat */
    uint64_t heartbeat_ns;    /* when the work of each heartbeat interval is due */
    struct request publish;   /* publishes this member's name and client URLs */
    void *stop_owner;
    void (*stopped)(void *owner);
    uint64_t stop_deadline; /* 0: no graceful stop is in progress */
    struct contact contacts[MEMBERS_MAX];
    uint64_t missed_lsn;                          /* became durable while installing; 0: none */
    struct missed_link missed_links[MEMBERS_MAX]; /* by index; NODE_NONE: no change */
    struct slow slow;
    void *bulletin_owner;
    bulletin_fn on_bulletin;
};

/* --- engine.c: creating and freeing the engine ------------------------------------------------ */

/* Does this program have the engine and the cluster version of the machine's configuration? */
bool host_supports(const struct replica *r);
/* Copies the machine's configuration to r->era, and creates its engine. */
void host_create_engine(struct replica *r);
/* Does nothing if there is no engine. */
void host_free_engine(struct replica *r);

/* --- slow.c: entries that block a member while it applies them -------------------------------- */

void slow_on_accepted(struct replica *r, uint64_t slot, struct bytes entry);
/* Returns what the engine has not been told yet. */
struct slow_entry slow_take_pending(struct replica *r);
/* While peers may be applying a slow entry ahead of this member, their delays count far less. */
void slow_excuse_peers(struct replica *r);
/* May these effects apply a slow entry? */
bool slow_may_block(const struct replica *r, const struct effects *fx);
/* If the step's applies took long, postpones the timeouts that ran meanwhile. */
void slow_after_step(struct replica *r);

/* --- step.c: stepping the engine and executing its effects ------------------------------------ */

void replica_step(struct replica *r, struct input input);
/* Starts the engine, as a learner if this member cannot vote. */
void replica_start_engine(struct replica *r);
/* Subscribes to the machine's events. Repeat it when the machine or the incarnation changes. */
void replica_listen(struct replica *r);
/* Has the machine passed the end of the engine's configuration? */
bool configuration_ended(const struct replica *r);
/* Replaces the engine with that of the machine's configuration. `delivered`: the old engine
 * delivered its last slot, as opposed to a snapshot having skipped it. */
void configuration_switch(struct replica *r, bool delivered);

/* --- voter.c: acting on changes of the voter status ------------------------------------------- */

/* After replay: determines the voter status, and begins a new incarnation. */
void voter_start(struct replica *r);
void voter_on_handshake(struct replica *r, int index, const struct message *message,
                        struct blob *summary);
/* MESSAGE_BOOTSTRAP. */
void voter_on_bootstrap(struct replica *r, uint16_t from, struct bytes header, struct blob *disks);
/* A peer is in a later configuration, so the cluster exists. */
void voter_on_later_configuration(struct replica *r);
void voter_tick(struct replica *r, uint64_t now);

/* --- install.c: acting on finished snapshots -------------------------------------------------- */

/* r->machine now holds the state of this snapshot. */
void install_adopt(struct replica *r, const struct snapshot_info *info);
/* Tells the engine of the newest snapshot. */
void install_notify_engine(struct replica *r);
/* Finishes publishing a snapshot that came before a crash, an upgrade or the engine's start. */
void install_restate_if_needed(struct replica *r);
/* Begins `installing` if a received snapshot needs the memory of the old state. */
void install_vacate_if_needed(struct replica *r);
/* The disk's completions for snapshots_start_if_due and download_load_if_complete. */
void install_on_written(void *owner, enum status status, uint64_t size);
void install_on_loaded(void *owner, enum status status, const struct snapshot_info *info);

/* --- status.c --------------------------------------------------------------------------------- */

/* When this member last led, or heard a leader and had space for its entries; 0: never. */
uint64_t status_leader_heard(const struct replica *r);
/* MESSAGE_REPORT from the member at this index. */
void status_on_report(struct replica *r, int index, const struct message *message,
                      struct bytes payload);

/* --- dispatch.c: the world's events about peers; `owner` is the replica ----------------------- */

void dispatch_message(void *owner, uint16_t from, struct bytes header, struct blob *entry);
void dispatch_link(void *owner, uint16_t node, bool up);
/* Installs a snapshot that has arrived, and then tells the engine what it has missed meanwhile. */
void dispatch_download(struct replica *r);

/* --- iteration.c ------------------------------------------------------------------------------ */

/* Proposes this member's name and client URLs. The member is ready once they are applied. */
void replica_publish(struct replica *r);
/* Does all the work that has been collected or has become due, and sets the timer. */
void replica_iterate(void *owner);
void replica_on_timer(void *owner);
/* Ends the loop and fails all requests. The member still reports its status. */
void replica_retire(struct replica *r);

#endif
