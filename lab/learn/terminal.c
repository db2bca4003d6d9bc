/* Shows the stories of `synod learn` in a terminal, one step at a time.
 *
 * Invariant: the terminal's settings are restored on every exit or suspension. */
#include "terminal/terminal.h"
#include "learn/ladder.h"
#include "learn/learn.h"

#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/ttydefaults.h>
#include <termios.h>
#include <unistd.h>

#define PLAY_MS 2000          /* autoplay: the base time per step */
#define PLAY_CHARACTER_MS 40u /* plus reading time per character */
#define ESCAPE_MS 50

enum view {
    VIEW_STORY,
    VIEW_CONTENTS,
    VIEW_TERMS,
    VIEW_LINKS
};

struct screen {
    const struct course *course;
    enum view view;
    uint32_t story;
    uint32_t step;
    bool broken;
    bool asking; /* the step's question is shown, not yet the step */
    uint32_t guess;
    bool playing;
    uint32_t scroll;
    uint32_t height; /* between the title and the keys */
    struct sheet sheet;
    struct termios original;
    int signals;
};

static const struct story *story_of(const struct screen *s)
{
    return s->course->stories[s->story];
}

static const struct story_step *step_of(const struct screen *s)
{
    return story_at(story_of(s), s->broken, s->step);
}

static bool has_more(const struct screen *s)
{
    return s->scroll + s->height < s->sheet.count;
}

static bool at_end(const struct screen *s)
{
    return !s->asking && s->step + 1 == story_length(story_of(s), s->broken);
}

/* --- Drawing --------------------------------------------------------------------------------- */

static void compose_contents(struct screen *s)
{
    struct pen pen = sheet_pen(&s->sheet);
    for (uint32_t i = 0; i < s->course->count; i++)
        pen_write(&pen, i == s->story ? INK_MESSAGE : INK_PLAIN, "%s %2u  %s",
                  i == s->story ? GLYPH_RIGHT : " ", i + 1, s->course->stories[i]->title);
    pen.row++;
    if (story_of(s)->summary != NULL)
        pen_write(&pen, INK_CLIENT, "%s", story_of(s)->summary);
    s->scroll = s->story < s->height ? 0 : s->story + 1 - s->height;
}

static void compose(struct screen *s)
{
    struct sheet *sheet = &s->sheet;
    bool known[TERMS_MAX] = {false};
    sheet_clear(sheet);
    if (s->view != VIEW_TERMS) /* the glossary view lists the previous view's terms */
        memset(sheet->terms, 0, sizeof sheet->terms);
    if (s->view == VIEW_CONTENTS) {
        compose_contents(s);
    } else if (s->view == VIEW_TERMS) {
        ladder_terms(sheet, known);
        ladder_legend(sheet);
    } else if (s->view == VIEW_LINKS) {
        ladder_links(sheet, story_of(s), true);
    } else if (s->asking) {
        ladder_question(sheet, step_of(s));
        if (s->step > 0)
            ladder_scenes(sheet, story_at(story_of(s), s->broken, s->step - 1));
    } else {
        ladder_step(sheet, story_of(s), s->broken, s->step, s->guess);
    }
}

/* Three rows: the title, what to do next, and the keys. */
static void compose_frame(const struct screen *s, struct sheet *frame)
{
    const struct story *story = story_of(s);
    struct pen pen = sheet_pen(frame);
    if (s->view == VIEW_CONTENTS) {
        pen_write(&pen, INK_BOLD, "synod learn: how machines agree, played by the real engines\n");
        pen_write(&pen, INK_FAINT, "up, down choose   enter begin   q quit");
        return;
    }
    pen_write(&pen, s->broken ? INK_BAD : INK_BOLD, "%-55.55s %11s %4u of %u", story->title,
              s->broken ? "rule broken" : "", s->step + 1, story_length(story, s->broken));
    if (has_more(s))
        pen_write(&pen, INK_CLIENT, "There is more below: space, or the down arrow.");
    else if (s->view != VIEW_STORY)
        pen_write(&pen, INK_CLIENT, "Space returns to the story.");
    else if (s->asking)
        pen_write(&pen, INK_CLIENT, "Type the number of your guess.");
    else if (at_end(s))
        pen_write(&pen, INK_CLIENT, "The end.%s",
                  story->rule != NULL && !s->broken
                      ? " Press x to break the rule, and see what it is for."
                      : "");
    else
        pen_write(&pen, INK_FAINT,
                  "Time runs downwards. In a log: [slot value] committed, (slot value) accepted.");
    pen.row = 2;
    pen_write(&pen, INK_FAINT, "space next  b back  p %s  %sg glossary  %sm menu  q quit",
              s->playing ? "stop" : "play",
              story->rule == NULL ? ""
              : s->broken         ? "x keep rule  "
                                  : "x break rule  ",
              story->sources.count > 0 ? "s source  " : "");
}

static void draw(struct screen *s)
{
    struct winsize size;
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row < 5)
        size.ws_row = 24;
    s->height = size.ws_row - 4u;
    struct sheet frame = {.colour = s->sheet.colour};
    compose(s);
    compose_frame(s, &frame);
    fputs("\033[H", stdout);
    for (uint32_t row = 0; row < size.ws_row; row++) {
        fputs(row == 0 ? "\033[K" : "\n\033[K", stdout);
        if (row == 0 || row >= s->height + 2)
            sheet_print(&frame, row == 0 ? 0 : row - s->height - 1, stdout);
        else if (row > 1)
            sheet_print(&s->sheet, s->scroll + row - 2, stdout);
    }
    fflush(stdout);
    sheet_clear(&frame);
}

/* --- Keys ------------------------------------------------------------------------------------ */

static void set_view(struct screen *s, enum view view)
{
    s->view = view;
    s->scroll = 0;
}

static void go(struct screen *s, uint32_t step, bool broken, bool ask)
{
    set_view(s, VIEW_STORY);
    s->step = step;
    s->broken = broken && step >= story_of(s)->fork;
    s->asking = ask && step_of(s)->question != NULL;
    s->guess = 0;
}

static void choose(struct screen *s, uint32_t story)
{
    s->story = story % s->course->count;
    go(s, 0, false, true);
    set_view(s, VIEW_CONTENTS);
}

static void next(struct screen *s)
{
    if (s->view != VIEW_CONTENTS && has_more(s)) {
        uint32_t left = s->sheet.count - s->height - s->scroll;
        s->scroll += left < s->height ? left : s->height;
    } else if (s->view != VIEW_STORY) {
        set_view(s, VIEW_STORY);
    } else if (!at_end(s)) {
        go(s, s->step + !s->asking, s->broken, !s->asking);
    } else if (s->course->count > 1) {
        choose(s, s->story + 1);
    }
}

static void press(struct screen *s, char key)
{
    if (key == ' ' || key == '\n' || key == 'n') {
        next(s);
    } else if (s->view == VIEW_CONTENTS) {
        if (key == 'j' || key == 'k')
            choose(s, s->story + (key == 'j' ? 1 : s->course->count - 1));
    } else if (key == 'j') {
        s->scroll += has_more(s);
    } else if (key == 'k') {
        s->scroll -= s->scroll > 0;
    } else if (key == 'm') {
        set_view(s, VIEW_CONTENTS);
    } else if (s->view != VIEW_STORY) {
        set_view(s, VIEW_STORY);
    } else if (key == 'b') {
        go(s, s->step - (s->step > 0), s->broken, false);
    } else if (key == 'p') {
        s->playing = !s->playing;
    } else if (key == 'x' && story_of(s)->rule != NULL) {
        go(s, story_of(s)->fork, !s->broken, false);
    } else if (key == 'g' || key == '?' || key == 's') {
        set_view(s, key == 's' ? VIEW_LINKS : VIEW_TERMS);
    } else if (s->asking && key > '0' && (uint32_t)(key - '0') <= step_of(s)->answers_count) {
        go(s, s->step, s->broken, false);
        s->guess = (uint32_t)(key - '0');
    }
}

/* --- The terminal ---------------------------------------------------------------------------- */

/* Switches to the alternate screen, hides the cursor, and turns off line wrapping. */
static void take_terminal(const struct screen *s)
{
    struct termios keys = s->original;
    keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    fputs("\033[?1049h\033[?25l\033[?7l", stdout);
}

static void return_terminal(const struct screen *s)
{
    fputs("\033[?7h\033[?25h\033[?1049l", stdout);
    fflush(stdout);
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &s->original);
}

/* Arrows become the letters that do the same; other sequences become 0. */
static char read_key(void)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    char key;
    if (read(STDIN_FILENO, &key, 1) != 1 || key == CTRL('d'))
        return 'q';
    if (key != '\033')
        return key;
    while (poll(&input, 1, ESCAPE_MS) == 1 && read(STDIN_FILENO, &key, 1) == 1)
        if (key >= 'A' && key != '[' && key != 'O')
            return "kjnb"[key <= 'D' ? key - 'A' : 4];
    return key;
}

/* Returns the next key, or 0 to redraw only. Autoplay pauses at a question, and at the end. */
static char await_key(const struct screen *s)
{
    struct pollfd sources[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                               {.fd = s->signals, .events = POLLIN}};
    struct signalfd_siginfo signal;
    bool plays = s->playing && s->view == VIEW_STORY && !s->asking && (!at_end(s) || has_more(s));
    int ready = poll(sources, 2,
                     plays ? PLAY_MS + (int)(strlen(step_of(s)->text) * PLAY_CHARACTER_MS) : -1);
    if (ready <= 0)
        return ready == 0 ? 'n' : 0;
    if (sources[1].revents == 0 || read(s->signals, &signal, sizeof signal) < 0)
        return read_key();
    if (signal.ssi_signo != SIGTSTP)
        return signal.ssi_signo == SIGWINCH ? 0 : 'q';
    return_terminal(s);
    raise(SIGSTOP);
    take_terminal(s);
    return 0;
}

int learn_terminal(const struct course *course)
{
    static const int handled[] = {SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGTSTP, SIGWINCH};
    struct screen s = {
        .course = course,
        .sheet = {.colour = getenv("NO_COLOR") == NULL, .unicode = terminal_unicode()}};
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof handled / sizeof handled[0]; i++)
        sigaddset(&signals, handled[i]);
    if (tcgetattr(STDIN_FILENO, &s.original) != 0 || (s.signals = signalfd(-1, &signals, 0)) < 0) {
        perror("synod learn: cannot use this terminal (try --plain)");
        return 1;
    }
    sigprocmask(SIG_BLOCK, &signals, NULL);
    take_terminal(&s);
    choose(&s, course->first);
    set_view(&s, course->contents ? VIEW_CONTENTS : VIEW_STORY);
    for (char key = 0; key != 'q'; key = await_key(&s)) {
        if (key != 0)
            press(&s, key);
        draw(&s);
    }
    return_terminal(&s);
    sigprocmask(SIG_UNBLOCK, &signals, NULL);
    close(s.signals);
    sheet_clear(&s.sheet);
    return 0;
}
