/* Builds the text of a warning: its sentences, lists of members and spans of time. */
#include "monitor/warnings/warnings.h"

#include <stdio.h>

#define MINUTE_S UINT64_C(60)
#define HOUR_S (60 * MINUTE_S)
#define DAY_S (24 * HOUR_S)

struct span span_of(uint64_t seconds)
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{1, "s"}, {MINUTE_S, "min"}, {HOUR_S, "h"}, {DAY_S, "days"}};
    struct span span;
    size_t unit = COUNT_OF(units) - 1;
    while (unit > 0 && seconds < 2 * units[unit].seconds)
        unit--;
    (void)snprintf(span.text, sizeof span.text, "%" PRIu64 " %s", seconds / units[unit].seconds,
                   units[unit].name);
    return span;
}

struct span span_of_age(uint64_t age_ms)
{
    return span_of(max_u64(age_ms / 1000, 1));
}

/* Indexes follow ids, but readers expect name order. */
uint32_t view_take_first(const struct view *view, member_set *set)
{
    uint32_t first = (uint32_t)__builtin_ctzll(*set);
    members_each (i, *set) {
        if (strverscmp(view->members[i].name, view->members[first].name) < 0)
            first = i;
    }
    *set &= ~MEMBER_BIT(first);
    return first;
}

struct names view_names(const struct view *view, member_set set, const char *last)
{
    struct names names;
    struct text text = text_of(names.text, sizeof names.text);
    while (set != 0) {
        uint32_t first = view_take_first(view, &set);
        if (text.size > 0)
            text_add(&text, set == 0 ? last : ", ");
        text_add(&text, view->members[first].name);
    }
    return names;
}

__attribute__((format(printf, 4, 0))) static void describe(struct warning *warning,
                                                           const char *kind, member_set members,
                                                           const char *format, va_list arguments)
{
    *warning = (struct warning){.kind = kind, .members = members};
    (void)vsnprintf(warning->text, sizeof warning->text, format, arguments);
}

void health_warn(struct cluster_health *health, const char *kind, member_set members,
                 const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    health->last =
        health->warnings_count < WARNINGS_MAX ? &health->warnings[health->warnings_count++] : NULL;
    if (health->last != NULL)
        describe(health->last, kind, members, format, arguments);
    va_end(arguments);
}

void health_notice(struct cluster_health *health, const char *kind, member_set members,
                   const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    health->last =
        health->notices_count < NOTICES_MAX ? &health->notices[health->notices_count++] : NULL;
    if (health->last != NULL)
        describe(health->last, kind, members, format, arguments);
    va_end(arguments);
}

void health_advise(struct cluster_health *health, const char *format, ...)
{
    va_list arguments;
    if (health->last == NULL)
        return;
    struct text advice = {.data = health->last->advice,
                          .size = strlen(health->last->advice),
                          .capacity = sizeof health->last->advice};
    if (advice.size > 0)
        text_add(&advice, " ");
    va_start(arguments, format);
    text_vprint(&advice, format, arguments);
    va_end(arguments);
}
