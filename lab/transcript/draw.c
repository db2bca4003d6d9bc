/* Records a transcript's run in its story, for `synod learn` to draw: events as they happen, and
 * each member's state at the end of a step. */
#include "transcript/host.h"

#include <stdarg.h>

/* True if `omit:` lists the word, or its part before "=". */
static bool omitted(const struct stage *stage, const char *word)
{
    char name[32];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(word, " =,"), word);
    return stage->step->omitted != NULL && host_has_word(stage->step->omitted, name);
}

void host_draw(struct host *h, enum story_kind kind, uint16_t from, uint16_t to, const char *format,
               ...)
{
    char all[HOST_WORDS_MAX];
    char kept[HOST_WORDS_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(all, sizeof all, format, arguments);
    va_end(arguments);
    if (kind != STORY_VIOLATION && (h->quiet || omitted(h->stage, all)))
        return;
    if (kind == STORY_LOST && omitted(h->stage, "lost"))
        return;
    bool has_fields = to != 0 || kind == STORY_DISK;
    struct text text = text_of(kept, sizeof kept);
    char *rest = all;
    for (char *word; (word = strsep(&rest, " ")) != NULL;) {
        if (has_fields && omitted(h->stage, word))
            continue;
        text_add(&text, text.size > 0 ? " " : "");
        text_add(&text, word);
    }
    story_add(h->stage->story, h->stage->scene,
              (struct story_event){.kind = kind, .from = from, .to = to, .text = kept});
}

static const char *note_of(const struct host *h, uint16_t node)
{
    const struct host_member *m = &h->members[node];
    char buffer[64];
    struct text cut = text_of(buffer, sizeof buffer);
    uint32_t unreached = 0;
    if (m->lost)
        return "may not vote";
    if (m->stopped != 0)
        return "clock stopped";
    if (host_up(h, node) && m->lease_until > host_clock(h, node))
        return story_text(h->stage->story, "lease: %llu ms left",
                          (m->lease_until - host_clock(h, node)) / MS);
    for (uint16_t to = 1; to <= h->count; to++) {
        if (to != node && h->cut[node][to]) {
            text_add(&cut, " ");
            text_u64(&cut, to);
            unreached++;
        }
    }
    if (2 * unreached >= h->count) /* note it only on the smaller side */
        return story_text(h->stage->story, "cut off from%s", buffer);
    if (m->era > 0)
        return story_text(h->stage->story, "era %u: %s", m->era + 1, m->host.ops->name);
    return m->lies ? "disk lies" : m->manual ? "slow disk" : NULL;
}

static void portray_log(const struct host *h, uint16_t node, struct story_member *into)
{
    const struct host_member *m = &h->members[node];
    for (uint64_t slot = 1; slot < HOST_SLOTS_MAX; slot++) {
        char buffer[HOST_VALUE_MAX];
        const struct host_record *record = engine_host_entry(&m->host, slot);
        struct story_cell cell = {slot, STORY_COMMITTED, host_applied(h, node, slot)};
        if (record == NULL && !host_up(h, node))
            continue;
        if (slot > m->host.applied.slot && !(h->broken.eras && m->values[slot][0] != '\0')) {
            if (record == NULL || slot >= m->next_slot)
                continue;
            cell.state = record->lsn > m->host.durable ? STORY_WRITING : STORY_ACCEPTED;
            cell.value = host_value(record->entry, buffer);
        }
        int quote = cell.value[0] == '\'';
        cell.value = story_text(h->stage->story, "%.*s", (int)strlen(cell.value) - 2 * quote,
                                cell.value + quote);
        story_log(into, cell);
    }
}

void host_enter(struct host *h)
{
    struct story_scene *scene = h->stage->scene;
    *scene = (struct story_scene){.engine = h->eras[0]->name, .members_count = h->count};
    for (uint32_t i = 0; i < h->count; i++)
        scene->members[i].role = "unknown"; /* if the step cannot be played to its end */
}

void host_portray(struct host *h)
{
    for (uint16_t node = 1; node <= h->count; node++) {
        struct story_member *into = &h->stage->scene->members[node - 1];
        *into = (struct story_member){.role = "down", .note = note_of(h, node)};
        if (host_up(h, node)) {
            struct engine_status status = host_status(h, node);
            story_role(h->stage->story, into, &status);
            if (h->eras[0] == &engine_paxos)
                into->role = "acceptor";
        }
        portray_log(h, node, into);
    }
}
