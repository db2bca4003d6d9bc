/* The planner's internal latency model: a layout under its load, per member. Times are in ms. A
 * "holder" has a follower lease for local reads. A slot is "exposed" while other members may know
 * that it is chosen and the leader does not (consensus/shared/read_index.h). */
#ifndef SYNOD_PLAN_MODEL_H
#define SYNOD_PLAN_MODEL_H

#include "plan/plan.h"

struct model {
    const struct plan_world *world;
    const struct plan_layout *layout;
    uint32_t count;
    uint32_t leader;
    double r[PLAN_MEMBERS_MAX][PLAN_MEMBERS_MAX]; /* round trips between members */
    double longest;
    double part[PLAN_MEMBERS_MAX];     /* the fraction of all requests sent to this member */
    double slots[PLAN_MEMBERS_MAX];    /* the slots per ms that its writes use */
    bool apart;                        /* writes never overlap */
    double holders;                    /* the round trip to the farthest holder; 0: none */
    double agree;                      /* from the leader's proposal to its delivery */
    uint32_t absent;                   /* how many voters a fast quorum may lack */
    double fast;                       /* the fraction of the time in which rounds are fast */
    double exposed[PLAN_MEMBERS_MAX];  /* How long a write through each member is exposed */
    const struct rotations *rotations; /* NULL unless it is Mencius */
};

enum quorum {
    ELECTS,
    ACCEPTS,
    CONFIRMS, /* a read: the set intersects every phase 1 quorum */
    FAST,
};

/* latency.c */
/* `from` sends to all members, and each replies to `to`. Returns when `to` has heard a quorum. */
double model_when(const struct model *m, enum quorum quorum, uint32_t from, uint32_t to);

/* rotations.c: Mencius */
#define ROTATIONS 2000

struct rotation {
    double begun;    /* at the leader */
    double declared; /* the leader's slot is chosen */
    double delivered[PLAN_MEMBERS_MAX];
    double rate; /* how many rotations per ms it represents */
};

struct rotations {
    double write[PLAN_MEMBERS_MAX]; /* mean time, through each member */
    uint32_t count;
    struct rotation of[ROTATIONS];
};

void rotations_play(const struct model *m, struct rotations *ret_rotations);
/* The mean time by which a read's wait for slots in flight exceeds `from`. The leader waits for
 * exposed slots, and a holder for announced ones. */
double rotations_held_up(const struct model *m, const struct rotations *rotations, uint32_t member,
                         double from);

#endif
