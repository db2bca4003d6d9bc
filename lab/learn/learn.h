/* Displays stories (transcript/story.h), which are narrated runs of the consensus engines: in an
 * interactive terminal, as plain text, as JSON, or in a browser. */
#ifndef SYNOD_LEARN_LEARN_H
#define SYNOD_LEARN_LEARN_H

#include "terminal/terminal.h"
#include "transcript/story.h"

/* Stories that are shown together; each has at least one step. Borrowed. */
struct course {
    struct story *const *stories;
    uint32_t count;
    uint32_t first; /* the story that is shown first */
    bool contents;  /* start with the table of contents instead */
};

/* --web, --port and --plain, for every command that shows stories. */
extern const struct option learn_flags[];

/* Whether the display is interactive, given those flags and the terminal. */
bool learn_interactive(const struct options *options);
/* Shows a course according to those flags and the command's --json. Returns the exit code. */
int learn_show(const struct course *course, const struct options *options);

/* The displays. The interactive ones run until the user quits. */
int learn_terminal(const struct course *course);
int learn_serve(const struct course *course, uint16_t port);
void learn_json(const struct course *course, FILE *out);

struct sim_options;
/* Runs a simulator seed, and returns a story of the last events before its violation, its end or
 * `until_ns`, whichever comes first. The caller frees the story. */
struct story *learn_seed(const struct sim_options *options, uint64_t until_ns);

#endif
