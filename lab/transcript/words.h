/* Argument parsing for transcript commands. On bad input, a parser records the error in the command
 * and returns a harmless value, so callers need to check only once. */
#ifndef SYNOD_TRANSCRIPT_WORDS_H
#define SYNOD_TRANSCRIPT_WORDS_H

#include "transcript/host.h"

#include <stdlib.h>

#define WORDS_MAX 24

struct command {
    struct host **host;
    struct stage *stage;
    char *words[WORDS_MAX];
    uint32_t count;
    bool taken[WORDS_MAX]; /* the command has consumed this word */
    bool quiet;
    const char *wrong; /* the first error; NULL: none */
};

static inline bool wrong(struct command *c, const char *why)
{
    if (c->wrong == NULL)
        c->wrong = why;
    return false;
}

static inline struct host *host_of(const struct command *c)
{
    return *c->host;
}

/* Consumes a word; "" if there is none. A word that is never consumed makes the command an
 * error. */
static inline const char *take(struct command *c, uint32_t at)
{
    if (at >= c->count)
        return "";
    c->taken[at] = true;
    return c->words[at];
}

static inline void take_rest(struct command *c, uint32_t at)
{
    while (at < c->count)
        take(c, at++);
}

static inline bool number_of(const char *word, uint64_t *ret)
{
    char *end;
    *ret = strtoull(word, &end, 10);
    return word[0] >= '0' && word[0] <= '9' && *end == '\0';
}

static inline uint64_t number(struct command *c, uint32_t at)
{
    uint64_t value = 0;
    if (!number_of(take(c, at), &value))
        wrong(c, "a number is missing");
    return value;
}

static inline uint16_t node(struct command *c, uint32_t at)
{
    uint64_t value = number(c, at);
    if (c->wrong == NULL && (value == 0 || value > host_of(c)->count))
        wrong(c, "no such member");
    return c->wrong == NULL ? (uint16_t)value : 1;
}

static inline uint16_t live(struct command *c, uint32_t at)
{
    uint16_t which = node(c, at);
    if (c->wrong == NULL && !host_up(host_of(c), which))
        wrong(c, "that member is down");
    return which;
}

static inline struct host_message **named_message(struct command *c)
{
    uint16_t from = node(c, 1);
    uint16_t to = node(c, 2);
    if (c->wrong != NULL)
        return NULL;
    take_rest(c, 3);
    struct host_message **at = host_find(host_of(c), from, to, c->words + 3, c->count - 3);
    if (at == NULL)
        wrong(c, "no such message is under way");
    return at;
}

struct verb {
    const char *name; /* NULL ends a table */
    bool (*run)(struct command *c);
};

static inline bool dispatch(struct command *c, const struct verb *verbs)
{
    for (; verbs->name != NULL; verbs++)
        if (strcmp(c->words[0], verbs->name) == 0)
            return verbs->run(c);
    return wrong(c, "no such command: lab/transcript/README.md lists them");
}

/* clients.c */
bool command_propose(struct command *c);
bool command_read(struct command *c);
bool command_era(struct command *c);
bool command_verdict(struct command *c);
/* breaks.c */
bool command_break(struct command *c);

#endif
