/* Finds objects that were damaged or removed after they were verified. It rereads what the newest
 * state needs, slowly and again and again. Damage ends the coverage of the newest base, and that
 * makes a new one due (upload.c). A note in the archive tells readers of it. */
#include "archive/run/archiver.h"

#define PASS_IDLES 10        /* a pass begins at most once in so many idle_ms */
#define OBJECTS_PER_FLUSH 20 /* at most, so that a pass is much faster than the log has grown */
#define ATTEMPTS 3           /* for an object that cannot be read while chunks can be written */

static void plan_pass(struct archiver *a)
{
    a->rereader.pass_ms = archiver_now() + PASS_IDLES * a->idle_ms;
}

void rereader_reset(struct archiver *a)
{
    a->rereader = (struct rereader){0};
    plan_pass(a); /* the verifier reads everything first */
}

void rereader_note_load(struct archiver *a)
{
    if (a->history != NULL)
        archive_note_damage(a->archive, a->history, &a->rereader.damage);
}

/* Every base needs the marker and the header, so the pass keeps trying those. If the header is
 * damaged, the next load ends the history. */
static bool is_opening(const struct archive_pass *pass)
{
    return pass->stage == PASS_MARKER || pass->stage == PASS_HEADER;
}

/* NULL: it has expired. */
static const struct archive_base *base_with_id(const struct archive_history *history, uint64_t id)
{
    for (uint32_t i = 0; i < history->catalog.bases_count; i++) {
        if (history->catalog.bases[i].id == id)
            return &history->catalog.bases[i];
    }
    return NULL;
}

void rereader_search(struct archiver *a, uint64_t base_id)
{
    const struct archive_base *base = a->history != NULL ? base_with_id(a->history, base_id) : NULL;
    if (base == NULL || !archive_base_is_whole(a->history, base) || a->rereader.searches)
        return;
    a->rereader.pass = archive_pass_begin(a->history, base);
    a->rereader.failures = 0;
    a->rereader.searches = true;
}

/* The newest base that needs the object at which the pass stands. */
static const struct archive_base *last_user(const struct archive_history *history,
                                            const struct archive_pass *pass)
{
    const struct archive_base *base = base_with_id(history, pass->base.id);
    while (pass->stage == PASS_CHUNKS && base != newest_base(history) &&
           base[1].chunk <= pass->reader.next)
        base++;
    return base;
}

static void write_note(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct rereader *rereader = &a->rereader;
    rereader->note_due = base_with_id(a->history, rereader->damage.base.id) != NULL &&
                         !archive_write_note(a->archive, a->history, &rereader->damage, &error);
    rereader->note_ms = archiver_now() + a->idle_ms;
}

static void note_damage(struct archiver *a, const char *why)
{
    struct rereader *rereader = &a->rereader;
    if (rereader->unopenable)
        return;
    a->backoffs[ACTIVITY_CHAIN].failures++;
    if (is_opening(&rereader->pass)) {
        archiver_log(a, LOG_ERROR,
                     "an object that every base needs is unreadable, so no time is covered",
                     "error", why);
        rereader->unopenable = true;
    } else {
        rereader->pass.base = *last_user(a->history, &rereader->pass);
        if (rereader->pass.base.id == newest_base(a->history)->id)
            archiver_log(a, LOG_ERROR,
                         "an object that the newest state needs is unreadable; storing a new base",
                         "error", why);
        else
            archiver_log(a, LOG_ERROR,
                         "an object that earlier times need is unreadable; `synod archive list` "
                         "shows what is left",
                         "error", why);
        if (rereader->pass.stage == PASS_CHUNKS && a->upload.state != UPLOAD_NONE &&
            a->upload.base.chunk <= rereader->pass.reader.next)
            upload_end(a); /* that base would need the same chunk */
        rereader->damage = rereader->pass;
        rereader->pass.stage = PASS_DONE;
        archive_note_damage(a->archive, a->history, &rereader->damage);
        write_note(a);
        plan_pass(a);
    }
    archiver_show(a);
}

static void read_object(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct rereader *rereader = &a->rereader;
    uint64_t size;
    bool good = archive_pass_step(a->archive, a->history, &rereader->pass, &size, &error);
    rereader->read_ms = archiver_now() + max_u64(a->config.flush_ms / OBJECTS_PER_FLUSH,
                                                 size * 1000 / a->config.reread_rate);
    if (good) {
        rereader->failures = 0;
        rereader->unopenable &= is_opening(&rereader->pass);
        if (rereader->pass.repaired)
            archiver_log(a, LOG_WARN,
                         "the object synod-archive was missing or damaged; wrote it again", NULL,
                         NULL);
        return;
    }
    rereader->failed_chunks = a->history->chunks;
    if (!archive_may_retry(a->archive) || ++rereader->failures >= ATTEMPTS)
        note_damage(a, why);
}

void rereader_step(struct archiver *a)
{
    struct rereader *rereader = &a->rereader;
    const struct archive_base *newest = a->attached && a->leads ? newest_base(a->history) : NULL;
    if (newest == NULL || a->backoffs[ACTIVITY_BUCKET].delay_ms != 0)
        return;
    if (rereader->note_due && archiver_now() >= rereader->note_ms)
        write_note(a);
    if (!archive_base_is_whole(a->history, newest) || archiver_now() < rereader->read_ms)
        return;
    rereader->searches &= rereader->pass.stage != PASS_DONE &&
                          base_with_id(a->history, rereader->pass.base.id) != NULL;
    if (!rereader->searches &&
        (rereader->pass.stage == PASS_DONE || rereader->pass.base.id != newest->id)) {
        if (archiver_now() < rereader->pass_ms)
            return;
        rereader->pass = archive_pass_begin(a->history, newest);
        rereader->failures = 0;
        plan_pass(a);
    }
    /* Only a chunk that was written since shows that a failure was no outage. */
    if (rereader->failures == 0 || a->history->chunks != rereader->failed_chunks)
        read_object(a);
}
