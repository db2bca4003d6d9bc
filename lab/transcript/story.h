/* A story is the step-by-step record of a run. The transcript player (player.h) and the simulator
 * write stories; tests, the terminal and the web page read them. Readers compute nothing about
 * consensus themselves, so whatever they show really happened.
 *
 * A lesson's story forks where its rule begins to matter. Its steps then have three parts:
 *
 *     [0, fork)   both paths     [fork, broken)   the rule kept     [broken, count)   broken
 *
 * Everything in a story is valid until story_free. */
#ifndef SYNOD_TRANSCRIPT_STORY_H
#define SYNOD_TRANSCRIPT_STORY_H

#include "consensus/engine.h"

#define STORY_STEPS_MAX 256
#define STORY_SCENES_MAX 5
#define STORY_MEMBERS_MAX 7
#define STORY_EVENTS_MAX 1000 /* per scene; after that only violations are kept */
#define STORY_CELLS_MAX 5
#define STORY_ANSWERS_MAX 4
#define STORY_LINKS_MAX 8

enum story_kind {
    STORY_SENT, /* a message that is still under way when the step ends */
    STORY_ARRIVED,
    STORY_LOST,
    STORY_CLIENT, /* a client's request, or the reply */
    STORY_DISK,
    STORY_COMMIT,
    STORY_NOTE,
    STORY_FAULT,
    STORY_VERDICT,
    STORY_VIOLATION,
    STORY_KINDS,
};

struct story_event {
    struct story_event *next;
    enum story_kind kind;
    uint16_t from; /* the member where it happens; 0: it concerns all */
    uint16_t to;   /* of a message; 0 otherwise */
    const char *text;
};

enum story_cell_state {
    STORY_WRITING, /* not durable yet */
    STORY_ACCEPTED,
    STORY_COMMITTED,
};

struct story_cell {
    uint64_t slot;
    enum story_cell_state state;
    const char *value;
};

struct story_member {
    const char *role;   /* "leader", "follows 2", "down", ... */
    const char *ballot; /* the highest that it has promised; NULL: none */
    const char *note;   /* what is unusual about it; NULL: nothing */
    uint32_t cells_count;
    struct story_cell cells[STORY_CELLS_MAX]; /* the end of its log */
};

/* What one cluster does in one step, and its members after that. */
struct story_scene {
    const char *engine;
    struct story_event *events;
    uint32_t members_count;
    struct story_member members[STORY_MEMBERS_MAX]; /* by node - 1 */
};

struct story_step {
    const char *text;     /* the narration; "\n" ends a paragraph; may be empty */
    const char *question; /* asked before the step is shown; NULL: none */
    const char *answers[STORY_ANSWERS_MAX];
    uint32_t answers_count;
    uint32_t right; /* the number of the right answer, from 1 */
    struct story_scene *scenes[STORY_SCENES_MAX];
    uint32_t scenes_count;

    /* In a transcript: */
    uint32_t line;
    const char *commands; /* lines; NULL: the step is a closing remark */
    const char *violates; /* the property that it says it violates; NULL: none */
    const char *omitted;  /* space-separated words that are not drawn; NULL: none */
    struct bytes wanted;  /* lines, inside story.text */
    const char *found;    /* lines; NULL: it was not played */
};

struct story_link {
    const char *target;
    const char *label;
};

struct story_links {
    uint32_t count;
    struct story_link at[STORY_LINKS_MAX];
};

struct story {
    struct mem mem;
    struct arena arena;
    const char *name;
    const char *text; /* the transcript, if there is one */
    const char *title;
    const char *summary;        /* NULL: it is not a lesson */
    const char *rule;           /* NULL: it does not fork, and fork == broken == count */
    const char *breach;         /* how the rule is broken */
    struct story_links papers;  /* targets are URLs */
    struct story_links sources; /* targets are "FILE FUNCTION" */
    struct story_step steps[STORY_STEPS_MAX];
    uint32_t fork;
    uint32_t broken;
    uint32_t count;
    const char *error; /* why it could not be played as it is written; NULL: it was */
};

/* An allocator over malloc. */
struct mem story_heap(void);
/* An empty story, with its name for a title. */
struct story *story_new(const char *name);
void story_free(struct story *story);
/* A string that lives as long as the story. */
char *story_text(struct story *story, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Adds an empty scene to a step that has room for one. */
struct story_scene *story_scene(struct story *story, struct story_step *step);
/* Adds an event, with a copy of its text. A message that arrives or is lost in the scene in which
 * it was sent is one event, not two. */
void story_add(struct story *story, struct story_scene *scene, struct story_event event);
/* Sets a live member's role and ballot from its engine's status. */
void story_role(struct story *story, struct story_member *member,
                const struct engine_status *status);
/* Appends to a member's log, of which only the end is kept. The value is not copied. */
void story_log(struct story_member *member, struct story_cell cell);

/* How many steps a path has, and its i-th one. */
uint32_t story_length(const struct story *story, bool broken);
const struct story_step *story_at(const struct story *story, bool broken, uint32_t i);

#endif
