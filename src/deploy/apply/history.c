/* Reads and writes the text of the record (history.h). */
#include "deploy/apply/history.h"

#include "terminal/terminal.h"

#include <stdlib.h>
#include <time.h>

#define MAGIC "synod-applied-1 "
#define LAST_LINE "end\n"

/* Of the kinds that the record keeps. */
static const char *const kind_names[FACT_KINDS] = {"restore",  "host",   "gone",
                                                   "cas",      "signer", "archive-key",
                                                   "password", "member", [FACT_USER] = "user"};

/* --- Facts ------------------------------------------------------------------------------------ */

void facts_add(struct facts *facts, struct arena *arena, struct fact fact)
{
    facts->of = arena_more(arena, facts->of, facts->count, sizeof *facts->of);
    facts->of[facts->count++] = fact;
}

static int compare_facts(const void *a, const void *b)
{
    const struct fact *x = a;
    const struct fact *y = b;
    return x->kind != y->kind ? (int)x->kind - (int)y->kind : strcmp(x->text, y->text);
}

void facts_sort(struct facts *facts)
{
    size_t kept = 0;
    if (facts->count > 0)
        qsort(facts->of, facts->count, sizeof *facts->of, compare_facts);
    for (size_t i = 0; i < facts->count; i++) {
        if (kept == 0 || compare_facts(&facts->of[kept - 1], &facts->of[i]) != 0)
            facts->of[kept++] = facts->of[i];
    }
    facts->count = kept;
}

struct fact *facts_find(const struct facts *facts, enum fact_kind kind, const char *text)
{
    const struct fact key = {.kind = kind, .text = text};
    return facts->count > 0 ? bsearch(&key, facts->of, facts->count, sizeof key, compare_facts)
                            : NULL;
}

/* --- Reading ---------------------------------------------------------------------------------- */

const struct history_entry *history_newest(const struct history *history)
{
    static const struct history_entry none = {.hash = "", .text_hash = "", .stamp = ""};
    return history->entries_count > 0 ? &history->entries[history->entries_count - 1] : &none;
}

bool history_holds(const struct history *history, enum fact_kind kind, const char *text)
{
    const struct fact *fact = facts_find(&history->facts, kind, text);
    return fact != NULL && fact->until == 0;
}

bool history_has(const struct history *history, const struct history_entry *entry)
{
    for (size_t i = 0; i < history->entries_count; i++) {
        if (history->entries[i].number == entry->number)
            return strcmp(history->entries[i].hash, entry->hash) == 0;
    }
    return entry->number < (history->entries_count > 0 ? history->entries[0].number : 1);
}

/* These two also read the space that follows, if there is one. */
static uint64_t read_number(struct reader *r)
{
    uint64_t number = read_digits(r, 10, HISTORY_NUMBER_MAX);
    (void)read_if(r, " ");
    return number;
}

static const char *read_hash(struct reader *r, struct arena *arena)
{
    struct bytes rest = read_rest(r);
    struct bytes word = bytes_cut(&rest, ' ');
    const char *hash = arena_string(arena, word);
    bool failed = r->failed || word.size == 0 || word.size > 32 ||
                  strspn(hash, "0123456789abcdef") != word.size;
    *r = reader_of(rest);
    r->failed = failed;
    return hash;
}

uint64_t history_number(struct bytes text)
{
    struct reader r = reader_of(text);
    uint64_t number = read_if(&r, MAGIC) ? read_number(&r) : 0;
    return r.failed ? 0 : number;
}

static bool parse_entry(struct reader *r, struct arena *arena, struct history *history)
{
    struct history_entry entry;
    entry.number = read_number(r);
    entry.time_s = read_number(r);
    entry.hash = read_hash(r, arena);
    entry.text_hash = read_hash(r, arena);
    entry.stamp = read_hash(r, arena);
    if (!reader_done(r) || entry.number <= history_newest(history)->number)
        return false;
    history->entries = arena_more(arena, history->entries, history->entries_count, sizeof entry);
    history->entries[history->entries_count++] = entry;
    return true;
}

/* A record of release 0.7 has further kinds. Its `user` facts also name users that were made by
 * hand, and an ended one may still exist. */
static bool parse_fact(struct bytes line, struct arena *arena, struct history *history)
{
    struct bytes name = bytes_cut(&line, ' ');
    struct reader r = reader_of(line);
    struct fact fact = {0};
    while (fact.kind < FACT_KINDS &&
           (kind_names[fact.kind] == NULL || !bytes_is(name, kind_names[fact.kind])))
        fact.kind++;
    fact.from = read_number(&r);
    fact.until = read_number(&r);
    fact.text = arena_string(arena, read_rest(&r));
    if (fact.kind == FACT_USER && history->author[0] == '\0')
        fact.from = fact.until = 0;
    fact.is_doubtful = fact.from == 0;
    if (fact.kind < FACT_KINDS)
        facts_add(&history->facts, arena, fact);
    return !r.failed;
}

bool history_parse(struct bytes text, struct arena *arena, struct history *ret)
{
    struct reader first = reader_of(bytes_cut(&text, '\n'));
    uint64_t number = read_if(&first, MAGIC) ? read_number(&first) : 0;
    *ret = (struct history){.cluster = read_hash(&first, arena)};
    (void)read_hash(&first, arena);
    bool good = number != 0 && !first.failed && text.size <= HISTORY_SIZE_MAX;
    ret->author = arena_print(arena, "%.200s", arena_string(arena, read_rest(&first)));
    while (good && !bytes_is(text, LAST_LINE)) {
        struct bytes line = bytes_cut(&text, '\n');
        struct reader r = reader_of(line);
        good = read_if(&r, "entry ") ? parse_entry(&r, arena, ret) : parse_fact(line, arena, ret);
    }
    facts_sort(&ret->facts);
    return good && history_newest(ret)->number == number;
}

/* --- Writing ---------------------------------------------------------------------------------- */

bool history_extend(const struct history *history, const struct history_entry *entry,
                    const struct facts *holding, struct arena *arena, struct history *ret)
{
    bool changed = strcmp(entry->hash, history_newest(history)->hash) != 0;
    ret->entries_count = history->entries_count + 1;
    ret->entries = arena_alloc(arena, ret->entries_count * sizeof *entry);
    for (size_t i = 0; i < ret->entries_count; i++)
        ret->entries[i] = i < history->entries_count ? history->entries[i] : *entry;
    for (size_t i = 0; i < history->facts.count; i++) {
        struct fact fact = history->facts.of[i];
        bool holds = facts_find(holding, fact.kind, fact.text) != NULL;
        if (fact.until == 0 && !holds) {
            fact.until = entry->number;
            changed = true;
        }
        if (fact.until == 0 || !holds)
            facts_add(&ret->facts, arena, fact);
    }
    for (const struct fact *fact = holding->of; fact != holding->of + holding->count; fact++) {
        if (history_holds(history, fact->kind, fact->text))
            continue;
        facts_add(
            &ret->facts, arena,
            (struct fact){fact->kind, fact->text, .from = fact->is_doubtful ? 0 : entry->number});
        changed = true;
    }
    return changed;
}

const char *history_time(const struct history_entry *entry, struct arena *arena)
{
    char text[64] = "an unknown time";
    struct tm parts;
    if (gmtime_r(&(time_t){(time_t)entry->time_s}, &parts) != NULL)
        (void)strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", &parts);
    return arena_print(arena, "%s", text);
}

const char *history_format(const struct history *history, struct arena *arena)
{
    const struct history_entry *newest = history_newest(history);
    size_t count = history->facts.count;
    char *data = allocated(malloc(HISTORY_SIZE_MAX));
    struct text text = text_of(data, HISTORY_SIZE_MAX - strlen(LAST_LINE));
    text_print(&text, MAGIC "%" PRIu64 " %s %s%s%s\n", newest->number, history->cluster,
               newest->hash, history->author[0] != '\0' ? " " : "", history->author);
    for (const struct history_entry *entry =
             newest + 1 - min_u64(history->entries_count, HISTORY_ENTRIES_MAX);
         entry <= newest; entry++)
        text_print(&text, "entry %" PRIu64 " %" PRIu64 " %s %s %s\n", entry->number, entry->time_s,
                   entry->hash, entry->text_hash, entry->stamp);
    size_t size = text.size;
    for (size_t i = 0; i < 2 * count && !text.truncated; i++) { /* first those that hold */
        const struct fact *fact = &history->facts.of[i < count ? i : i - count];
        if ((fact->until == 0) == (i < count))
            text_print(&text, "%s %" PRIu64 " %" PRIu64 " %s\n", kind_names[fact->kind], fact->from,
                       fact->until, fact->text);
        size = text.truncated ? size : text.size;
    }
    const char *result = arena_print(arena, "%.*s" LAST_LINE, (int)size, data);
    free(data);
    return result;
}
