#include "cli/follow.h"

#define REPORT_MS 1000 /* a failover takes less */

struct following {
    struct session *session;
    enum follow_patience patience;
    bool (*on_reply)(void *owner, const struct synod_reply *reply);
    void *owner;
    bool reported;
    bool gave_up;
};

static void report_outage(struct following *f)
{
    struct synod_error outage;
    int64_t outage_ms = synod_outage_ms(f->session->synod, &outage);
    if (outage_ms > REPORT_MS && !f->reported) {
        print_safely(stderr, "synod %s: warning: receiving no updates, still trying: %s\n",
                     f->session->command, outage.message);
        f->reported = true;
    } else if (outage_ms == 0 && f->reported) {
        print_safely(stderr, "synod %s: receiving updates again\n", f->session->command);
        f->reported = false;
    }
}

static bool on_any_reply(void *owner, const struct synod_reply *reply)
{
    struct following *f = owner;
    struct synod *client = f->session->synod;
    struct synod_error error;
    if (f->patience == FOLLOW_WHILE_REACHABLE && reply->status == SYNOD_PENDING &&
        client_unreachable_ms(client, &error) > (int64_t)client->timeout_ms) {
        print_safely(stderr, "synod %s: %s\n", f->session->command, error.message);
        f->gave_up = true;
        return false;
    }
    report_outage(f);
    return f->on_reply(f->owner, reply);
}

enum exit_code follow_with_reports(struct session *session, struct synod_task *task,
                                   enum follow_patience patience,
                                   bool (*on_reply)(void *owner, const struct synod_reply *reply),
                                   void *owner)
{
    struct following f = {session, patience, on_reply, owner, false, false};
    enum exit_code code = session_follow(session, task, on_any_reply, &f);
    return f.gave_up ? EXIT_CODE_UNREACHABLE : code;
}
