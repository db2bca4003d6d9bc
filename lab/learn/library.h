/* The files embedded in `synod learn`: the lessons, the glossary, the web page, and the source
 * files that lessons refer to. The build embeds them, so the source shown always matches the
 * running program. */
#ifndef SYNOD_LEARN_LIBRARY_H
#define SYNOD_LEARN_LIBRARY_H

#include "transcript/story.h"

#define LESSONS_MAX 32
#define TERMS_MAX 512

/* A file by its path in the repository; empty if it is not embedded. */
struct bytes library_file(const char *path);
/* Plays every lesson, in course order. Returns the number of stories, which the caller frees. */
uint32_t library_lessons(struct story *ret_stories[LESSONS_MAX]);

struct excerpt {
    char path[128];
    uint32_t line;     /* of its first line; 0: there is no such function */
    struct bytes text; /* a function, with the comment above it */
};

/* Finds "FILE FUNCTION". */
struct excerpt library_excerpt(const char *target);

/* A row of doc/glossary.md, without its markup. */
struct term {
    char name[96];
    char meaning[512];
    char origin[128];
    struct bytes marked; /* the name in Markdown, with each term between asterisks */
};

/* The i-th term; NULL after the last. */
const struct term *glossary_term(uint32_t i);
/* Consumes the next piece of a non-empty text: a glossary term, or everything up to the next one.
 * `ret_term` is the term's index, or -1. */
struct bytes glossary_next(const char **text, int *ret_term);

#endif
