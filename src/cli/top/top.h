/* synod top: the load of all members, and the use of space. */
#ifndef SYNOD_CLI_TOP_TOP_H
#define SYNOD_CLI_TOP_TOP_H

#include "cli/cli.h"

#include "synod_top.pb-c.h"

extern const struct subcommand cmd_top;

/* --- poll.c: asking the members ----------------------------------------------------------------*/

struct top_member {
    const char *name;
    const Synod__V1__TopResponse *load; /* NULL: it is missing from the sums */
    const char *problem;                /* why it is missing */
};

/* Sends calls and collects their results, but never waits. The caller runs the session's loop. */
struct top_poll {
    struct session *session;
    struct roster roster;
    struct top_source *sources; /* one for each of the roster's contacts */
    struct synod_task *renewal; /* a call that makes libsynod replace an expired token; or NULL */

    /* The result, valid until the next top_poll_collect. */
    struct top_member members[MEMBERS_MAX];
    size_t members_count;
    size_t answers;
    const struct grpc_status *refusal; /* of a member that rejects the user; or NULL */
};

void top_poll_open(struct top_poll *poll, struct session *session);
void top_poll_close(struct top_poll *poll);
/* Asks again every member that is not still being asked. */
void top_poll_ask(struct top_poll *poll);
/* Updates the result, and asks the members that were just discovered. True: no call is open. */
bool top_poll_collect(struct top_poll *poll);

/* --- load.c: the sums --------------------------------------------------------------------------*/

enum top_list {
    TOP_CLIENTS,
    TOP_USERS,
    TOP_PREFIXES,
    TOP_SLOW,
    TOP_OVERVIEW, /* clients, prefixes and slow requests on one screen */
};

struct top_row {
    Synod__V1__Load load;
    member_set members; /* by index in top_poll.members */
};

struct top_slow {
    const Synod__V1__SlowRequest *request;
    const char *member;
};

/* Borrows from the poll's result. */
struct top_load {
    const struct top_poll *poll;
    Synod__V1__Load total;
    struct top_row *rows[TOP_SLOW]; /* the busiest first */
    struct top_slow *slow;          /* the newest first */
    size_t counts[TOP_OVERVIEW];
    uint32_t window_ms;
    uint32_t slow_ms;
};

void top_load_sum(struct top_load *load, const struct top_poll *poll);
void top_load_release(struct top_load *load);
/* The measure that ranks rows, here and on the members (proto/synod_top.proto). */
double top_weight(const Synod__V1__Load *load);
/* The row's part of the total weight, from 0 to 1. */
double top_load_share(const struct top_load *load, const struct top_row *row);
/* `command` is the suggested command; or empty. */
void top_load_json(const struct top_load *load, const char *command);

/* --- advice.c: the next step -------------------------------------------------------------------*/

/* Both are escaped. The command is empty unless it would reduce the load that the reason names. */
struct top_advice {
    char reason[2048];
    char command[4096];
};

void top_advise(const struct top_load *load, const struct options *options,
                struct top_advice *ret_advice);
/* Appends "synod" and the words, after a variable for the login if that came from a flag. */
void top_add_command(struct text *text, const struct session *session,
                     const struct options *options, const char *words);
/* Appends the connection flags that this command was given, except the login. */
void top_add_connection(struct text *text, const struct options *options);

/* --- show.c: text ------------------------------------------------------------------------------*/

struct top_window {
    size_t columns; /* SIZE_MAX: standard output is no terminal */
    size_t lines;   /* 0: the output may scroll */
};

void top_show(const struct top_load *load, const struct top_advice *advice, enum top_list list,
              struct top_window window, FILE *out);
/* Hides empty columns. Then shortens long cells and hides the `optional` columns in their order,
 * until the table fits. Prints and releases it. */
void top_print_table(struct table *table, const char *const *optional, size_t columns, FILE *out);

/* --- screen.c: the terminal --------------------------------------------------------------------*/

struct top_window screen_window(void);
/* Can the live view run here? */
bool screen_available(void);
/* Switches to the alternate screen, until screen_close. */
void screen_open(struct session_host *host);
void screen_close(struct session_host *host);
/* The next key, without waiting: 0 if there is none, 'q' after a signal that ends the program, and
 * SCREEN_REDRAW after a resize or a suspension. */
int screen_key(void);
#define SCREEN_REDRAW 256
/* How many lines of the terminal the text takes, with its long lines wrapped. */
size_t screen_lines(struct bytes text, size_t columns);
/* Replaces the screen with as much of the text as fits, and `footer` on the last line. */
void screen_draw(struct bytes text, const char *footer, struct top_window window);

/* --- space.c -----------------------------------------------------------------------------------*/

/* Prints what fills the store. Returns false if the call fails: see session->rpc.status. */
bool top_space(struct session *session, const struct options *options);

#endif
