/* Turns the end of a simulated run into a story for `synod sim --learn`. The seed is deterministic,
 * and runs twice: once to count its events, and once to record the last ones. */
#include "learn/learn.h"
#include "sim/listener.h"
#include "sim/run.h"

#define STEP_EVENTS 12u
#define STEPS 12u
#define SLOTS_KEPT 1024u
#define SLOTS_SHOWN 2u /* on each side of the last one delivered */

_Static_assert(SIM_MEMBERS_MAX <= STORY_MEMBERS_MAX, "every member has a lane");

struct log_entry {
    uint64_t slot;
    uint16_t hash; /* of the entry; 0: a no-op */
};

struct recorder {
    struct sim_listener listener;
    const struct sim_options *options;
    struct story *story;
    uint64_t until_ns;
    uint64_t seen;
    uint64_t skipped; /* the number of events before the story begins */
    uint64_t step_ns; /* when the step began */
    struct log_entry logs[SIM_MEMBERS_MAX][SLOTS_KEPT];
    uint64_t delivered[SIM_MEMBERS_MAX];
};

/* Plain-language phrases for the trace's event names. */
static const struct {
    const char *what;
    enum story_kind kind;
    const char *words; /* "A" and "B" stand for its two numbers */
} phrases[] = {
    {"ask", STORY_CLIENT, "gets request B from client A"},
    {"answer", STORY_CLIENT, "answers request A"},
    {"unanswered", STORY_CLIENT, "leaves request B unanswered"},
    {"leads", STORY_NOTE, "leads in round B"},
    {"campaigns", STORY_NOTE, "runs for leader in round B"},
    {"follows", STORY_NOTE, "follows A (0: nobody)"},
    {"link up", STORY_NOTE, "is connected to A"},
    {"mended", STORY_NOTE, "can reach A again"},
    {"phase", STORY_NOTE, "and all others enter stage A of the run"},
    {"ready", STORY_NOTE, "is ready for clients"},
    {"boot", STORY_NOTE, "starts"},
    {"recovered", STORY_DISK, "has read its log up to record A"},
    {"installed", STORY_DISK, "installs a snapshot of slot A"},
    {"era", STORY_NOTE, "is in era A"},
    {"with", STORY_NOTE, "knows member A, with B vote"},
    {"link down", STORY_FAULT, "loses its connection to A"},
    {"cut", STORY_FAULT, "no longer reaches A"},
    {"clog", STORY_FAULT, "has a stalled link to A"},
    {"paused", STORY_FAULT, "is paused"},
    {"loses power", STORY_FAULT, "loses power"},
    {"is killed", STORY_FAULT, "is killed"},
    {"wiped", STORY_FAULT, "has lost its disk"},
};

static void phrase(struct story *story, const struct sim_notice *notice, struct story_event *event)
{
    char buffer[128];
    struct text text = text_of(buffer, sizeof buffer);
    for (size_t i = 0; i < sizeof phrases / sizeof phrases[0]; i++) {
        if (strcmp(phrases[i].what, notice->what) != 0)
            continue;
        for (const char *at = phrases[i].words; *at != '\0'; at++) {
            if (*at == 'A' || *at == 'B')
                text_u64(&text, *at == 'A' ? notice->a : notice->b);
            else
                text_bytes(&text, bytes_of(at, 1));
        }
        event->kind = phrases[i].kind;
        event->text = story_text(story, "%s", buffer);
        return;
    }
    if (notice->a != 0 || notice->b != 0)
        event->text =
            story_text(story, "%s %" PRIu64 " %" PRIu64, notice->what, notice->a, notice->b);
}

static const char *value_of(const struct recorder *r, uint32_t index, uint64_t slot)
{
    uint16_t hash = r->logs[index][slot % SLOTS_KEPT].hash;
    return hash == 0 ? "no-op" : story_text(r->story, "%04x", hash);
}

static struct story_event event_of(const struct recorder *r, const struct sim_notice *notice)
{
    uint16_t here = (uint16_t)(notice->index + 1);
    uint16_t peer = (uint16_t)(notice->a + 1);
    struct story_event event = {.kind = STORY_NOTE, .from = here, .text = notice->what};
    if (notice->kind == NOTICE_SEND)
        return (struct story_event){NULL, STORY_SENT, here, peer, notice->what};
    if (notice->kind == NOTICE_LOSS)
        return (struct story_event){NULL, STORY_LOST, here, peer, notice->what};
    if (notice->kind == NOTICE_ARRIVAL)
        return (struct story_event){NULL, STORY_ARRIVED, peer, here, notice->what};
    if (notice->kind == NOTICE_NOTE) {
        phrase(r->story, notice, &event);
        return event;
    }
    bool commits = notice->kind == NOTICE_DELIVERY;
    event.kind = commits ? STORY_COMMIT : STORY_DISK;
    event.text = story_text(r->story, "%s %s in slot %" PRIu64, commits ? "commits" : "stores",
                            value_of(r, notice->index, notice->a), notice->a);
    return event;
}

static void describe_members(const struct recorder *r, const struct sim *sim,
                             struct story_scene *scene)
{
    scene->members_count = r->options->members;
    for (uint32_t index = 0; index < scene->members_count; index++) {
        struct story_member *m = &scene->members[index];
        struct engine_status status;
        uint64_t last = r->delivered[index];
        *m = (struct story_member){.role = "down"};
        if (sim_member_status(sim, index, &status))
            story_role(r->story, m, &status);
        m->note = sim_paused(sim, index)     ? "paused"
                  : !sim_belongs(sim, index) ? "not a member"
                                             : NULL;
        for (uint64_t slot = last < SLOTS_SHOWN ? 1 : last - SLOTS_SHOWN + 1;
             slot <= last + SLOTS_SHOWN; slot++)
            if (r->logs[index][slot % SLOTS_KEPT].slot == slot)
                story_log(m,
                          (struct story_cell){slot, slot <= last ? STORY_COMMITTED : STORY_ACCEPTED,
                                              value_of(r, index, slot)});
    }
}

static void follow_log(struct recorder *r, const struct sim_notice *notice)
{
    if (notice->kind == NOTICE_ENTRY || notice->kind == NOTICE_DELIVERY) {
        uint64_t hash =
            notice->entry == NULL ? 0 : hash_bytes(0, blob_bytes(notice->entry)) % UINT16_MAX + 1;
        r->logs[notice->index][notice->a % SLOTS_KEPT] =
            (struct log_entry){notice->a, (uint16_t)hash};
    }
    if (notice->kind == NOTICE_DELIVERY || strcmp(notice->what, "installed") == 0)
        r->delivered[notice->index] = notice->a;
    if (strcmp(notice->what, "boot") == 0) { /* its log reappears as it delivers again */
        memset(r->logs[notice->index], 0, sizeof r->logs[0]);
        r->delivered[notice->index] = 0;
    }
}

static void see(struct sim_listener *listener, const struct sim *sim,
                const struct sim_notice *notice)
{
    struct recorder *r = container_of(listener, struct recorder, listener);
    struct story *story = r->story;
    if (sim_violated(sim) || sim_now(sim) > r->until_ns)
        return;
    follow_log(r, notice);
    if (r->seen++ < r->skipped)
        return;
    if ((r->seen - 1 - r->skipped) % STEP_EVENTS == 0) {
        story_scene(story, &story->steps[story->count++]);
        r->step_ns = sim_now(sim);
    }
    struct story_step *step = &story->steps[story->count - 1];
    step->text = story_text(story, "From %.3f to %.3f ms.", (double)r->step_ns / 1e6,
                            (double)sim_now(sim) / 1e6);
    story_add(story, step->scenes[0], event_of(r, notice));
    describe_members(r, sim, step->scenes[0]);
}

struct story *learn_seed(const struct sim_options *options, uint64_t until_ns)
{
    static struct recorder r;
    struct story *story = story_new("seed");
    struct sim_options observed = *options;
    struct sim_result result;
    uint64_t skipped = UINT64_MAX;
    observed.listener = &r.listener;
    for (int run = 0; run < 2; run++) {
        r = (struct recorder){.listener = {see},
                              .options = options,
                              .story = story,
                              .until_ns = until_ns,
                              .skipped = skipped};
        sim_run(&observed, &result);
        skipped = r.seen > STEPS * STEP_EVENTS ? r.seen - STEPS * STEP_EVENTS : 0;
    }
    if (story->count == 0) {
        story_scene(story, &story->steps[story->count++]);
        story->steps[0].text = "Nothing has happened yet.";
    }
    struct story_event end = {.kind = STORY_VERDICT,
                              .text = "VERDICT: no oracle objects to this run"};
    if (result.failed)
        end = (struct story_event){
            .kind = STORY_VIOLATION,
            .text = story_text(story, "VIOLATION of %s %s", result.oracle, result.violation)};
    story_add(story, story->steps[story->count - 1].scenes[0], end);
    story->title = story_text(story, "Seed %" PRIu64 " (%s)", options->seed,
                              engine_by_id(options->engine)->name);
    story->steps[0].text = story_text(story,
                                      "The last %" PRIu64 " of %" PRIu64
                                      " events, without heartbeats; --until shows earlier ones. An "
                                      "entry is named by its hash. The run ends in this %s\n%s",
                                      r.seen - skipped, r.seen, end.text, story->steps[0].text);
    story->fork = story->broken = story->count;
    return story;
}
