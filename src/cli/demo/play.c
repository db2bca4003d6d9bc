/* The interactive part of synod demo, in which the user injects faults. The table is that of `synod
 * status`: it shows what the members detect, not what was done to them. */
#include "cli/demo/demo.h"
#include "cli/status/survey.h"

#include <poll.h>
#include <signal.h>
#include <termios.h>

#define REFRESH_MS 500
#define COMMANDS "kill 1 | freeze 2 | start 1 | cut 1,2 | cut 1>2 | cut 3 | heal | quit"

struct play {
    struct demo *demo;
    struct survey survey;
    struct live live;
    bool reading;
    char line[64]; /* typed so far */
    size_t line_size;
    const char *reply; /* to the last command */
};

/* --- Commands ---------------------------------------------------------------------------------*/

/* "2" or "m2"; NULL: there is no such member. */
static struct demo_member *take_member(struct demo *demo, const char **text)
{
    const char *at = *text + strspn(*text, " ");
    at += *at == 'm';
    if (*at < '1' || (size_t)(*at - '0') > demo->count)
        return NULL;
    *text = at + 1 + strspn(at + 1, " ");
    return &demo->members[*at - '1'];
}

static void freeze(struct demo_member *member, bool frozen)
{
    member->frozen = frozen && member->pid != 0;
    if (member->pid != 0)
        kill(member->pid, frozen ? SIGSTOP : SIGCONT);
}

static void heal(struct demo *demo)
{
    for (size_t from = 0; from < demo->count; from++) {
        for (size_t to = 0; to < demo->count; to++)
            demo_link(demo, from, to)->cut = false;
        freeze(&demo->members[from], false);
    }
}

static const char *cut(struct demo *demo, const struct demo_member *from, const char *rest)
{
    char sign = *rest;
    rest += sign == ',' || sign == '>';
    const struct demo_member *only = sign == ',' || sign == '>' ? take_member(demo, &rest) : NULL;
    if (sign != '\0' && (only == NULL || only == from || *rest != '\0'))
        return "Name one member, or two different ones: cut 3, cut 1,2, cut 1>2.";
    for (size_t to = 0; to < demo->count; to++) {
        if (only != NULL && only != &demo->members[to])
            continue;
        demo_link(demo, (size_t)(from - demo->members), to)->cut = true;
        if (sign != '>')
            demo_link(demo, to, (size_t)(from - demo->members))->cut = true;
    }
    return "Cut. The members notice within 5 s. Type heal to undo it.";
}

/* Returns the reply. */
static const char *run_command(struct demo *demo, const char *line)
{
    char verb[8] = "";
    int size = 0;
    if (sscanf(line, " %7[a-z] %n", verb, &size) == EOF)
        return "";
    const char *rest = line + size;
    if (*rest == '\0' && (strcmp(verb, "heal") == 0 || strcmp(verb, "quit") == 0)) {
        heal(demo);
        demo->interrupted |= verb[0] == 'q';
        return verb[0] == 'q' ? ""
                              : "All links are restored and no member is frozen. Use start to "
                                "restart a killed member.";
    }
    struct demo_member *member = take_member(demo, &rest);
    if (member != NULL && strcmp(verb, "cut") == 0)
        return cut(demo, member, rest);
    bool starts = strcmp(verb, "start") == 0;
    bool kills = strcmp(verb, "kill") == 0;
    if (member == NULL || *rest != '\0' || !(starts || kills || strcmp(verb, "freeze") == 0))
        return "Unknown command or member.";
    if (member->pid == 0 && !starts)
        return "That member is not running: start it first.";
    if (kills)
        demo_kill(member);
    freeze(member, !starts);
    if (starts)
        return member->pid != 0 || demo_start(demo, member) ? "Running." : demo->failure;
    return kills ? "Killed with SIGKILL. Use start to restart it."
                 : "Paused with SIGSTOP. Use start or heal to resume it.";
}

/* --- The terminal -----------------------------------------------------------------------------*/

/* False: nothing was typed. */
static bool read_key(struct play *play)
{
    char key;
    if (!play->reading || poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, 0) <= 0)
        return false;
    play->reading = read(STDIN_FILENO, &key, 1) == 1;
    if (!play->reading || key == '\n') {
        play->reply = run_command(play->demo, play->line);
        play->line_size = 0;
        if (!terminal_stdout() && play->reply[0] != '\0')
            demo_say(play->demo, "\n> %s\n%s", play->line, play->reply);
    } else if (key == '\b' || key == '\177') {
        play->line_size -= play->line_size > 0;
    } else if (key >= ' ' && play->line_size + 1 < sizeof play->line) {
        play->line[play->line_size++] = key;
    }
    play->line[play->line_size] = '\0';
    return true;
}

/* Asks twice, so that each member learns which others have answered. Skips frozen members, which
 * would delay typing. */
static void refresh(struct play *play)
{
    struct demo *demo = play->demo;
    survey_release(&play->survey);
    for (size_t i = 0; i < 2 * demo->count; i++) {
        struct demo_member *member = &demo->members[i % demo->count];
        Synod__HealthRequest request = survey_question(&play->survey);
        if (member->pid != 0 && !member->frozen &&
            demo_try(demo, member, &rpc_health, &request.base, REFRESH_MS) != NULL)
            survey_add(&play->survey, member->endpoint.text, &member->rpc);
    }
}

void demo_play(struct demo *demo)
{
    /* A job in the background would be stopped for reading the terminal. */
    struct play play = {.demo = demo,
                        .reply = "",
                        .reading = !isatty(STDIN_FILENO) || tcgetpgrp(STDIN_FILENO) == getpgrp()};
    struct termios usual;
    bool shown = !demo->quiet && (play.reading || !terminal_stdout());
    bool typed = shown && terminal_stdout() && tcgetattr(STDIN_FILENO, &usual) == 0;
    if (typed) { /* the input line is redrawn with the table, so it is edited here */
        struct termios keys = usual;
        keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
        tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    } else if (play.reading) {
        demo_say(demo, "Commands: " COMMANDS);
    }
    demo->playing = shown;
    for (uint64_t due_ms = 0; !demo->interrupted;) {
        char footer[1024];
        bool pressed = read_key(&play);
        uv_run(&demo->client.loop, pressed ? UV_RUN_NOWAIT : UV_RUN_ONCE);
        bool due = uv_now(&demo->client.loop) >= due_ms;
        if (!shown || !(pressed || due))
            continue;
        if (due) {
            refresh(&play);
            due_ms = uv_now(&demo->client.loop) + REFRESH_MS;
        }
        snprintf(footer, sizeof footer, "\n" COMMANDS "\n%s\n> %s", play.reply, play.line);
        survey_print_live(&play.survey, &play.live, footer);
    }
    if (typed)
        tcsetattr(STDIN_FILENO, TCSANOW, &usual);
    heal(demo);
    survey_release(&play.survey);
}
