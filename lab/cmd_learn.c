/* `synod learn`: plays the built-in lessons, or any transcript file (a scripted engine test). */
#include "base/unicode.h"
#include "lab.h"
#include "learn/learn.h"
#include "learn/library.h"
#include "terminal/terminal.h"
#include "transcript/player.h"

#include <errno.h>

static const struct option flags[] = {
    {"json", OPTION_BOOL, .help = "print the lessons as JSON"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "learn",
    .arguments = "[STORY]",
    .arguments_max = 1,
    .summary = "learn how consensus works, step by step",
    .description =
        "Short interactive lessons on split brain, Paxos, duelling proposers and leases, run\n"
        "on the same engines as `synod serve`. Each lesson shows one rule, and lets you break\n"
        "the rule to see why it is needed.\n"
        "STORY is a name or number from the list, \"all\", or the path of a transcript file.\n\n"
        "Keys: space next, b back (or the arrows), p play, 1-4 answer, x break the rule,\n"
        "g glossary and legend, s papers and source, m menu, q quit.\n\n"
        "Exit codes: 0 the run matched the transcript, 1 it did not, 2 usage error, 3 story\n"
        "not found.\n",
    .examples = "  synod learn\n"
                "  synod learn paxos\n"
                "  synod learn --web\n"
                "  synod learn all | less\n"
                "  synod learn test/engine/raft/a-log-is-cut-where-it-differs.txt\n",
    .tables = {learn_flags, flags},
};

/* Prints an error and returns true if a story did not run as its transcript says. */
static bool went_wrong(const struct story *story)
{
    if (story->error != NULL) {
        fprintf(stderr, "synod learn: %s\n", story->error);
        return true;
    }
    for (uint32_t i = 0; i < story->count; i++) {
        if (transcript_differs(&story->steps[i])) {
            fprintf(stderr,
                    "synod learn: %s:%u: the run does not match the transcript:\n"
                    "%s",
                    story->name, story->steps[i].line, story->steps[i].found);
            return true;
        }
    }
    return false;
}

/* Derives a title from a test's file name, which states what the test claims. */
static const char *claim_of(struct story *story)
{
    const char *slash = strrchr(story->name, '/');
    const char *file = slash != NULL ? slash + 1 : story->name;
    char *claim = story_text(story, "%.*s", (int)strcspn(file, "."), file);
    for (char *dash = claim; (dash = strchr(dash, '-')) != NULL;)
        *dash = ' ';
    return claim;
}

/* Replaces CRLF by LF in place. */
static struct bytes with_unix_lines(char *text, size_t size)
{
    size_t kept = 0;
    for (size_t i = 0; i < size; i++)
        if (text[i] != '\r' || i + 1 == size || text[i + 1] != '\n')
            text[kept++] = text[i];
    return bytes_of(text, kept);
}

static int show_file(const char *path, const struct options *options)
{
    static char text[TRANSCRIPT_BYTES_MAX + 1];
    FILE *file = fopen(path, "r");
    size_t size = file == NULL ? 0 : fread(text, 1, sizeof text, file);
    int error = file == NULL || ferror(file) ? errno : 0;
    if (file != NULL)
        fclose(file);
    if (error != 0) {
        fprintf(stderr,
                "synod learn: \"%s\" is not a story or a readable file (%s).\n"
                "Run `synod learn` to list the stories.\n",
                path, strerror(error));
        return EXIT_CODE_NOTHING;
    }
    /* A truncated file must still be rejected as too long. */
    bool whole = size <= TRANSCRIPT_BYTES_MAX;
    struct story *story =
        transcript_play(path, whole ? bom_skip(with_unix_lines(text, size)) : bytes_of(text, size));
    if (story->title == story->name)
        story->title = claim_of(story);
    int code = story->count == 0
                   ? 0
                   : learn_show(&(struct course){.stories = &story, .count = 1}, options);
    if (code == 0 && went_wrong(story))
        code = EXIT_CODE_FAILED;
    story_free(story);
    return code;
}

static int show(struct course course, const struct options *options)
{
    const char *wanted = options->arguments_count > 0 ? options->arguments[0] : "all";
    course.contents = options->arguments_count == 0;
    if (strcmp(wanted, "all") != 0) {
        int64_t number = 0;
        bool numbered = number_parse(wanted, &number);
        while (course.first < course.count &&
               (numbered ? number != course.first + 1
                         : strcmp(course.stories[course.first]->name, wanted) != 0))
            course.first++;
        if (course.first == course.count)
            return show_file(wanted, options);
        if (!learn_interactive(options))
            course = (struct course){.stories = course.stories + course.first, .count = 1};
    }
    for (uint32_t i = 0; i < course.count; i++)
        if (went_wrong(course.stories[i]))
            return EXIT_CODE_FAILED;
    return learn_show(&course, options);
}

int cmd_learn(int argc, char **argv)
{
    struct options options;
    struct story *lessons[LESSONS_MAX];
    enum options_result parsed = options_parse(&options, &spec, argc, argv);
    if (parsed != OPTIONS_RUN)
        return options_exit_code(parsed);
    bool file = options.arguments_count > 0 && strchr(options.arguments[0], '/') != NULL;
    uint32_t count = file ? 0 : library_lessons(lessons);
    int code = show((struct course){.stories = lessons, .count = count}, &options);
    while (count > 0)
        story_free(lessons[--count]);
    options_release(&options);
    return code;
}
