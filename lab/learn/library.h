/* What `synod learn` carries with it: the lessons, the glossary, the page, and the source files
 * that lessons point to. All are embedded by the build, so the lines that are shown are those of
 * the program that shows them. */
#ifndef SYNOD_LEARN_LIBRARY_H
#define SYNOD_LEARN_LIBRARY_H

#include "transcript/story.h"

#define LESSONS_MAX 32
#define TERMS_MAX 512

/* A file by its path in the repository; empty if it is not embedded. */
struct bytes library_file(const char *path);
/* Plays every lesson, in the order of the course. Returns how many stories there are to free. */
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
    struct bytes marked; /* the name as it is written: its words stand between stars */
};

/* NULL behind the last. */
const struct term *glossary_term(uint32_t i);
/* Takes the next piece off a text that is not empty: a term, or all up to the next one. `ret_term`
 * is its number, or -1. */
struct bytes glossary_next(const char **text, int *ret_term);

#endif
