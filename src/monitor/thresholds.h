/* When the status warns of the quota, certificates, limits and backups. The dashboard and the alert
 * rules get the results from /status.json and the metrics, and have no thresholds of their own. */
#ifndef SYNOD_MONITOR_THRESHOLDS_H
#define SYNOD_MONITOR_THRESHOLDS_H

#define QUOTA_BULK_PERCENT 75 /* the replica refuses znodes and stream entries from here on */
#define QUOTA_WARNING_PERCENT 70
#define QUOTA_FORECAST_S 86400

/* The notice begins this long before the expiry, or for this part of a shorter life. */
#define CERTIFICATE_NOTICE_S 2592000
#define CERTIFICATE_NOTICE_PART 10
/* The warning likewise. It begins later than tools renew, which is at 50% to 90% of the life. */
#define CERTIFICATE_WARNING_S 604800
#define CERTIFICATE_WARNING_PART 20
/* It leaves at least this much time, or this part of a life of a few minutes. */
#define CERTIFICATE_WARNING_MIN_S 300
#define CERTIFICATE_WARNING_MIN_PART 5

/* A new log segment needs 16 MiB, or 48 MiB on a copy-on-write file system. */
#define DISK_LOW_MIB 64

#define FAR_MS 10         /* from this round trip on, the status shows distances */
#define FASTER_PERCENT 25 /* the status names a setting that saves this much time */

#define LIMIT_RECENT_S 10 /* the warning lasts this long after the last affected request */

#define ARCHIVE_BEHIND_S 300
#define ARCHIVE_INTERVAL_MAX_S 120 /* the longest that an archiver may announce between reports */
#define ARCHIVE_DUE_MAX_S                                                                          \
    180 /* a later due time comes from a wrong clock, and counts as overdue                        \
         */
#define ARCHIVE_WARNING_S 86400 /* after this, an overdue one is a notice, unless expected */
/* For the first report, once the cluster serves. Members keep the log for 120 s. */
#define ARCHIVE_EXPECTED_S 80

#endif
