/* Renders a story's steps as text: a message sequence diagram (a "ladder"), with each member's
 * state and log beside it.
 *
 *     1     2     3                                  1 leader, ballot 1.1
 *     o---->|     |  1>2 ACCEPT slot=2 'ann'           [1 no-op] (2 ann)
 *
 * Several clusters are drawn side by side in narrow columns, with shorter labels. */
#include "learn/ladder.h"

#define LANES_WIDTH 12u
#define LADDER_WIDTH 54u

static const enum ink inks[STORY_KINDS] = {
    [STORY_SENT] = INK_MESSAGE,  [STORY_ARRIVED] = INK_MESSAGE, [STORY_LOST] = INK_FAINT,
    [STORY_CLIENT] = INK_CLIENT, [STORY_DISK] = INK_FAINT,      [STORY_COMMIT] = INK_GOOD,
    [STORY_FAULT] = INK_BAD,     [STORY_VERDICT] = INK_GOOD,    [STORY_VIOLATION] = INK_BAD};

struct ladder {
    struct pen words; /* to the right of the lanes */
    uint32_t left;
    uint32_t gap;
    uint32_t lanes;
    bool narrow;
};

static uint32_t lane(const struct ladder *l, uint32_t node)
{
    return l->left + (node - 1) * l->gap;
}

static void draw_arrow(const struct ladder *l, uint32_t row, const struct story_event *e)
{
    bool right = e->to > e->from;
    uint32_t tip = right ? lane(l, e->to) - 1 : lane(l, e->to) + 1;
    const char *shaft = e->kind == STORY_SENT ? GLYPH_DOTS : GLYPH_LINE;
    for (uint32_t at = tip; at != lane(l, e->from); at = right ? at - 1 : at + 1)
        sheet_put(l->words.sheet, row, at, inks[e->kind], *shaft);
    if (e->kind == STORY_LOST)
        sheet_put(l->words.sheet, row, tip, INK_BAD, 'x');
    else if (e->kind == STORY_ARRIVED)
        sheet_put(l->words.sheet, row, tip, INK_MESSAGE, *(right ? GLYPH_RIGHT : GLYPH_LEFT));
}

static void draw_event(struct ladder *l, const struct story_event *e)
{
    uint32_t row = l->words.row;
    enum ink ink = inks[e->kind];
    const char *fate = e->kind == STORY_LOST   ? " (lost)"
                       : e->kind == STORY_SENT ? " (on" GLYPH_BLANK "its" GLYPH_BLANK "way)"
                                               : "";
    const char *slot = strstr(e->text, " in slot");
    size_t name = strcspn(e->text, " ");
    if (l->narrow && e->to != 0)
        pen_write(&l->words, ink, "%.*s", (int)(name < l->words.width ? name : l->words.width),
                  e->text);
    else if (l->narrow && slot != NULL)
        pen_write(&l->words, ink, "%.*s", (int)(slot - e->text), e->text);
    else if (l->narrow)
        pen_write(&l->words, ink, "%.*s", (int)strcspn(e->text, ",("), e->text);
    else if (e->from == 0)
        pen_write(&l->words, ink, "%s", e->text);
    else if (e->to != 0)
        pen_write(&l->words, ink, "%u" GLYPH_TO "%u %s%s", e->from, e->to, e->text, fate);
    else
        pen_write(&l->words, ink, "%u %s", e->from, e->text);
    for (uint32_t below = row; below < l->words.row; below++)
        for (uint32_t node = 1; node <= l->lanes; node++)
            sheet_put(l->words.sheet, below, lane(l, node), INK_FAINT, *GLYPH_LANE);
    if (e->to != 0)
        draw_arrow(l, row, e);
    if (e->from != 0)
        sheet_put(l->words.sheet, row, lane(l, e->from), ink, *GLYPH_POINT);
}

static void draw_ladder(struct pen pen, const struct story_scene *scene,
                        const struct story_event *first, bool narrow)
{
    struct ladder l = {
        .words = pen, .left = pen.left, .lanes = scene->members_count, .narrow = narrow};
    if (l.lanes == 0)
        return;
    l.gap = narrow || l.lanes == 1 ? 2 : LANES_WIDTH / (l.lanes - 1);
    l.words.left = lane(&l, l.lanes) + 2;
    l.words.width -= l.words.left - pen.left;
    l.words.hang = narrow ? 0 : 4;
    if (narrow)
        pen_write(&pen, INK_BOLD, "%s", scene->engine);
    for (uint32_t node = 1; node <= l.lanes; node++)
        sheet_put(pen.sheet, pen.row, lane(&l, node), INK_BOLD, (char)('0' + node));
    l.words.row = pen.row + 1;
    for (const struct story_event *e = first; e != NULL; e = e->next)
        if (e->kind < STORY_VERDICT)
            draw_event(&l, e);
}

static void draw_log(struct pen *pen, const struct story_member *m)
{
    static const char *const ends[] = {"...)", ")", "]"};
    uint32_t used = 0;
    for (const struct story_cell *c = m->cells; c < m->cells + m->cells_count; c++) {
        bool committed = c->state == STORY_COMMITTED;
        char text[SHEET_COLUMNS];
        snprintf(text, sizeof text, "%c%" PRIu64 " %s%s", committed ? '[' : '(', c->slot, c->value,
                 ends[c->state]);
        if (used + strlen(text) > pen->width)
            used = 0;
        struct pen cell = {pen->sheet, pen->row - (used > 0), pen->left + used, pen->width, 0};
        pen_write(&cell, committed ? INK_GOOD : INK_CLIENT, "%s", text);
        used += (uint32_t)strlen(text) + 1;
        pen->row = cell.row;
    }
    if (m->cells_count == 0)
        pen_write(pen, INK_FAINT, "empty log");
}

static void draw_members(struct pen pen, const struct story_scene *scene, bool narrow)
{
    for (uint32_t i = 0; i < scene->members_count; i++) {
        const struct story_member *m = &scene->members[i];
        if (m->ballot != NULL && !narrow)
            pen_write(&pen, INK_BOLD, "%u %s, ballot" GLYPH_BLANK "%s", i + 1, m->role, m->ballot);
        else
            pen_write(&pen, INK_BOLD, "%u %s", i + 1, m->role);
        struct pen below = {pen.sheet, pen.row, pen.left + 2, pen.width - 2, 0};
        if (m->note != NULL && !narrow)
            pen_write(&below, INK_PLAIN, "%s", m->note);
        draw_log(&below, m);
        pen.row = below.row;
    }
}

/* Prints the leading events that all clusters share once, above their columns, and advances `rest`
 * past them. */
static void draw_common(struct sheet *sheet, const struct story_event **rest, uint32_t count)
{
    struct pen pen = sheet_pen(sheet);
    for (const struct story_event *e;
         (e = rest[0]) != NULL && e->to == 0 && e->kind < STORY_VERDICT;) {
        for (uint32_t i = 1; i < count; i++)
            if (rest[i] == NULL || rest[i]->from != e->from || strcmp(rest[i]->text, e->text) != 0)
                return;
        pen_write(&pen, inks[e->kind], "In each, %.0u%s%s.", e->from, e->from != 0 ? " " : "",
                  e->text);
        for (uint32_t i = 0; i < count; i++)
            rest[i] = rest[i]->next;
    }
}

void ladder_scenes(struct sheet *sheet, const struct story_step *step)
{
    bool narrow = step->scenes_count > 1;
    uint32_t width = narrow ? SHEET_COLUMNS / step->scenes_count : LADDER_WIDTH + 2;
    const struct story_event *rest[STORY_SCENES_MAX] = {NULL};
    for (uint32_t i = 0; i < step->scenes_count; i++)
        rest[i] = step->scenes[i]->events;
    if (narrow)
        draw_common(sheet, rest, step->scenes_count);
    uint32_t top = sheet_pen(sheet).row;
    for (uint32_t i = 0; i < step->scenes_count; i++)
        draw_ladder((struct pen){sheet, top, i * width, width - 1, 0}, step->scenes[i], rest[i],
                    narrow);
    struct pen pen = {sheet, top, width, SHEET_COLUMNS - 1 - width, 2};
    if (narrow)
        pen = (struct pen){sheet, sheet_pen(sheet).row, 0, width - 1, 2};
    for (uint32_t i = 0; i < step->scenes_count; i++, pen.left += width)
        draw_members(pen, step->scenes[i], narrow);
    pen = sheet_pen(sheet);
    pen.hang = 2;
    for (uint32_t i = 0; i < step->scenes_count; i++)
        for (const struct story_event *e = step->scenes[i]->events; e != NULL; e = e->next)
            if (e->kind >= STORY_VERDICT)
                pen_write(&pen, inks[e->kind], "%s%s%s", narrow ? step->scenes[i]->engine : "",
                          narrow ? ": " : "", e->text);
}

void ladder_legend(struct sheet *sheet)
{
    struct pen pen = sheet_pen(sheet);
    pen_write(&pen, INK_PLAIN,
              "How to read the pictures: each member (a server) has a vertical line, and time runs "
              "downwards. Beside the lines are the members after the step: role, highest ballot "
              "promised, and the end of the log. Routine messages are not drawn.");
    pen = sheet_pen(sheet);
    pen_write(&pen, INK_PLAIN,
              "  %s  a message arrives    [2 ann]     slot 2 holds 'ann', committed: final",
              GLYPH_POINT GLYPH_LINE GLYPH_LINE GLYPH_RIGHT);
    pen_write(&pen, INK_PLAIN,
              "  %s  it is lost           (2 ann)     accepted, not known here to be final",
              GLYPH_POINT GLYPH_LINE GLYPH_LINE "x");
    pen_write(&pen, INK_PLAIN, "  %s  it is on its way     (2 ann...)  not on the disk yet",
              GLYPH_POINT GLYPH_DOTS GLYPH_DOTS GLYPH_DOTS);
}

void ladder_question(struct sheet *sheet, const struct story_step *step)
{
    struct pen pen = sheet_pen(sheet);
    pen_write(&pen, INK_CLIENT, "What happens now?");
    pen_write(&pen, INK_PROSE, "%s", step->question);
    pen.hang = 5;
    for (uint32_t i = 0; i < step->answers_count; i++)
        pen_write(&pen, INK_BOLD, "  %u) %s", i + 1, step->answers[i]);
}

void ladder_step(struct sheet *sheet, const struct story *story, bool broken, uint32_t i,
                 uint32_t guess)
{
    const struct story_step *step = story_at(story, broken, i);
    struct pen pen = sheet_pen(sheet);
    if (broken && i == story->fork)
        pen_write(&pen, INK_BAD, "Back to before step %u, with the rule broken: %s", i + 1,
                  story->breach);
    if (step->question != NULL)
        pen_write(&pen, guess == step->right ? INK_GOOD : INK_CLIENT, "%s \"%s\".",
                  guess == 0             ? "The answer is"
                  : guess == step->right ? "Right:"
                                         : "Not quite. The answer is",
                  step->answers[step->right - 1]);
    pen_write(&pen, INK_PROSE, "%s", step->text);
    ladder_scenes(sheet, step);
    pen = sheet_pen(sheet);
    if (story->rule != NULL && !broken && i + 1 == story->broken)
        pen_write(&pen, INK_BOLD, "The rule: %s", story->rule);
}

static void draw_lines(struct pen *pen, const struct excerpt *source)
{
    const char *at = (const char *)source->text.data;
    const char *end = at + source->text.size;
    for (uint32_t line = source->line; at < end; line++) {
        size_t size = strcspn(at, "\n");
        pen_write(pen, INK_PLAIN, "%4u  %.*s", line, (int)size, at);
        at += size + 1;
    }
    pen->row++;
}

void ladder_links(struct sheet *sheet, const struct story *story, bool lines)
{
    struct pen pen = sheet_pen(sheet);
    pen.hang = 8;
    for (uint32_t i = 0; i < story->papers.count; i++)
        pen_write(&pen, INK_PLAIN, "Paper:  %s %s", story->papers.at[i].label,
                  story->papers.at[i].target);
    pen.row += lines;
    for (uint32_t i = 0; i < story->sources.count; i++) {
        const struct story_link *link = &story->sources.at[i];
        struct excerpt source = library_excerpt(link->target);
        if (source.line == 0)
            pen_write(&pen, INK_BOLD, "Source: %s: %s", link->target, link->label);
        else
            pen_write(&pen, INK_BOLD, "Source: %s:%u: %s", source.path, source.line, link->label);
        if (lines)
            draw_lines(&pen, &source);
    }
}

void ladder_terms(struct sheet *sheet, bool known[TERMS_MAX])
{
    struct pen pen = sheet_pen(sheet);
    uint32_t top = pen.row;
    pen.hang = 4;
    for (uint32_t i = 0; glossary_term(i) != NULL; i++) {
        if (!sheet->terms[i] || known[i])
            continue;
        if (pen.row == top)
            pen_write(&pen, INK_BOLD, "From the glossary (doc/glossary.md):");
        pen_write(&pen, INK_PLAIN, "  %s: %s", glossary_term(i)->name, glossary_term(i)->meaning);
        known[i] = true;
    }
}
