/* Scans the segments of a log, finds its end, and distinguishes a torn tail from damage. format.h
 * states the rule.
 *
 * Invariant: a batch is delivered completely or not at all, and only if it continues the checksum
 * chain of the records before it. */
#include "journal/format.h"

#include "journal/files.h"

void scan_init(struct scan *scan, void *owner,
               void (*on_record)(void *owner, const struct scan_record *record), struct text *error)
{
    *scan = (struct scan){.owner = owner, .on_record = on_record, .error = error, .lsn_next = 1};
}

static void explain_position(struct text *text, uint64_t segment, uint64_t offset)
{
    char name[DISK_NAME_MAX];
    name_format(name, LOG_DIRECTORY, segment, LOG_SUFFIX);
    text_print(text, "%s, byte %" PRIu64, name, offset);
}

static enum status refuse(struct scan *scan, enum status status, uint64_t segment, const char *why)
{
    scan->bad_segment = segment;
    scan->bad_offset = 0;
    explain_position(scan->error, segment, 0);
    text_print(scan->error, ": %s%s", why, status == STATUS_CORRUPT ? SCAN_REMEDY : "");
    return status;
}

static bool is_zero(const uint8_t *at, uint64_t size)
{
    /* All bytes are zero if the first one is, and each equals the next. */
    return size == 0 || (at[0] == 0 && memcmp(at, at + 1, size - 1) == 0);
}

/* One record of a segment's image. */
struct found {
    struct record_header header;
    uint64_t end;
    bool header_valid; /* the header is valid, though the body may not be */
};

static bool record_valid(struct bytes image, uint32_t seed, uint64_t offset, struct found *found)
{
    found->header_valid = false;
    if (offset > image.size || image.size - offset < RECORD_HEADER_SIZE)
        return false;
    const uint8_t *at = image.data + offset;
    if (!record_header_decode(at, seed, &found->header))
        return false;
    found->end = record_end(&found->header, offset);
    if (found->end > image.size)
        return false;
    found->header_valid = true;
    uint32_t length = found->header.length;
    struct bytes body = bytes_of(at + RECORD_HEADER_SIZE, length - RECORD_HEADER_SIZE);
    return crc32c(0, body) == found->header.body_check &&
           is_zero(at + length, found->end - offset - length);
}

/* Whether the record has the expected lsn, previous check and index in its batch. The first record
 * of a trimmed log has no predecessor, and is accepted only at the start of the first segment. */
static bool record_continues(const struct scan *scan, const struct record_header *header,
                             uint64_t lsn, uint32_t chain, uint32_t batch)
{
    /* The first record that is needed may be in the middle of its batch. */
    if (header->batch != batch + (scan->records == 0 ? scan->skipped_in_batch : 0))
        return false;
    bool front = scan->number == scan->first;
    if (!scan->started && batch == 0 && scan->first > 1 && front)
        return true;
    return header->lsn == lsn && header->previous == chain;
}

/* Verifies one batch. On failure, `*ret_bad` is the offset of its first invalid record. */
static bool batch_valid(const struct scan *scan, struct bytes image, uint32_t seed, uint64_t offset,
                        uint64_t *ret_end, uint64_t *ret_bad)
{
    uint64_t lsn = scan->lsn_next;
    uint32_t chain = scan->chain;
    struct found found;
    for (uint32_t batch = 0;; batch++) {
        *ret_bad = offset;
        if (!record_valid(image, seed, offset, &found) ||
            !record_continues(scan, &found.header, lsn, chain, batch))
            return false;
        lsn = found.header.lsn + 1;
        chain = found.header.check;
        offset = found.end;
        if (found.header.flags & RECORD_LAST)
            break;
    }
    *ret_end = offset;
    return true;
}

static void batch_deliver(struct scan *scan, struct bytes image, uint32_t seed, uint64_t offset,
                          uint64_t end)
{
    while (offset < end) {
        struct scan_record record = {.segment = scan->number, .offset = offset};
        const uint8_t *at = image.data + offset;
        if (!record_header_decode(at, seed, &record.header))
            return; /* unreachable: the batch was verified */
        uint32_t head_size = record.header.head_size;
        uint32_t body_size = record.header.length - RECORD_HEADER_SIZE;
        record.data = bytes_of(at + RECORD_HEADER_SIZE, head_size);
        record.entry = bytes_of(at + RECORD_HEADER_SIZE + head_size, body_size - head_size);
        scan->started = true;
        scan->lsn_next = record.header.lsn + 1;
        scan->chain = record.header.check;
        scan->records++;
        scan->on_record(scan->owner, &record);
        offset = record_end(&record.header, offset);
    }
    scan->batches++;
}

static bool sector_is_zero(struct bytes image, uint64_t at)
{
    return is_zero(image.data + at, min_u64(image.size - at, SECTOR_SIZE));
}

/* The end of the last sector that is not all zeros; at least `from`. */
static uint64_t nonzero_end(struct bytes image, uint64_t from)
{
    uint64_t end = record_align(image.size, SECTOR_SIZE);
    while (end > from && sector_is_zero(image, end - SECTOR_SIZE))
        end -= SECTOR_SIZE;
    return max_u64(end, from);
}

/* Whether this record belongs to the torn batch that begins at `from`, and so is no evidence of
 * damage. The batch's first record can only be at `from`. Anywhere else it shows a misdirected
 * write: the disk reported the batch as durable, and what looks torn is the old content. */
static bool of_torn_batch(const struct scan *scan, const struct record_header *header, uint64_t at,
                          uint64_t from)
{
    if (header->lsn - header->batch != scan->lsn_next)
        return false;
    return header->batch != 0 || at == from;
}

/* Where the search for later records begins. A value can contain records, so the search omits each
 * record whose header continues the checksum chain. A header that does not could itself be part of
 * a value, and its length could hide real records. */
static uint64_t skip_chained(const struct scan *scan, struct bytes image, uint32_t seed,
                             uint64_t from)
{
    struct found found = {0};
    uint32_t chain = scan->chain;
    uint64_t end = from;
    for (uint32_t batch = 0; (found.header.flags & RECORD_LAST) == 0; batch++) {
        (void)record_valid(image, seed, end, &found);
        if (!found.header_valid ||
            !record_continues(scan, &found.header, scan->lsn_next + batch, chain, batch))
            break;
        chain = found.header.check;
        end = found.end;
    }
    /* A batch contains neither its own first header nor that of its successor, because both depend
     * on its checksums. Either one shows a misdirected write. */
    for (uint64_t at = from + SECTOR_SIZE; at + RECORD_HEADER_SIZE <= end; at += SECTOR_SIZE) {
        if (memcmp(image.data + at, image.data + from, RECORD_HEADER_SIZE) == 0 ||
            (record_header_decode(image.data + at, seed, &found.header) &&
             found.header.previous == chain))
            return at;
    }
    return end;
}

/* Looks for a record that proves that the unreadable record lsn_next was once durable. Records of
 * the torn batch itself prove nothing. They are expected after the end in the same segment, or at
 * the start of the next one. */
static void find_later(struct scan *scan, struct bytes image, uint32_t seed, uint64_t from)
{
    struct record_header header;
    for (uint64_t at = skip_chained(scan, image, seed, from);
         at <= image.size && image.size - at >= RECORD_HEADER_SIZE && scan->later_segment == 0;
         at += RECORD_ALIGNMENT) {
        if (!record_header_decode(image.data + at, seed, &header) ||
            of_torn_batch(scan, &header, at, from))
            continue;
        scan->later_segment = scan->number;
        scan->later_offset = at;
        scan->later_lsn = header.lsn;
    }
}

/* Classifies the end of the log by its first invalid record. A torn record has a sector that was
 * not written, and is therefore still zero. */
static enum scan_end classify_end(struct bytes image, uint32_t seed, uint64_t offset, uint64_t bad)
{
    uint64_t used = nonzero_end(image, offset);
    if (used <= offset)
        return SCAN_END_CLEAN;
    struct found found;
    (void)record_valid(image, seed, bad, &found);
    uint64_t end = min_u64(found.header_valid ? found.end : bad + RECORD_HEADER_SIZE, image.size);
    for (uint64_t at = bad / SECTOR_SIZE * SECTOR_SIZE; at < end; at += SECTOR_SIZE) {
        if (sector_is_zero(image, at))
            return SCAN_END_TORN;
    }
    return SCAN_END_DAMAGED;
}

/* Records that the log ends at `offset` of this segment, as far as is known. If it already ended in
 * an earlier segment, this one should be unused. */
static void note_end(struct scan *scan, struct bytes image, uint32_t seed, uint64_t offset,
                     uint64_t bad)
{
    enum scan_end end = classify_end(image, seed, offset, bad);
    /* Blame this offset for the expected batch only if no other batch begins here. */
    struct record_header header;
    bool other = image.size - offset >= RECORD_HEADER_SIZE &&
                 record_header_decode(image.data + offset, seed, &header) &&
                 header.lsn - header.batch != scan->lsn_next;
    if (!scan->ended || (end > scan->end && !other && scan->later_segment == 0)) {
        scan->end = end;
        scan->bad_segment = scan->number;
        scan->bad_offset = bad;
    }
    if (end != SCAN_END_CLEAN)
        find_later(scan, image, seed, offset);
    if (!scan->ended) {
        scan->tail_segment = scan->number;
        scan->tail_offset = offset;
        scan->tail_nonzero = nonzero_end(image, offset);
    }
    scan->ended = true;
}

static enum status check_identity(struct scan *scan, uint64_t number, uint64_t image_size,
                                  const struct segment_header *header)
{
    if (scan->any_identity && scan->first == 0) {
        scan->cluster = header->cluster;
        scan->member = header->member;
    }
    if (header->cluster != scan->cluster)
        return refuse(scan, STATUS_MISMATCH, number,
                      "this log belongs to another cluster: check --data-dir");
    if (header->member != scan->member)
        return refuse(
            scan, STATUS_MISMATCH, number,
            "this log belongs to another member, or to this member before it was reinitialized: "
            "keep this directory, and start the member with its own unmodified data directory");
    if (header->number != number || number == 0 || number > UINT32_MAX)
        return refuse(scan, STATUS_CORRUPT, number,
                      "the file was renamed: its name does not match its header.");
    if (header->size != image_size)
        return refuse(scan, STATUS_CORRUPT, number, "the file size does not match its header.");
    if (scan->number != 0 && number != scan->number + 1) {
        return refuse(scan, STATUS_CORRUPT, scan->number + 1,
                      "this segment is missing, and later ones exist.");
    }
    return STATUS_OK;
}

/* Whether the scan has yet to find the record at which it begins. */
static bool skipping(const struct scan *scan)
{
    return scan->skip.from.lsn != 0 && !scan->started;
}

/* Begins the scan at the first needed record, if this segment has it. A misdirected write can leave
 * a copy of that record elsewhere. A copy before the checkpoint is not continued by the later
 * records, so the log is refused. One behind it may be followed only by zeros, so the search ends
 * at the checkpoint. */
static bool skip_to_needed(struct scan *scan, struct bytes image, uint32_t seed,
                           uint64_t *ret_offset)
{
    struct record_header header;
    uint64_t end = scan->number < scan->skip.checkpoint_segment ? image.size : 0;
    if (scan->number == scan->skip.checkpoint_segment)
        end = min_u64(scan->skip.checkpoint_offset, image.size);
    for (uint64_t at = SEGMENT_RECORDS_AT; at + RECORD_HEADER_SIZE <= end; at += RECORD_ALIGNMENT) {
        if (!record_header_decode(image.data + at, seed, &header) ||
            header.lsn != scan->skip.from.lsn)
            continue;
        scan->started = true;
        scan->lsn_next = header.lsn;
        scan->chain = header.previous;
        scan->skipped_in_batch = header.batch;
        *ret_offset = at;
        return true;
    }
    return false;
}

enum status scan_segment(struct scan *scan, uint64_t number, struct bytes image,
                         struct segment_header *ret_header)
{
    enum status status = segment_header_decode(image, ret_header);
    bool damaged =
        status == STATUS_CORRUPT ||
        (status == STATUS_OK && (ret_header->number != number || ret_header->size != image.size));
    if (damaged && skipping(scan) && number != 0 &&
        (scan->number == 0 || number == scan->number + 1)) {
        scan->number = number;
        return STATUS_OK;
    }
    if (scan->blank)
        return refuse(scan, STATUS_CORRUPT, scan->number, "the segment header is damaged.");
    scan->blank = status == STATUS_CORRUPT && scan->ended && number == scan->number + 1 &&
                  image.size > SEGMENT_RECORDS_AT &&
                  nonzero_end(image, SEGMENT_RECORDS_AT) == SEGMENT_RECORDS_AT;
    if (scan->blank) { /* it was prepared, and never used */
        *ret_header = (struct segment_header){0};
        scan->number = number;
        return STATUS_OK;
    }
    if (status == STATUS_UNSUPPORTED)
        return refuse(
            scan, status, number,
            "written by a newer version of synod in a format that this version cannot read");
    if (status != STATUS_OK)
        return refuse(scan, status, number, "the segment header is damaged.");
    status = check_identity(scan, number, image.size, ret_header);
    if (status != STATUS_OK)
        return status;
    scan->first = scan->first == 0 ? number : scan->first;
    scan->number = number;

    uint32_t seed = ret_header->seed;
    uint64_t offset = SEGMENT_RECORDS_AT;
    if (skipping(scan) && !skip_to_needed(scan, image, seed, &offset))
        return STATUS_OK;
    uint64_t last = offset;
    uint64_t end;
    uint64_t bad;
    while (batch_valid(scan, image, seed, offset, &end, &bad)) {
        /* This batch continues the chain, so no record was lost at the end of the previous
         * segment. */
        scan->ended = false;
        scan->later_segment = 0;
        batch_deliver(scan, image, seed, offset, end);
        scan->bytes += end - offset;
        last = offset;
        offset = end;
    }
    if (!scan->ended)
        scan->tail_batch = last / SECTOR_SIZE * SECTOR_SIZE;
    note_end(scan, image, seed, offset, bad);
    return STATUS_OK;
}

enum status scan_finish(struct scan *scan)
{
    if (scan->number == 0)
        return STATUS_OK;
    if (scan->skip.from.lsn != 0 && scan->records == 0) {
        explain_position(scan->error, scan->skip.segment, scan->skip.offset);
        text_print(scan->error,
                   ": the log is damaged here, and record %" PRIu64
                   ", the first that the snapshot does not replace, cannot be read." SCAN_REMEDY,
                   scan->skip.from.lsn);
        return STATUS_CORRUPT;
    }
    /* A segment is removed from the front only when a later one holds a durable record. */
    bool all_lost = !scan->started && scan->first > 1;
    if (scan->later_segment == 0 && scan->end != SCAN_END_DAMAGED && !all_lost)
        return STATUS_OK;
    explain_position(scan->error, scan->bad_segment, scan->bad_offset);
    text_add(scan->error, all_lost ? ": the first remaining record" : ": record ");
    if (!all_lost)
        text_u64(scan->error, scan->lsn_next);
    text_add(scan->error, scan->end == SCAN_END_CLEAN
                              ? " is missing, here or at the start of the next segment"
                              : " or one written together with it is damaged");
    if (scan->later_segment != 0) {
        text_print(scan->error, ", but the later record %" PRIu64 " is intact (", scan->later_lsn);
        explain_position(scan->error, scan->later_segment, scan->later_offset);
        text_add(scan->error, ")");
    } else {
        text_add(scan->error, ", and a power failure cannot explain it");
    }
    text_add(scan->error, "." SCAN_REMEDY);
    return STATUS_CORRUPT;
}

enum status scan_check_length(struct scan *scan, uint64_t high_water)
{
    if (scan->lsn_next > high_water)
        return STATUS_OK;
    explain_position(scan->error, scan->tail_segment, scan->tail_offset);
    text_print(scan->error,
               ": the log ends here, after record %" PRIu64 ", but it had at least %" PRIu64
               " records: the disk has lost its end, or its newest files are missing." SCAN_REMEDY,
               scan->lsn_next - 1, high_water);
    return STATUS_CORRUPT;
}

void scan_find_skip(const struct scan *failed, struct bytes image, uint64_t snapshot_slot,
                    struct scan_skip *skip)
{
    struct segment_header segment;
    struct found found;
    if (segment_header_decode(image, &segment) != STATUS_OK)
        return;
    for (uint64_t at = SEGMENT_RECORDS_AT; at + CHECKPOINT_LENGTH <= image.size;
         at += RECORD_ALIGNMENT) {
        const uint8_t *head = image.data + at + RECORD_HEADER_SIZE;
        if (load_u64(head + CHECKPOINT_NONCE_AT) != segment.nonce ||
            !record_valid(image, segment.seed, at, &found))
            continue;
        struct checkpoint checkpoint = checkpoint_decode(&found.header, head);
        if (checkpoint.slot <= snapshot_slot && checkpoint.lsn >= failed->lsn_next &&
            checkpoint.lsn > skip->from.lsn)
            *skip = (struct scan_skip){checkpoint, failed->bad_segment, failed->bad_offset,
                                       segment.number, at};
    }
}

void scan_explain_skip(const struct scan_skip *skip, struct text *text)
{
    explain_position(text, skip->segment, skip->offset);
    text_print(text,
               ": the log is damaged, but a snapshot replaces all records before number %" PRIu64
               ", so nothing is lost; check the disk",
               skip->from.lsn);
}
