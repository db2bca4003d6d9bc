/* Shows stories (transcript/story.h): in a terminal, as plain text, as JSON, or in a browser. */
#ifndef SYNOD_LEARN_LEARN_H
#define SYNOD_LEARN_LEARN_H

#include "terminal/terminal.h"
#include "transcript/story.h"

/* Stories that are shown together; each has at least one step. Borrowed. */
struct course {
    struct story *const *stories;
    uint32_t count;
    uint32_t first; /* the one to begin with */
    bool contents;  /* begin with the list of them instead */
};

/* --web, --port and --plain, for every command that shows stories. */
extern const struct option learn_flags[];

/* Does the reader turn the pages, as those flags and the terminal say? */
bool learn_interactive(const struct options *options);
/* Shows a course as those flags, and the command's --json, say. Returns the exit code. */
int learn_show(const struct course *course, const struct options *options);

/* The ways to show one. Each returns when the reader has had enough. */
int learn_terminal(const struct course *course);
int learn_serve(const struct course *course, uint16_t port);
void learn_json(const struct course *course, FILE *out);

struct sim_options;
/* Runs a seed, and returns the story of its end, to be freed: of what led to its violation, or to
 * that simulated time if it comes first. */
struct story *learn_seed(const struct sim_options *options, uint64_t until_ns);

#endif
