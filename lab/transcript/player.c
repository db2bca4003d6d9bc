/* Plays the steps of a transcript, and records the results in a story (player.h).
 *
 * Invariant: if a `cluster` command names several engines, each gets its own host, and all hosts
 * get the same commands. */
#include "transcript/player.h"

#include "transcript/commands.h"

#include <setjmp.h>
#include <stdlib.h>

struct player {
    struct story *story;
    struct host *hosts[STORY_SCENES_MAX];
    struct stage stage; /* of the scene that is being played */
    char *found;        /* the buffer of stage.out */
    size_t found_size;
    const char *panic;
    jmp_buf exit;
};

static struct player *playing; /* for the panic hook, which has no context argument */

static void on_panic(const char *file, int line, const char *what)
{
    playing->panic = story_text(playing->story, "panic at %s:%d: %s", file, line, what);
    longjmp(playing->exit, 1);
}

static void free_hosts(struct player *p)
{
    for (uint32_t i = 0; i < STORY_SCENES_MAX; i++) {
        if (p->hosts[i] != NULL)
            host_free(p->hosts[i]);
        p->hosts[i] = NULL;
    }
}

/* Returns NULL, or the error of the first command that fails. */
static const char *run_commands(struct player *p, const struct story_step *step, uint32_t scene)
{
    char *rest = story_text(p->story, "%s", step->commands == NULL ? "" : step->commands);
    const char *wrong = NULL;
    char *line = NULL;
    while (wrong == NULL && (line = strsep(&rest, "\n")) != NULL)
        if (line[0] != '#')
            wrong = command_run(&p->hosts[scene], &p->stage, line);
    if (p->hosts[scene] != NULL)
        host_portray(p->hosts[scene]);
    return wrong == NULL ? NULL : story_text(p->story, "%s: %s", line, wrong);
}

static const char *run_guarded(struct player *p, const struct story_step *step, uint32_t scene)
{
    if (setjmp(p->exit) != 0) {
        p->hosts[scene] = NULL; /* an engine that panicked cannot be freed safely */
        return p->panic;
    }
    return run_commands(p, step, scene);
}

static const char *play_scene(struct player *p, struct story_step *step, uint32_t scene)
{
    struct stage *stage = &p->stage;
    stage->scene = story_scene(p->story, step);
    stage->index = scene;
    stage->violated = stage->surprise = NULL;
    if (scene > 0)
        fputs("and beside it:\n", stage->out);
    if (p->hosts[scene] != NULL)
        host_enter(p->hosts[scene]);
    panic_set_hook(on_panic);
    const char *wrong = run_guarded(p, step, scene);
    panic_set_hook(NULL);
    if (wrong == NULL && step->violates != NULL && stage->violated == NULL)
        wrong = story_text(p->story, "it does not violate %s", step->violates);
    if (wrong != NULL) {
        fprintf(stage->out, "ERROR: %s\n", wrong);
        story_add(p->story, stage->scene,
                  (struct story_event){.kind = STORY_VIOLATION, .text = wrong});
    }
    return wrong != NULL ? wrong : stage->surprise;
}

static void play_step(struct player *p, struct story_step *step)
{
    struct story *s = p->story;
    const char *wrong = NULL;
    p->stage.step = step;
    p->stage.out = open_memstream(&p->found, &p->found_size);
    ensure(p->stage.out != NULL);
    step->scenes_count = 0;
    for (uint32_t i = 0; wrong == NULL && i < p->stage.scenes; i++)
        wrong = play_scene(p, step, i);
    fclose(p->stage.out);
    if (step->commands != NULL)
        step->found = p->found_size == 0 ? "ok\n" : story_text(s, "%s", p->found);
    free(p->found);
    if (wrong != NULL)
        s->error = story_text(s, "%s:%u: %s", s->name, step->line, wrong);
}

/* The story ends at a step that goes wrong. */
static void play_steps(struct player *p, uint32_t first, uint32_t end)
{
    struct story *s = p->story;
    for (uint32_t i = first; i < end && s->error == NULL; i++) {
        play_step(p, &s->steps[i]);
        if (s->error != NULL)
            s->count = i + 1;
    }
    if (s->count <= s->broken) {
        s->fork = s->broken = s->count;
        s->rule = s->breach = NULL;
    }
}

struct story *transcript_play(const char *name, struct bytes text)
{
    struct story *s = story_new(name);
    struct player player = {.story = s, .stage = {.story = s, .scenes = 1}};
    transcript_read(s, text);
    playing = &player;
    play_steps(&player, 0, s->broken);
    free_hosts(&player);
    if (s->rule != NULL) {
        /* Engines are deterministic, so replaying from the start returns to the fork. */
        play_steps(&player, 0, s->fork);
        play_steps(&player, s->broken, s->count);
        free_hosts(&player);
    }
    playing = NULL;
    return s;
}

bool transcript_differs(const struct story_step *step)
{
    return step->found != NULL && !bytes_equal(step->wanted, bytes_text(step->found));
}
