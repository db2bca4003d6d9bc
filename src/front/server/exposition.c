/* Writes metrics in Prometheus' text exposition format: a HELP and a TYPE line for each metric, and
 * one line with name, labels and value for each sample. */
#include "front/server/exposition.h"

#include "base/json.h"

#include <stdarg.h>
#include <stdio.h>

void buffer_print(struct buffer *out, const char *format, ...)
{
    char buffer[512];
    va_list values;
    va_start(values, format);
    int size = vsnprintf(buffer, sizeof buffer, format, values);
    va_end(values);
    if (size > 0 && (size_t)size < sizeof buffer)
        buffer_append(out, bytes_of(buffer, (size_t)size));
}

void json_quoted(struct buffer *out, struct bytes text)
{
    struct json json = json_into(out);
    json_str(&json, NULL, text);
}

void metric_label(struct text *labels, const char *name, struct bytes value)
{
    text_print(labels, "%s%s=\"", labels->size > 0 ? "," : "", name);
    text_percent_encode(labels, value, "^\"\\%");
    text_add(labels, "\"");
}

void metric_header(struct buffer *out, enum metric_type type, const char *name, const char *help)
{
    static const char *const types[] = {"counter", "gauge", "histogram"};
    buffer_print(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, types[type]);
}

void metric_sample(struct buffer *out, const char *name, const char *labels, double value)
{
    if (labels == NULL)
        buffer_print(out, "%s %.15g\n", name, value);
    else
        buffer_print(out, "%s{%s} %.15g\n", name, labels, value);
}

void metric_real(struct buffer *out, enum metric_type type, const char *name, const char *help,
                 double value)
{
    metric_header(out, type, name, help);
    metric_sample(out, name, NULL, value);
}

void metric_counter(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    metric_real(out, METRIC_COUNTER, name, help, (double)value);
}

void metric_gauge(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    metric_real(out, METRIC_GAUGE, name, help, (double)value);
}

void metric_labelled(struct buffer *out, const char *name, double value, const char *format, ...)
{
    char labels[384];
    va_list values;
    va_start(values, format);
    int size = vsnprintf(labels, sizeof labels, format, values);
    va_end(values);
    if (size > 0 && (size_t)size < sizeof labels)
        metric_sample(out, name, labels, value);
}

void metric_info(struct buffer *out, const char *name, const char *help, const char *label,
                 const char *text)
{
    metric_header(out, METRIC_GAUGE, name, help);
    metric_labelled(out, name, 1, "%s=\"%s\"", label, text);
}

void metric_buckets(struct buffer *out, const char *name, const char *labels,
                    const struct histogram *histogram, double first, double unit)
{
    const char *others = labels == NULL ? "" : labels;
    const char *comma = labels == NULL ? "" : ",";
    unsigned long long below = 0;
    double bound = first;
    char part[128];
    for (unsigned i = 0; i + 1 < HISTOGRAM_BUCKETS; i++) {
        below += histogram->buckets[i];
        buffer_print(out, "%s_bucket{%s%sle=\"%.9g\"} %llu\n", name, others, comma, bound, below);
        bound *= 2;
    }
    buffer_print(out, "%s_bucket{%s%sle=\"+Inf\"} %llu\n", name, others, comma,
                 (unsigned long long)histogram->count);
    (void)snprintf(part, sizeof part, "%s_sum", name);
    metric_sample(out, part, labels, (double)histogram->sum / unit);
    (void)snprintf(part, sizeof part, "%s_count", name);
    metric_sample(out, part, labels, (double)histogram->count);
}

void metric_histogram(struct buffer *out, const char *name, const char *help,
                      const struct histogram *histogram, double first, double unit)
{
    metric_header(out, METRIC_HISTOGRAM, name, help);
    metric_buckets(out, name, NULL, histogram, first, unit);
}

void metric_seconds(struct buffer *out, const char *name, const char *help,
                    const struct histogram *histogram, uint64_t first_ns)
{
    metric_histogram(out, name, help, histogram, (double)first_ns / 1e9, 1e9);
}
