/* The planner to itself: a layout under its load, by member. */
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
    double part[PLAN_MEMBERS_MAX];    /* of all requests, those that come through this member */
    double slots[PLAN_MEMBERS_MAX];   /* and the slots that its writes take in a millisecond */
    bool apart;                       /* no two writes are ever under way together */
    double holders;                   /* until the farthest holder has noted a slot; 0: none */
    double agree;                     /* from the leader's proposal to its delivery */
    uint32_t absent;                  /* voters that a fast quorum does without */
    double fast;                      /* the part of the time in which rounds are fast */
    double exposed[PLAN_MEMBERS_MAX]; /* for how long others may know of a write through each member
                                         while the leader does not */
    const struct rotations *rotations; /* NULL unless it is Mencius */
};

enum quorum {
    ELECTS,
    ACCEPTS,
    CONFIRMS, /* a read: nobody is elected without one of them */
    FAST,
};

/* latency.c */
/* One member sends to all, and each answers another: when has that one heard a quorum? */
double model_when(const struct model *m, enum quorum quorum, uint32_t from, uint32_t to);

/* rotations.c: Mencius */
#define ROTATIONS 2000

struct rotation {
    double begun;    /* at the leader */
    double declared; /* the leader's slot is chosen */
    double delivered[PLAN_MEMBERS_MAX];
    double rate; /* it stands for so many in a millisecond */
};

struct rotations {
    double write[PLAN_MEMBERS_MAX]; /* mean time, through each member */
    uint32_t count;
    struct rotation of[ROTATIONS];
};

void rotations_play(const struct model *m, struct rotations *ret_rotations);
/* By how much the wait of a read for slots under way exceeds `from`, on average: at the leader for
 * those that are exposed, at a holder for those that were announced. */
double rotations_held_up(const struct model *m, const struct rotations *rotations, uint32_t member,
                         double from);

#endif
