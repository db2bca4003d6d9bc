/* The terminal of the live view. It is restored on exit, on the signals that end the program, and
 * while the program is suspended. */
#include "cli/top/top.h"
#include "terminal/width.h"

#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

static const int ending_signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};

static struct {
    struct termios original;
    uv_signal_t handles[COUNT_OF(ending_signals) + 3];
    bool ended, suspended, continued, resized;
} screen;

struct top_window screen_window(void)
{
    struct winsize size = {0};
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0)
        return (struct top_window){SIZE_MAX, 0};
    return (struct top_window){size.ws_col > 0 ? size.ws_col : 80,
                               size.ws_row > 0 ? size.ws_row : 24};
}

bool screen_available(void)
{
    const char *term = getenv("TERM");
    return terminal_stdout() && isatty(STDIN_FILENO) && (term == NULL || strcmp(term, "dumb") != 0);
}

static void take_terminal(void)
{
    struct termios keys = screen.original;
    keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    fputs("\033[?1049h\033[?25l", stdout);
}

static void return_terminal(void)
{
    fputs("\033[?25h\033[?1049l", stdout);
    fflush(stdout);
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &screen.original);
}

void screen_open(struct session_host *host)
{
    static char buffer[64 * 1024]; /* one write for each frame, so that it does not flicker */
    uv_signal_t *handle = screen.handles;
    for (size_t i = 0; i < COUNT_OF(ending_signals); i++)
        session_host_catch(host, handle++, ending_signals[i], &screen.ended);
    session_host_catch(host, handle++, SIGTSTP, &screen.suspended);
    session_host_catch(host, handle++, SIGCONT, &screen.continued);
    session_host_catch(host, handle, SIGWINCH, &screen.resized);
    setvbuf(stdout, buffer, _IOFBF, sizeof buffer);
    (void)tcgetattr(STDIN_FILENO, &screen.original);
    take_terminal();
}

void screen_close(struct session_host *host)
{
    return_terminal();
    session_host_close_handles(host);
}

int screen_key(void)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    uint8_t keys[64];
    if (screen.ended)
        return 'q';
    if (screen.suspended) {
        screen.suspended = false;
        return_terminal();
        raise(SIGSTOP);
        screen.continued = true;
    }
    if (screen.continued)
        take_terminal();
    if (screen.continued || screen.resized) {
        screen.continued = screen.resized = false;
        return SCREEN_REDRAW;
    }
    if (poll(&input, 1, 0) <= 0)
        return 0;
    ssize_t size = read(STDIN_FILENO, keys, sizeof keys);
    if (size <= 0 || memchr(keys, 'q', (size_t)size) != NULL)
        return 'q';
    return keys[0] == '\033' ? 0 : keys[size - 1]; /* an arrow key sends ESC and letters */
}

/* Takes one line of the terminal from the text. */
static struct bytes take_line(struct bytes *text, size_t columns, bool *ret_wraps)
{
    struct bytes rest = *text;
    struct bytes whole = bytes_cut(&rest, '\n');
    struct bytes line = width_clip(whole, (size_t)max_u64(columns, 2));
    *ret_wraps = line.size < whole.size;
    *text = *ret_wraps ? bytes_from(*text, line.size) : rest;
    return line;
}

size_t screen_lines(struct bytes text, size_t columns)
{
    size_t lines = 0;
    for (bool wraps; text.size > 0; lines++)
        (void)take_line(&text, columns, &wraps);
    return lines;
}

/* The terminal wraps a long line itself, so a command can be copied in one piece. */
void screen_draw(struct bytes text, const char *footer, struct top_window window)
{
    struct bytes keys = width_clip(bytes_text(footer), window.columns - 1);
    bool wraps = false;
    fputs("\033[H", stdout);
    for (size_t i = 1; i < window.lines && text.size > 0; i++) {
        struct bytes line = take_line(&text, window.columns, &wraps);
        fwrite(line.data, 1, line.size, stdout);
        if (width_of(line) < window.columns) /* in a full line, it would erase the last column */
            fputs("\033[K", stdout);
        if (!wraps)
            fputc('\n', stdout);
    }
    printf("%s\033[J\033[%zuH\033[7m%.*s\033[0m", wraps ? "\n" : "", window.lines, (int)keys.size,
           (const char *)keys.data);
    fflush(stdout);
}
