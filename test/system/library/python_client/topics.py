"""Topics: conditional publishes, followers, gaps, restores and wrong names."""
import asyncio

import cluster
import synod

from . import team
from .rig import PATIENCE


def bodies(entries):
    return [entry.body for entry in entries]


def publishing(rig, db):
    check, topic = rig.check, db.topic("app/news")
    check.equal("a missing topic is empty", (topic.info(), topic.read(), topic.trim()), (synod.TopicInfo(0, 0, "0-0"), [], 0))
    follower = topic.follow()
    first = topic.publish("a", if_last="0-0")
    rig.raises("if_last is out of date", synod.ConflictError, lambda: topic.publish("x", if_last="0-0"))
    ids = topic.publish_many(["b", b"", "c"], if_last=first)
    check.equal("a repeated publish adds nothing", topic.publish("d", dedupe_id="once"), topic.publish("d", dedupe_id="once"))
    rig.raises("a guard fails", synod.GuardError, lambda: topic.publish("x", when=[synod.Compare.exists("app/none")]))
    rig.raises("so does a trim's", synod.GuardError, lambda: topic.trim(when=[synod.Compare.exists("app/none")]))
    entries = [follower.get(PATIENCE) for _ in range(5)]
    check.equal("the follower gets exactly those", (bodies(entries), follower.get(0.05)), ([b"a", b"b", b"", b"c", b"d"], None))
    check.equal("with their IDs", [entry.id for entry in entries[:4]], [first, *ids])
    check.equal("read() agrees", (topic.read(), topic.read(first, limit=2)), (entries, entries[1:3]))
    waiting = rig.background(list, follower)
    follower.close()
    check.equal("close() ends an iteration", waiting.result(PATIENCE), [])

    check.equal("trim() counts", topic.trim(ids[0]), 2)
    check.equal("a reader at the trimmed position has missed nothing", topic.follow(ids[0]).get(PATIENCE), entries[2])
    late = topic.follow(first)
    rig.raises("an earlier one is told", synod.GapError, lambda: late.get(PATIENCE))
    check.equal("and can go on", late.get(PATIENCE), entries[2])
    rig.raises("read() tells it too", synod.GapError, lambda: topic.read("0-0"))
    topic.configure(max_length=2)
    topic.configure(max_age=3600)
    topic.publish("e")
    check.equal("configure() keeps the other limits", bodies(topic.read()), [b"d", b"e"])
    check.equal("delete() says whether it existed", (topic.delete(), topic.delete()), (True, False))
    for name, kind, call in (("one body for many", TypeError, lambda: topic.publish_many("abc")),
                             ("too many", ValueError, lambda: topic.publish_many([""] * 4097)),
                             ("too few dedupe IDs", ValueError, lambda: topic.publish_many(["a", "b"], dedupe_ids=["a"])),
                             ("no ID", ValueError, lambda: topic.follow("latest"))):
        rig.raises(name, kind, call)


def wrong_names(rig, db):
    queue, topic = db.queue("app/slip-jobs"), db.topic("app/slip-news")
    queue.push("job")
    topic.publish("news")
    no_topic, no_queue = db.topic("app/slip-jobs"), db.queue("app/slip-news")
    for name, call in ("trim", no_topic.trim), ("delete", no_topic.delete), ("configure", lambda: no_topic.configure(max_length=1)):
        rig.raises(f"a topic's {name}() refuses a queue", synod.RefusedError, call, "is a queue")
    for name, call in ("purge", no_queue.purge), ("delete", no_queue.delete):
        rig.raises(f"a queue's {name}() refuses a topic", synod.RefusedError, call, "is a topic")
    rig.check.equal("both keep their entries", (queue.info().depth, topic.info().length), (1, 1))


def restore(rig):
    made, backup = team.own_cluster(rig, "topics"), f"{rig.run.folder}/topics.db"
    with synod.connect(made.endpoints) as db:
        topic = db.topic("app/log")
        kept = topic.publish("kept")
        made.as_root("snapshot", "save", backup)
        lost = topic.publish("lost")
        follower = topic.follow(kept)
        follower.get(PATIENCE)
        team.restore(made, backup)
        cluster.wait_until("the follower reports the outage", lambda: follower.outage > 0)
        made.start()
        topic.publish("new")
        rig.raises("a follower is told of a restore", synod.RewoundError, lambda: follower.get(PATIENCE))
        rig.raises("so is a reader with a stored ID", synod.RewoundError, lambda: topic.read(lost))
        rig.check.equal("but not one whose entries are all there", bodies(topic.read(kept)), [b"new"])
    made.stop()


async def with_asyncio(rig):
    async with synod.aio.connect() as db:
        topic = db.topic("app/counter")

        async def count():
            while True:
                last = await topic.info()
                try:
                    return await topic.publish(str(last.length), if_last=last.last_id)
                except synod.ConflictError:
                    continue

        await asyncio.gather(*(count() for _ in range(10)))
        async with topic.follow() as follower:
            numbers = [int((await anext(follower)).body) for _ in range(10)]
        rig.check.equal("of concurrent conditional publishes, one wins each round", numbers, list(range(10)))


def test(rig):
    with synod.connect() as db:
        publishing(rig, db)
        wrong_names(rig, db)
    asyncio.run(with_asyncio(rig))
    restore(rig)
