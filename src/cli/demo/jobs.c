/* Demo jobs: a queue is filled through the leader before it is killed, and counted afterwards. */
#include "cli/demo/demo.h"
#include "cli/stream/stream.h"

#define QUEUE "demo/jobs"
#define JOBS 10
#define CALL_LIMIT_MS 10000

bool step_push_jobs(struct demo *demo, struct demo_member *leader)
{
    Synod__V1__DescribeRequest old = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    Synod__V1__PublishRequest push = SYNOD__V1__PUBLISH_REQUEST__INIT;
    Synod__V1__Entry job = SYNOD__V1__ENTRY__INIT;
    Synod__V1__Field body = SYNOD__V1__FIELD__INIT;
    old.stream = push.stream = pb_text(QUEUE);
    body.name = pb_text("data");
    body.value = pb_text("a job");
    job.fields = (Synod__V1__Field *[]){&body};
    push.entries = (Synod__V1__Entry *[]){&job};
    push.n_entries = job.n_fields = 1;
    /* What an earlier demo left in --data-dir, if anything. */
    (void)probe_call(demo, leader, &rpc_delete, &old.base, CALL_LIMIT_MS);
    for (int i = 0; i < JOBS; i++) {
        if (!probe_call(demo, leader, &rpc_publish, &push.base, CALL_LIMIT_MS))
            return show_failed(demo, "push through %s: %s", leader->name,
                               leader->rpc.status.message);
    }
    show_done(demo, "pushed %d jobs to %s", JOBS, QUEUE);
    return true;
}

bool step_count_jobs(struct demo *demo, struct demo_member *member)
{
    Synod__V1__DescribeRequest ask = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    ask.stream = pb_text(QUEUE);
    if (!probe_call(demo, member, &rpc_describe, &ask.base, CALL_LIMIT_MS))
        return show_failed(demo, "%s at %s: %s", QUEUE, member->name, member->rpc.status.message);
    const Synod__V1__DescribeResponse *found = (const void *)member->rpc.response;
    if (found->n_streams != 1 || found->streams[0]->length != JOBS)
        return show_failed(demo, "%s does not have the %d jobs", member->name, JOBS);
    show_done(demo, "%s has all %d jobs", member->name, JOBS);
    return true;
}
