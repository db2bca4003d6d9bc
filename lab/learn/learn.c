/* Chooses how stories are shown, and prints them where there is no terminal. */
#include "learn/learn.h"

#include "learn/ladder.h"

#include <stdlib.h>
#include <unistd.h>

const struct option learn_flags[] = {
    {"web", OPTION_BOOL, .group = "How a story is shown",
     .help = "serve it to a browser on this machine"},
    {"port", OPTION_NUMBER, .hint = "PORT", .maximum = UINT16_MAX,
     .help = "of --web; 0: any free one"},
    {"plain", OPTION_BOOL, .help = "print all of it, as when there is no terminal"},
    {.name = NULL},
};

static void write_contents(struct sheet *sheet, const struct course *course)
{
    struct pen pen = sheet_pen(sheet);
    pen.hang = 19;
    for (uint32_t i = 0; i < course->count; i++) {
        const struct story *s = course->stories[i];
        pen_write(&pen, INK_PLAIN, "%2u %-15s %s. %s", i + 1, s->name, s->title, s->summary);
    }
    pen = sheet_pen(sheet);
    pen_write(&pen, INK_PLAIN,
              "`synod learn NAME` plays one, `synod learn all` all of them in order.");
}

static void write_path(struct sheet *sheet, const struct story *story, bool broken)
{
    uint32_t length = story_length(story, broken);
    for (uint32_t i = broken ? story->fork : 0; i < length; i++) {
        if (story_at(story, broken, i)->question != NULL)
            ladder_question(sheet, story_at(story, broken, i));
        struct pen pen = sheet_pen(sheet);
        pen_write(&pen, INK_PLAIN, "--- Step %u of %u%s ---", i + 1, length,
                  broken ? ", rule broken" : "");
        ladder_step(sheet, story, broken, i, 0);
    }
}

static void write_stories(struct sheet *sheet, const struct course *course)
{
    bool known[TERMS_MAX] = {false};
    ladder_legend(sheet);
    for (uint32_t i = 0; i < course->count; i++) {
        const struct story *story = course->stories[i];
        struct pen pen = sheet_pen(sheet);
        pen.row++;
        pen_write(&pen, INK_PLAIN, "===== %s =====", story->title);
        if (story->summary != NULL)
            pen_write(&pen, INK_PROSE, "%s", story->summary);
        write_path(sheet, story, false);
        write_path(sheet, story, true);
        ladder_links(sheet, story, false);
        ladder_terms(sheet, known);
    }
}

static void print_plainly(const struct course *course)
{
    struct sheet sheet = {0};
    (course->contents ? write_contents : write_stories)(&sheet, course);
    for (uint32_t row = 0; row < sheet.count; row++) {
        sheet_print(&sheet, row, stdout);
        putchar('\n');
    }
    sheet_clear(&sheet);
}

bool learn_interactive(const struct options *options)
{
    const char *term = getenv("TERM");
    if (options_bool(options, "plain") || options_bool(options, "json"))
        return false;
    return options_bool(options, "web") || (isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) &&
                                            (term == NULL || strcmp(term, "dumb") != 0));
}

int learn_show(const struct course *course, const struct options *options)
{
    bool web = options_bool(options, "web");
    bool json = options_bool(options, "json");
    if (web + json + options_bool(options, "plain") > 1)
        return options_exit_code(
            options_complain(options->spec, "choose one of --web, --plain and --json"));
    if (web)
        return learn_serve(course, (uint16_t)options_number(options, "port"));
    if (learn_interactive(options))
        return learn_terminal(course);
    if (json)
        learn_json(course, stdout);
    else
        print_plainly(course);
    return fflush(stdout) != 0;
}
