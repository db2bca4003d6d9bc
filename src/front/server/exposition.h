/* Text output into buffers: formatted lines, JSON strings, and Prometheus' exposition format. */
#ifndef SYNOD_FRONT_SERVER_EXPOSITION_H
#define SYNOD_FRONT_SERVER_EXPOSITION_H

#include "replica/request.h"

enum metric_type {
    METRIC_COUNTER,
    METRIC_GAUGE,
    METRIC_HISTOGRAM,
};

/* Appends formatted text. Appends nothing if that has 512 bytes or more. */
void buffer_print(struct buffer *out, const char *format, ...) PRINTF_LIKE(2);
/* Appends a JSON string, with its quotes. Bytes that are not UTF-8 become U+FFFD. */
void json_quoted(struct buffer *out, struct bytes text);
/* Adds name="value" for a value that a client chose. Bytes other than plain ASCII become %XX. */
void metric_label(struct text *labels, const char *name, struct bytes value);
/* The HELP and TYPE lines of a metric. */
void metric_header(struct buffer *out, enum metric_type type, const char *name, const char *help);
/* One sample; `labels` is the text between the braces, or NULL. */
void metric_sample(struct buffer *out, const char *name, const char *labels, double value);
/* The same, with formatted labels. */
void metric_labelled(struct buffer *out, const char *name, double value, const char *format, ...)
    PRINTF_LIKE(4);
/* A whole info metric: its value is 1, and one label carries the text. */
void metric_info(struct buffer *out, const char *name, const char *help, const char *label,
                 const char *text);
/* A whole metric without labels. */
void metric_counter(struct buffer *out, const char *name, const char *help, uint64_t value);
void metric_gauge(struct buffer *out, const char *name, const char *help, uint64_t value);
/* The same for a real number. */
void metric_real(struct buffer *out, enum metric_type type, const char *name, const char *help,
                 double value);
/* A whole histogram; `first` is the bound of the first bucket in the metric's unit. The sum is
 * divided by `unit`. */
void metric_histogram(struct buffer *out, const char *name, const char *help,
                      const struct histogram *histogram, double first, double unit);
/* The same for nanoseconds, shown as seconds. */
void metric_seconds(struct buffer *out, const char *name, const char *help,
                    const struct histogram *histogram, uint64_t first_ns);
/* The samples of one histogram among several of that name; `labels` may be NULL. */
void metric_buckets(struct buffer *out, const char *name, const char *labels,
                    const struct histogram *histogram, double first, double unit);

#endif
