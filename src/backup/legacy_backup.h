/* Backups of the first release, which had a format of its own (README.md). Only
 * database.c calls this. */
#ifndef SYNOD_BACKUP_LEGACY_BACKUP_H
#define SYNOD_BACKUP_LEGACY_BACKUP_H

#include "backup/database.h"

/* True if the file begins or ends like such a backup, even if it is damaged or truncated. */
bool legacy_backup_recognise(struct bytes file);
/* Sets `database->legacy`. `database->summed` must be set already; the caller verifies the
 * checksum. */
enum status legacy_backup_open(struct bytes file, struct database *database,
                               struct text *error) MUST_CHECK;
enum status legacy_backup_status(const struct database *database, struct text *error,
                                 struct database_status *ret_status) MUST_CHECK;
/* Loads leases and history. The caller ends the loader. False: the content is invalid. */
bool legacy_backup_load(const struct database *database, const struct database_change *change,
                        struct store_loader *loader);

#endif
