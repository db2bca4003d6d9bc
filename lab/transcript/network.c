/* A transcript's network: the messages in flight, and the reporting of those that wait for their
 * sender's disk.
 *
 * Invariant: a message is delivered or dropped only by a command. */
#include "transcript/host.h"

void host_words(const struct host *h, const struct host_message *message, char *into, size_t size)
{
    struct text text = text_of(into, size);
    header_describe(h->eras[message->era]->messages,
                    bytes_of(message->header, message->header_size), &text);
    if (message->entry != NULL) {
        char value[HOST_VALUE_MAX];
        text_add(&text, " ");
        text_add(&text, host_value(message->entry, value));
    }
}

bool host_hides(const struct host *h, const char *words)
{
    for (uint32_t i = 0; i < h->hidden_count; i++) {
        size_t size = strlen(h->hidden[i]);
        if (strncmp(words, h->hidden[i], size) == 0 && (words[size] == ' ' || words[size] == 0))
            return true;
    }
    return false;
}

void host_send(struct engine_host *from, struct host_message *message)
{
    struct host *h = from->owner;
    char words[HOST_WORDS_MAX];
    ensure(message->to > 0 && message->to <= h->count);
    message->era = h->members[from->node].era;
    host_words(h, message, words, sizeof words);
    bool lost = h->cut[message->from][message->to];
    if (!host_hides(h, words)) {
        h->shown++;
        host_say(h, "%u %s %u %s%s", message->from, message->gated ? "=>" : "->", message->to,
                 words, lost ? " (lost)" : "");
        host_draw(h, lost ? STORY_LOST : STORY_SENT, message->from, message->to, "%s", words);
    }
    if (lost) {
        host_message_free(message);
        return;
    }
    struct host_message **end = &h->network;
    while (*end != NULL)
        end = &(*end)->next;
    *end = message;
}

void host_hold(struct engine_host *from, const struct host_message *message)
{
    struct host *h = from->owner;
    char words[HOST_WORDS_MAX];
    if (!h->members[from->node].manual)
        return; /* it is released with the step */
    struct host_message held = *message;
    held.era = h->members[from->node].era;
    host_words(h, &held, words, sizeof words);
    host_draw(h, STORY_NOTE, from->node, 0, "holds %.*s back for its disk",
              (int)strcspn(words, " "), words);
    host_say(h, "%u holds for #%llu: %u %s", message->from, (unsigned long long)message->lsn,
             message->to, words);
}

bool host_has_word(const char *text, const char *word)
{
    size_t size = strlen(word);
    for (const char *at = text; size > 0 && (at = strstr(at, word)) != NULL; at++)
        if ((at == text || at[-1] == ' ') && (at[size] == ' ' || at[size] == '\0'))
            return true;
    return false;
}

struct host_message **host_find(struct host *h, uint16_t from, uint16_t to, char *const *words,
                                uint32_t words_count)
{
    for (struct host_message **at = &h->network; *at != NULL; at = &(*at)->next) {
        if ((*at)->from != from || (*at)->to != to)
            continue;
        char text[HOST_WORDS_MAX];
        host_words(h, *at, text, sizeof text);
        bool all = words_count > 0 || !host_hides(h, text);
        for (uint32_t i = 0; i < words_count; i++)
            all = all && host_has_word(text, words[i]);
        if (all)
            return at;
    }
    return NULL;
}

void host_drop(struct host *h, struct host_message **at)
{
    (void)h;
    struct host_message *message = *at;
    *at = message->next;
    host_message_free(message);
}

void host_lose(struct host *h, struct host_message **at)
{
    char words[HOST_WORDS_MAX];
    host_words(h, *at, words, sizeof words);
    if (!host_hides(h, words))
        host_draw(h, STORY_LOST, (*at)->from, (*at)->to, "%s", words);
    host_drop(h, at);
}

void host_deliver(struct host *h, struct host_message **at, bool keep)
{
    struct host_message *message = *at;
    struct host_message copy = *message;
    copy.entry = blob_keep(message->entry);
    if (!keep)
        host_drop(h, at);
    char words[HOST_WORDS_MAX];
    host_words(h, &copy, words, sizeof words);
    bool taken = host_up(h, copy.to) && copy.era == h->members[copy.to].era;
    if (!host_hides(h, words))
        host_draw(h, taken ? STORY_ARRIVED : STORY_LOST, copy.from, copy.to, "%s", words);
    if (taken)
        host_step(h, copy.to,
                  (struct input){.kind = INPUT_MESSAGE,
                                 .from = copy.from,
                                 .header = bytes_of(copy.header, copy.header_size),
                                 .entry = copy.entry});
    blob_drop(copy.entry);
    uint64_t wake = host_wake(h, copy.to);
    if (h->broken.backoff && host_has_word(words, "REFUSED") && wake != TIME_NEVER && wake > h->now)
        h->members[copy.to].ahead += wake - h->now;
}

static void deliver_due(struct host *h, bool with_entry)
{
    for (struct host_message **at = &h->network; *at != NULL;) {
        if ((*at)->due && ((*at)->entry != NULL) == with_entry)
            host_deliver(h, at, false);
        else
            at = &(*at)->next;
    }
}

void host_hop(struct host *h)
{
    h->now += MS;
    for (struct host_message *message = h->network; message != NULL; message = message->next)
        message->due = !message->delayed;
    deliver_due(h, false);
    deliver_due(h, true);
    for (uint16_t node = 1; node <= h->count; node++)
        host_fire(h, node);
}
