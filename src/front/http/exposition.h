/* Exposition: Prometheus' text form, one call a metric. */
#ifndef SYNOD_FRONT_HTTP_EXPOSITION_H
#define SYNOD_FRONT_HTTP_EXPOSITION_H

#include "replica/request.h"

enum metric_type {
    METRIC_COUNTER,
    METRIC_GAUGE,
    METRIC_HISTOGRAM,
};

/* Appends a line, or a part of one; nothing if it has 512 bytes or more. */
void buffer_print(struct buffer *out, const char *format, ...) PRINTF_LIKE(2);
/* Adds name="value" for a value that a client chose: other bytes than plain ASCII as %XX. */
void metric_label(struct text *labels, const char *name, struct bytes value);
/* The two lines that come before a metric's samples. */
void metric_head(struct buffer *out, enum metric_type type, const char *name, const char *help);
/* One sample; `labels` is what stands between the braces, or NULL. */
void metric_sample(struct buffer *out, const char *name, const char *labels, double value);
/* The same with labels that are made by a format. */
void metric_labelled(struct buffer *out, const char *name, double value, const char *format, ...)
    PRINTF_LIKE(4);
/* Head and sample of a metric that is always 1, and says what it has to say in one label. */
void metric_info(struct buffer *out, const char *name, const char *help, const char *label,
                 const char *text);
/* Head and sample of a metric without labels. */
void metric_counter(struct buffer *out, const char *name, const char *help, uint64_t value);
void metric_gauge(struct buffer *out, const char *name, const char *help, uint64_t value);
/* The same for what is no whole number. */
void metric_real(struct buffer *out, enum metric_type type, const char *name, const char *help,
                 double value);
/* A whole histogram; `first` is the bound of the first bucket in the metric's unit, `unit` how much
 * of the sum makes one. */
void metric_histogram(struct buffer *out, const char *name, const char *help,
                      const struct histogram *histogram, double first, double unit);
/* The same of nanoseconds, shown as seconds. */
void metric_seconds(struct buffer *out, const char *name, const char *help,
                    const struct histogram *histogram, uint64_t first_ns);
/* The samples of one histogram among several of that name; `labels` may be NULL. */
void metric_buckets(struct buffer *out, const char *name, const char *labels,
                    const struct histogram *histogram, double first, double unit);

#endif
