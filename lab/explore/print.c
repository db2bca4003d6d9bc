/* Prints the model checker's actions, as descriptions and as the tokens of a --replay path.
 *
 * A token does not depend on the search history: it identifies members by number, and messages by a
 * hash of their content.
 *
 * Invariant: explore_read_action parses what explore_write_action wrote, in the state in which the
 * action was enabled. */
#include "explore/internal.h"

#define ACTIONS_MAX 1024

const char *const explore_limit_names[LIMITS] = {
    [LIMIT_PROPOSALS] = "proposals", [LIMIT_ERAS] = "eras",
    [LIMIT_TIMEOUTS] = "timeouts",   [LIMIT_CRASHES] = "crashes",
    [LIMIT_DROPS] = "drops",         [LIMIT_DUPLICATES] = "duplicates",
    [LIMIT_READS] = "reads",         [LIMIT_SNAPSHOTS] = "snapshots",
    [LIMIT_TRANSFERS] = "transfers", [LIMIT_BREAKS] = "breaks",
    [LIMIT_PAUSES] = "pauses",       [LIMIT_LOSSES] = "losses",
};

static const char *const action_words[ACTIONS] = {
    [ACTION_DELIVER] = "d",
    [ACTION_DUPLICATE] = "dd",
    [ACTION_DROP] = "x",
    [ACTION_TIMEOUT] = "t",
    [ACTION_TIMEOUT_UNHEARD] = "tu",
    [ACTION_SYNC] = "s",
    [ACTION_CRASH] = "c",
    [ACTION_PROPOSE] = "p",
    [ACTION_END] = "e",
    [ACTION_READ] = "r",
    [ACTION_SNAPSHOT] = "w",
    [ACTION_TRANSFER] = "h",
    [ACTION_BREAK] = "b",
    [ACTION_PAUSE] = "z",
    [ACTION_LOSE] = "l",
    [ACTION_MEET] = "m",
    [ACTION_TELL] = "a",
};

const char *explore_value(uint32_t value, char buffer[24])
{
    if (value == 0)
        return "a no-op";
    if (value >= VALUE_END)
        snprintf(buffer, 24, "end of era %u", value - VALUE_END + 1);
    else
        snprintf(buffer, 24, "value %u", value);
    return buffer;
}

static bool about_message(uint32_t action)
{
    return action_kind(action) <= ACTION_DROP;
}

static bool about_member(uint32_t action)
{
    enum explore_action kind = action_kind(action);
    return kind == ACTION_TRANSFER || kind == ACTION_MEET || kind == ACTION_TELL;
}

void explore_describe_message(const struct explore *x, const struct explore_message *message,
                              struct text *text)
{
    static const char *const names[] = {[CARRIES_FETCH] = "fetch",
                                        [CARRIES_CHOSEN] = "chosen",
                                        [CARRIES_SNAPSHOT] = "snapshot",
                                        [CARRIES_ERA] = "the next era"};
    char value[24];
    if (message->kind == CARRIES_ENGINE) {
        header_describe(x->options.engine->messages,
                        bytes_of(message->header, message->header_size), text);
    } else {
        text_add(text, names[message->kind]);
        text_add(text, " slot=");
        text_u64(text, message->slot);
    }
    if (message->value != 0) {
        text_add(text, " (");
        text_add(text, explore_value(message->value, value));
        text_add(text, ")");
    }
}

void explore_describe_action(const struct explore *x, uint32_t action, struct text *text)
{
    static const char *const what[ACTIONS] = {
        [ACTION_TIMEOUT] = "'s clock runs on",
        [ACTION_TIMEOUT_UNHEARD] = "'s clock runs on, its heartbeats are lost",
        [ACTION_SYNC] = "'s disk gets one record further",
        [ACTION_CRASH] = " crashes and starts again; records kept beyond the durable ones: ",
        [ACTION_PROPOSE] = " is asked to propose value ",
        [ACTION_END] = " is asked to propose that the next era begins",
        [ACTION_READ] = " is asked to read; token ",
        [ACTION_SNAPSHOT] = " writes a snapshot",
        [ACTION_TRANSFER] = " is told to hand over to member ",
        [ACTION_BREAK] = "'s connections break",
        [ACTION_PAUSE] = " stands still for two election timeouts",
        [ACTION_LOSE] = " loses its disk, and starts again without a vote",
        [ACTION_MEET] = " hears no more what was said before the loss of member ",
        [ACTION_TELL] = " tells what it has promised and accepted to member ",
    };
    enum explore_action kind = action_kind(action);
    uint32_t argument = action_argument(action);
    if (about_message(action)) {
        const struct explore_message *message = explore_message_at(x, argument);
        text_add(text, kind == ACTION_DROP ? "lost on the way to member " : "member ");
        text_u64(text, message->to + 1u);
        text_add(text, kind == ACTION_DROP        ? ", from "
                       : kind == ACTION_DUPLICATE ? " gets a copy from "
                                                  : " gets from ");
        text_u64(text, message->from + 1u);
        text_add(text, ": ");
        explore_describe_message(x, message, text);
        return;
    }
    text_add(text, "member ");
    text_u64(text, action_member(action) + 1);
    text_add(text, what[kind]);
    if (about_member(action))
        text_u64(text, argument + 1);
    else if (kind == ACTION_CRASH || kind == ACTION_PROPOSE || kind == ACTION_READ)
        text_u64(text, argument);
}

void explore_write_action(const struct explore *x, uint32_t action, struct text *text)
{
    enum explore_action kind = action_kind(action);
    text_add(text, action_words[kind]);
    if (about_message(action)) {
        uint64_t hash = explore_message_at(x, action_argument(action))->fingerprint;
        text_hex(text, hash & 0xffffffff);
        return;
    }
    text_u64(text, action_member(action) + 1);
    if (kind == ACTION_CRASH || about_member(action)) {
        text_add(text, ".");
        text_u64(text, action_argument(action) + (about_member(action) ? 1 : 0));
    }
}

bool explore_read_action(struct explore *x, const struct explore_state *state, const char *word,
                         uint32_t *ret_action)
{
    uint32_t actions[ACTIONS_MAX];
    uint32_t count = explore_actions(x, state, actions, ACTIONS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        char buffer[32];
        struct text text = text_of(buffer, sizeof buffer);
        explore_write_action(x, actions[i], &text);
        if (strcmp(buffer, word) == 0) {
            *ret_action = actions[i];
            return true;
        }
    }
    return false;
}

static void print_step(const struct explore *x, uint32_t number, uint32_t action, FILE *out)
{
    char buffer[512];
    struct text text = text_of(buffer, sizeof buffer);
    explore_describe_action(x, action, &text);
    fprintf(out, "%4u  %s\n", number, buffer);
}

bool explore_replay(struct explore *x, const char *path, FILE *out)
{
    struct explore_state state = x->root;
    uint32_t number = 0;
    bool ok = true;
    x->narration = out;
    while (ok && *path != '\0' && x->violation[0] == '\0') {
        char word[32];
        size_t size = strcspn(path, ",");
        uint32_t action;
        ok = size < sizeof word;
        if (!ok)
            break;
        memcpy(word, path, size);
        word[size] = '\0';
        path += size + (path[size] == ',' ? 1 : 0);
        ok = explore_read_action(x, &state, word, &action);
        if (!ok)
            break;
        print_step(x, ++number, action, out);
        enum explore_applied applied = explore_apply(x, &state, action);
        ok = applied == APPLIED || applied == APPLIED_VIOLATED;
    }
    x->narration = NULL;
    return ok;
}
