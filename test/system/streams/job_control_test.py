#!/usr/bin/python3
"""Conditional publishes, next jobs, last attempts, errors, and listing and removing jobs, through synod.v1.Stream."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from streams import DEAD, GROUP, RELEASE, RETRY, code, publishing, queue, settling, taking

check = cluster.Checks()
JOB_WAITING, JOB_HELD, JOB_RETRYING, JOB_DELAYED, JOB_DEAD = range(5)
HOUR = 3600000
FALSE = [api.Compare(key=b"missing", version=1)]
TRUE = [api.Compare(key=b"missing", version=0)]


def info(one, name):
    return one.Describe(api.DescribeRequest(stream=name)).streams[0]


def take(one, name, **more):
    return one.Take(taking(name, **more), timeout=60).deliveries


def jobs(one, name, **more):
    page = one.Jobs(api.JobsRequest(stream=name, **more))
    found = list(page.jobs)
    while page.next:
        page = one.Jobs(api.JobsRequest(stream=name, after=page.next, **more))
        found += page.jobs
    return found


def conditional(one, other):
    request = publishing(b"log", b"a", if_last="0-0", repeat_ids=[b"a"], guards=TRUE)
    first = one.PublishIf(request).ids[0]
    check.equal("only one publisher follows an ID", code(other.PublishIf, publishing(b"log", b"b", if_last="0-0")), "ALREADY_EXISTS")
    second = other.PublishIf(publishing(b"log", b"b", if_last=first)).ids[0]
    check.equal("a failed guard has its own code", code(one.PublishIf, publishing(b"log", b"c", if_last=second, guards=FALSE)), "ABORTED")
    check.equal("a purge needs its guards", code(one.PurgeIf, api.PurgeRequest(stream=b"log", upto=second, guards=FALSE)), "ABORTED")
    check.equal("and then removes", one.PurgeIf(api.PurgeRequest(stream=b"log", upto=second, guards=TRUE)).count, 2)
    request.guards.extend(FALSE)
    check.equal("a retry reports the first success", other.PublishIf(request).ids[0], first)
    check.equal("the last ID survives a purge", [code(one.PublishIf, publishing(b"log", b"c", if_last=last)) for last in ("0-0", second)],
                ["ALREADY_EXISTS", "OK"])
    check.equal("a conflict creates no stream", (code(one.PublishIf, publishing(b"none", b"x", if_last=first)),
                                                 code(one.Describe, api.DescribeRequest(stream=b"none"))), ("ALREADY_EXISTS", "NOT_FOUND"))


def bad_requests(one):
    job = [api.Delivery(stream=b"log", entry=api.Entry(id="1-1"))]
    for what, call, request in (
            ("if_last in Publish", one.Publish, publishing(b"log", b"x", if_last="0-0")),
            ("PublishIf without it", one.PublishIf, publishing(b"log", b"x")),
            ("if_last with a delay", one.PublishIf, publishing(b"log", b"x", if_last="0-0", delay_ms=1)),
            ("next in Settle", one.Settle, settling(job, next=[publishing(b"log", b"x")])),
            ("next twice for a stream", one.SettleAndPublish, settling(job, next=[publishing(b"log", b"x")] * 2)),
            ("next with guards", one.SettleAndPublish, settling(job, next=[publishing(b"log", b"x", guards=TRUE)])),
            ("17 next streams", one.SettleAndPublish, settling(job, next=[publishing(b"%d" % n, b"x") for n in range(17)])),
            ("guards in Purge", one.Purge, api.PurgeRequest(stream=b"log", upto="1-1", guards=TRUE)),
            ("a purge of nothing", one.Purge, api.PurgeRequest(stream=b"log")),
            ("two ways to purge", one.Purge, api.PurgeRequest(stream=b"log", keep=1, delayed=True)),
            ("mixed IDs", one.Purge, api.PurgeRequest(stream=b"log", ids=["1-1", "delayed-1-1"])),
            ("an unknown state", one.Jobs, api.JobsRequest(stream=b"log", states=[40])),
            ("a wrong page", one.Jobs, api.JobsRequest(stream=b"log", after="9"))):
        check.equal(f"refused: {what}", code(call, request), "INVALID_ARGUMENT")


def next_jobs(one):
    one.Configure(api.ConfigureRequest(stream=b"full", settings=api.Settings(queue=True, max_length=1)))
    one.Publish(publishing(b"full", b"x"))
    one.Publish(publishing(b"map", b"m", queue=True))
    job = take(one, b"map")
    reduce = publishing(b"reduce", b"r1", b"r2", queue=True)
    refused = code(one.SettleAndPublish, settling(job, put=(b"result", b"1"), next=[reduce, publishing(b"full", b"x")]))
    check.equal("a full queue refuses the whole step", (refused, code(one.Describe, api.DescribeRequest(stream=b"reduce")),
                                                        one.Range(api.RangeRequest(key=b"result")).count),
                ("RESOURCE_EXHAUSTED", "NOT_FOUND", 0))
    request = settling(job, put=(b"result", b"1"), next=[reduce, publishing(b"map", b"again")])
    done = one.SettleAndPublish(request)
    check.equal("it is not done twice", code(one.SettleAndPublish, request), "ABORTED")
    check.equal("the next jobs replace the acknowledged one", [(j.id, j.body) for name in (b"reduce", b"map") for j in jobs(one, name)],
                list(zip(done.ids, (b"r1", b"r2", b"again"), strict=True)))
    check("with the result, in a new queue", done.txn.succeeded and info(one, b"reduce").settings.queue and info(one, b"map").length == 1)

    one.SettleAndPublish(settling(take(one, b"full"), next=[publishing(b"full", b"y")]))
    check.equal("a job makes room for its next one", [j.body for j in jobs(one, b"full")], [b"y"])


def full_store(run):
    one = run.cluster(1, name="small", extra=["--quota-backend-bytes", str(8 << 20)]).start().members[0].api
    while code(one.Publish, publishing(b"in", bytes(100000), queue=True)) == "OK":
        pass
    check("no room is left", one.Describe(api.DescribeRequest()).room < 101000)
    check.equal("a pipeline still advances",
                code(one.SettleAndPublish, settling(take(one, b"in"), next=[publishing(b"out", bytes(100000))])), "OK")
    growing = (settling(take(one, b"in"), next=[publishing(b"out", bytes(400000))]) for _ in range(20))
    check("but not without bound", any(code(one.SettleAndPublish, request) == "RESOURCE_EXHAUSTED" for request in growing))
    check.equal("and keys can still be written", code(one.Put, api.PutRequest(key=b"k")), "OK")


def pushes(one):
    for _ in range(2):
        one.Publish(publishing(b"mail", b"x", queue=True))
        check("a push creates a queue", info(one, b"mail").settings.queue)
        one.Delete(api.DeleteRequest(stream=b"mail"))


def stopping(one):
    one.Configure(queue(b"stop", max_deliveries=1))
    request = taking(b"stop", wait_ms=0)
    waits, other = (one.Take.future(r, timeout=60) for r in (request, taking(b"stop", wait_ms=0, consumer=b"other")))
    cluster.wait_until("EndTake ends the wait", lambda: one.EndTake(request) and waits.done())
    one.Publish(publishing(b"stop", b"x"))
    job = other.result().deliveries
    check.equal("of that consumer alone", (len(waits.result().deliveries), len(job)), (0, 1))
    one.Settle(settling(job, RELEASE))
    check.equal("a released job has used no delivery", [d.count for d in take(one, b"stop")], [1])


def last_attempts(one):
    for name, dead in (b"marks", b""), (b"sends", b"sends.dead"):
        one.Configure(queue(name, hold_ms=HOUR, max_deliveries=2, dead=dead))
        one.Publish(publishing(name, b"poison"))
        one.Settle(settling(take(one, name), RETRY, error="first"))
        job = take(one, name)
        check.equal("the error outlasts the next delivery", [j.error for j in jobs(one, name)], ["first"])
        one.Settle(settling(job, RETRY, ms=HOUR, error="x" + "é" * 600))
        check.equal("a job is dead after its last failure, with its error",
                    [(j.id, j.state, j.attempts, j.error, j.size, bool(j.letter_id)) for j in jobs(one, name)],
                    [(job[0].entry.id, JOB_DEAD, 2, "x" + "é" * 511, 6, bool(dead))])
        if dead:
            check.equal("its letter names the queue and the error", [(j.letter_of, j.error[:2]) for j in jobs(one, dead)], [(name, "xé")])
        one.Configure(queue(name, hold_ms=50, max_deliveries=1, dead=dead))
        one.Retry(api.RetryRequest(stream=name, group=GROUP, ids=[job[0].entry.id]))
        check.equal("it comes back as it was", [f.name for f in take(one, name)[0].entry.fields], [b"data"])
        cluster.wait_until("the job whose last attempt timed out is dead", lambda name=name: info(one, name).groups[0].dead == 1)
        check.equal("and says so", [j.error for j in jobs(one, name)], ["visibility timeout expired at consumer c"])


def states(one):
    one.Configure(queue(b"all"))
    ids = one.Publish(publishing(b"all", b"held", b"retrying", b"dead", b"w" * 300)).ids
    for delay in HOUR, 2 * HOUR:
        one.Publish(publishing(b"all", b"later", delay_ms=delay))
    _, retrying, dead = take(one, b"all", count=3, consumer=b"host:7")
    one.Settle(settling([retrying], RETRY, ms=HOUR, error="busy"))
    one.Settle(settling([dead], DEAD, error="bad"))
    found = jobs(one, b"all", limit=1)
    check.equal("every state is listed", [(j.state, j.consumer, j.attempts, j.error, round(j.next_attempt_ms / 600000)) for j in found],
                [(JOB_HELD, b"host:7", 1, "", 1), (JOB_RETRYING, b"", 1, "busy", 6), (JOB_DEAD, b"", 1, "bad", 0),
                 (JOB_WAITING, b"", 0, "", 0), (JOB_DELAYED, b"", 0, "", 6), (JOB_DELAYED, b"", 0, "", 12)])
    check.equal("a long body is cut", (len(found[3].body), found[3].size), (256, 300))
    check.equal("each state can be selected", [len(jobs(one, b"all", states=[state])) for state in range(5)], [1, 1, 1, 2, 1])
    one.Settle(settling([api.Delivery(stream=b"all", entry=api.Entry(id=id_)) for id_ in ids[:2]], RELEASE))
    check.equal("a release gives back only a running attempt", [(j.state, j.attempts) for j in jobs(one, b"all")[:2]],
                [(JOB_WAITING, 0), (JOB_WAITING, 1)])
    check.equal("single jobs are deleted",
                [one.Purge(api.PurgeRequest(stream=b"all", ids=[found[n].id])).count for n in (2, 4, 4)], [1, 1, 0])
    check.equal("and the others stay", [j.id for j in jobs(one, b"all")], [found[n].id for n in (0, 1, 3, 5)])


def purge(one, name, **how):
    pages = [one.Purge(api.PurgeRequest(stream=name, **how))]
    while pages[-1].more:
        pages.append(one.Purge(api.PurgeRequest(stream=name, **how)))
    return sum(page.count for page in pages)


def long_queue(one):
    count = cluster.by_level(12, 40, 1000)
    before = one.Describe(api.DescribeRequest()).room
    for _ in range(count):
        one.Publish(publishing(b"long", *[b"x"] * 1000, queue=True))
        last = take(one, b"long", count=1000)[-1]
    check("the room shrinks", 0 < one.Describe(api.DescribeRequest()).room < before)
    one.Settle(settling([last], DEAD))
    page = one.Jobs(api.JobsRequest(stream=b"long", states=[JOB_DEAD]))
    check("one call examines only a part of a long queue", not page.jobs and page.next)
    check.equal("the pages reach its end", [j.id for j in jobs(one, b"long", states=[JOB_DEAD])], [last.entry.id])
    found = [job.id for job in jobs(one, b"long", limit=1000)]
    check.equal("and have each job once", (len(found), len(set(found))), (count * 1000, count * 1000))
    one.Publish(publishing(b"long", *[b"x"] * 2500, delay_ms=HOUR))
    check.equal("it is trimmed and purged",
                [purge(one, b"long", keep=5), purge(one, b"long", delayed=True), purge(one, b"long", upto=last.entry.id)],
                [count * 1000 - 5, 2500, 5])
    check.equal("nothing is left", (jobs(one, b"long"), info(one, b"long").bytes, info(one, b"long").groups[0].pending), ([], 0, 0))


def test(run):
    one, other, _ = (member.api for member in run.cluster().start().members)
    conditional(one, other)
    for part in bad_requests, next_jobs, pushes, stopping, last_attempts, states, long_queue:
        part(one)
    full_store(run)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args())
