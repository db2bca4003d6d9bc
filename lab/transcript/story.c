/* Builds and reads stories (story.h), the step-by-step records of a run. A story allocates
 * everything from one arena. */
#include "transcript/story.h"
#include "libc_mem.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

struct mem story_heap(void)
{
    return (struct mem){.resize = libc_resize};
}

struct story *story_new(const char *name)
{
    struct story *story = calloc(1, sizeof *story);
    ensure(story != NULL);
    story->mem = story_heap();
    arena_init(&story->arena, &story->mem);
    story->title = story->name = story_text(story, "%s", name);
    return story;
}

void story_free(struct story *story)
{
    arena_release(&story->arena);
    free(story);
}

char *story_text(struct story *story, const char *format, ...)
{
    char *made;
    va_list arguments;
    va_start(arguments, format);
    int size = vasprintf(&made, format, arguments);
    va_end(arguments);
    ensure(size >= 0);
    char *kept = memcpy(arena_alloc(&story->arena, (size_t)size + 1), made, (size_t)size + 1);
    free(made);
    return kept;
}

struct story_scene *story_scene(struct story *story, struct story_step *step)
{
    ensure(step->scenes_count < STORY_SCENES_MAX);
    struct story_scene *scene = arena_zero(&story->arena, sizeof *scene);
    scene->engine = "";
    step->scenes[step->scenes_count++] = scene;
    return scene;
}

void story_add(struct story *story, struct story_scene *scene, struct story_event event)
{
    bool ends = event.kind == STORY_ARRIVED || event.kind == STORY_LOST;
    uint32_t count = 0;
    struct story_event **at = &scene->events;
    while (*at != NULL) {
        if (ends && (*at)->kind == STORY_SENT && (*at)->from == event.from &&
            (*at)->to == event.to && strcmp((*at)->text, event.text) == 0) {
            *at = (*at)->next;
            ends = false;
        } else {
            at = &(*at)->next;
            count++;
        }
    }
    if (count >= STORY_EVENTS_MAX && event.kind != STORY_VIOLATION)
        return;
    *at = arena_alloc(&story->arena, sizeof event);
    **at = event;
    (*at)->text = story_text(story, "%s", event.text);
}

void story_role(struct story *story, struct story_member *member,
                const struct engine_status *status)
{
    static const char *const roles[] = {"follower", "candidate", "leader"};
    member->role = roles[status->role];
    if (status->role == ROLE_FOLLOWER && status->leader != NODE_NONE)
        member->role = story_text(story, "follows %u", status->leader);
    if (!ballot_is_zero(status->ballot))
        member->ballot = story_text(story, "%llu.%u", (unsigned long long)status->ballot.round,
                                    status->ballot.node);
}

void story_log(struct story_member *member, struct story_cell cell)
{
    if (member->cells_count == STORY_CELLS_MAX)
        memmove(member->cells, member->cells + 1, --member->cells_count * sizeof cell);
    member->cells[member->cells_count++] = cell;
}

uint32_t story_length(const struct story *story, bool broken)
{
    return broken ? story->fork + story->count - story->broken : story->broken;
}

const struct story_step *story_at(const struct story *story, bool broken, uint32_t i)
{
    ensure(i < story_length(story, broken));
    return &story->steps[broken && i >= story->fork ? i - story->fork + story->broken : i];
}
