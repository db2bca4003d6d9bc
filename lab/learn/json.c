/* Writes the stories of a course, with the glossary, as JSON. This is the output of --json, and the
 * only data that the web page loads. */
#include "learn/learn.h"
#include "learn/library.h"
#include "terminal/terminal.h"

static void put_optional(struct json *json, const char *key, const char *text)
{
    if (text != NULL)
        json_text(json, key, text);
}

/* Writes text as an array of pieces, in which glossary terms carry their index. */
static void put_prose(struct json *json, const char *key, const char *text)
{
    if (text == NULL)
        return;
    json_array_begin(json, key);
    while (*text != '\0') {
        int term;
        json_object_begin(json, NULL);
        json_bytes(json, "text", glossary_next(&text, &term));
        if (term >= 0)
            json_i64(json, "term", term);
        json_object_end(json);
    }
    json_array_end(json);
}

static void put_member(struct json *json, const struct story_member *m)
{
    static const char *const standings[] = {"writing", "accepted", "committed"};
    json_object_begin(json, NULL);
    json_text(json, "role", m->role);
    put_optional(json, "ballot", m->ballot);
    put_optional(json, "note", m->note);
    json_array_begin(json, "log");
    for (const struct story_cell *cell = m->cells; cell < m->cells + m->cells_count; cell++) {
        json_object_begin(json, NULL);
        json_u64(json, "slot", cell->slot);
        json_text(json, "value", cell->value);
        json_text(json, "standing", standings[cell->state]);
        json_object_end(json);
    }
    json_array_end(json);
    json_object_end(json);
}

static void put_scene(struct json *json, const struct story_scene *scene)
{
    static const char *const kinds[STORY_KINDS] = {"sent",    "arrived",  "lost", "client",
                                                   "disk",    "commit",   "note", "fault",
                                                   "verdict", "violation"};
    json_object_begin(json, NULL);
    json_text(json, "engine", scene->engine);
    json_array_begin(json, "events");
    for (const struct story_event *event = scene->events; event != NULL; event = event->next) {
        json_object_begin(json, NULL);
        json_text(json, "kind", kinds[event->kind]);
        json_u64(json, "from", event->from);
        json_u64(json, "to", event->to);
        json_text(json, "text", event->text);
        if (event->kind >= STORY_VERDICT)
            put_prose(json, "prose", event->text);
        json_object_end(json);
    }
    json_array_end(json);
    json_array_begin(json, "members");
    for (uint32_t i = 0; i < scene->members_count; i++)
        put_member(json, &scene->members[i]);
    json_array_end(json);
    json_object_end(json);
}

static void put_steps(struct json *json, const char *key, const struct story_step *step,
                      const struct story_step *end)
{
    json_array_begin(json, key);
    for (; step < end; step++) {
        json_object_begin(json, NULL);
        put_prose(json, "text", step->text);
        put_prose(json, "question", step->question);
        json_u64(json, "right", step->right);
        json_array_begin(json, "answers");
        for (uint32_t i = 0; i < step->answers_count; i++)
            json_text(json, NULL, step->answers[i]);
        json_array_end(json);
        json_array_begin(json, "scenes");
        for (uint32_t i = 0; i < step->scenes_count; i++)
            put_scene(json, step->scenes[i]);
        json_array_end(json);
        json_object_end(json);
    }
    json_array_end(json);
}

static void put_links(struct json *json, const char *key, const struct story_links *links)
{
    json_array_begin(json, key);
    for (const struct story_link *link = links->at; link < links->at + links->count; link++) {
        struct excerpt source = library_excerpt(link->target);
        json_object_begin(json, NULL);
        json_text(json, "target", link->target);
        json_text(json, "label", link->label);
        if (source.line != 0) {
            json_text(json, "path", source.path);
            json_u64(json, "line", source.line);
            json_bytes(json, "text", source.text);
        }
        json_object_end(json);
    }
    json_array_end(json);
}

static void put_story(struct json *json, const struct story *s)
{
    json_object_begin(json, NULL);
    json_text(json, "name", s->name);
    json_text(json, "title", s->title);
    put_prose(json, "summary", s->summary);
    put_prose(json, "rule", s->rule);
    put_prose(json, "breach", s->breach);
    put_links(json, "papers", &s->papers);
    put_links(json, "sources", &s->sources);
    json_u64(json, "fork", s->fork);
    put_steps(json, "steps", s->steps, s->steps + s->broken);
    put_steps(json, "broken", s->steps + s->broken, s->steps + s->count);
    json_object_end(json);
}

void learn_json(const struct course *course, FILE *out)
{
    struct json json = json_of(out);
    json_object_begin(&json, NULL);
    json_u64(&json, "first", course->first);
    json_array_begin(&json, "stories");
    for (uint32_t i = 0; i < course->count; i++)
        put_story(&json, course->stories[i]);
    json_array_end(&json);
    json_array_begin(&json, "glossary");
    for (uint32_t i = 0; glossary_term(i) != NULL; i++) {
        json_object_begin(&json, NULL);
        json_text(&json, "name", glossary_term(i)->name);
        put_prose(&json, "meaning", glossary_term(i)->meaning);
        json_text(&json, "origin", glossary_term(i)->origin);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_object_end(&json);
    json_line(&json);
}
