/* Parses the text of a transcript into steps, without running them. README.md describes the
 * format. */
#include "transcript/player.h"

#define NARRATION_MAX 4096

struct reading {
    struct story *story;
    const char *at; /* the next line */
    uint32_t line;  /* the number of the last one */
    struct story_step step;
};

static char *next_line(struct reading *r)
{
    size_t size = strcspn(r->at, "\n");
    char *line = story_text(r->story, "%.*s", (int)size, r->at);
    r->at += size + (r->at[size] == '\n');
    r->line++;
    return line;
}

static bool at_gap(const struct reading *r)
{
    return r->at[0] == '\0' || r->at[0] == '\n';
}

/* Each of the following returns NULL, or what is wrong. */

static const char *end_step(struct reading *r)
{
    if (r->story->count == STORY_STEPS_MAX)
        return "too many steps: make two transcripts of it";
    if (r->step.question != NULL && (r->step.right == 0 || r->step.answers_count < 2))
        return "a question needs a \"right:\" and a \"wrong:\" answer";
    r->story->steps[r->story->count++] = r->step;
    r->step = (struct story_step){.text = "", .omitted = r->step.omitted};
    return NULL;
}

static const char *read_block(struct reading *r, const char *begin)
{
    const char *end;
    r->step.line = r->line;
    do {
        if (at_gap(r))
            return "commands end with a line \"----\"";
        end = r->at;
    } while (strcmp(next_line(r), "----") != 0);
    r->step.commands = story_text(r->story, "%.*s", (int)(end - begin), begin);
    const char *wanted = r->at;
    while (!at_gap(r))
        next_line(r);
    r->step.wanted = bytes_of(wanted, (size_t)(r->at - wanted));
    return end_step(r);
}

static const char *read_comment(struct reading *r, const char *words)
{
    size_t size = strlen(r->step.text);
    if (size > NARRATION_MAX)
        return "the comment is too long for one step";
    words += strspn(words, " ");
    bool begins = size == 0 || r->step.text[size - 1] == '\n';
    const char *between = words[0] == '\0' ? "\n" : begins ? "" : " ";
    r->step.text = story_text(r->story, "%s%s%s", r->step.text, between, words);
    return NULL;
}

static const char *read_link(struct story_links *links, char *value)
{
    char *bar = strstr(value, " | ");
    if (bar == NULL)
        return "a link is written TARGET | LABEL";
    if (links->count == STORY_LINKS_MAX)
        return "too many links";
    *bar = '\0';
    links->at[links->count++] = (struct story_link){value, bar + 3};
    return NULL;
}

static const char *read_answer(struct story_step *step, const char *answer, bool right)
{
    if (step->question == NULL || step->answers_count == STORY_ANSWERS_MAX ||
        (right && step->right != 0))
        return "\"ask:\" is followed by up to four answers, of which one is right";
    step->answers[step->answers_count++] = answer;
    if (right)
        step->right = step->answers_count;
    return NULL;
}

static const char *read_key(struct reading *r, const char *key, char *value)
{
    struct story *s = r->story;
    const struct {
        const char *key;
        const char **value;
    } texts[] = {{"title", &s->title},       {"summary", &s->summary},
                 {"rule", &s->rule},         {"broken", &s->breach},
                 {"ask", &r->step.question}, {"violates", &r->step.violates},
                 {"omit", &r->step.omitted}};
    if (strcmp(key, "paper") == 0)
        return strncmp(value, "https://", 8) == 0 ? read_link(&s->papers, value)
                                                  : "a paper's address begins with https://";
    if (strcmp(key, "source") == 0)
        return read_link(&s->sources, value);
    if (strcmp(key, "right") == 0 || strcmp(key, "wrong") == 0)
        return read_answer(&r->step, value, key[0] == 'r');
    if (strcmp(key, "rule") == 0)
        s->fork = s->count;
    if (strcmp(key, "broken") == 0)
        s->broken = s->count;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (strcmp(key, texts[i].key) == 0) {
            *texts[i].value = value;
            return NULL;
        }
    }
    return "no such key: lab/transcript/README.md lists them";
}

static const char *read_line(struct reading *r)
{
    const char *begin = r->at;
    char *line = next_line(r);
    size_t word = strcspn(line, ": ");
    if (line[0] == '\0')
        return NULL;
    if (line[0] == '#')
        return read_comment(r, line + 1);
    if (strncmp(line + word, ": ", 2) != 0)
        return read_block(r, begin);
    line[word] = '\0';
    return read_key(r, line, line + word + 2);
}

static const char *read_end(struct reading *r)
{
    struct story *s = r->story;
    if (s->count == 0)
        return "a transcript has commands: see lab/transcript/README.md";
    const char *wrong = r->step.text[0] != '\0' ? end_step(r) : NULL;
    if (s->rule == NULL && s->breach == NULL)
        s->fork = s->broken = s->count;
    else if (s->rule == NULL || s->fork >= s->broken || s->broken == s->count)
        return "\"rule:\" and then \"broken:\" each have steps behind them";
    else if (s->steps[s->broken - 1].violates != NULL || s->steps[s->count - 1].violates == NULL)
        return "a story ends in a violation with its rule broken, and not with it kept";
    return wrong;
}

/* The text is printed to terminals, so it must not contain control characters. */
static const char *check_bytes(struct reading *r, struct bytes text)
{
    if (text.size > TRANSCRIPT_BYTES_MAX)
        return "too long for a transcript";
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '\n')
            r->line++;
        else if (text.data[i] < ' ' || text.data[i] > '~')
            return "a transcript is printable ASCII, without tabs";
    }
    return NULL;
}

void transcript_read(struct story *story, struct bytes text)
{
    struct reading r = {.story = story, .line = 1, .step.text = ""};
    const char *wrong = check_bytes(&r, text);
    if (wrong == NULL) {
        r.at = story->text = story_text(story, "%.*s", (int)text.size, (const char *)text.data);
        r.line = 0;
    }
    while (wrong == NULL && r.at[0] != '\0')
        wrong = read_line(&r);
    if (wrong == NULL)
        wrong = read_end(&r);
    if (wrong == NULL)
        return;
    story->error = story_text(story, "%s:%u: %s", story->name, r.line, wrong);
    story->fork = story->broken = story->count = 0;
}
