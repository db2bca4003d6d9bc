"""Groups: joining, leaving, and joining again."""
import asyncio
import time

import cluster
import synod

from . import team
from .rig import PATIENCE


def reaches(views, members):
    return cluster.wait_until(f"the members are {members}", lambda: (view := views.get(1)) and dict(view.members) == members)


async def with_asyncio(rig):
    async with synod.aio.connect() as db:
        group = db.group("app/tasks-group")
        rejoined, left = [], []
        for _ in range(30):  # the block can end before the member has the reply to its own write
            async with group.join("t1", "x"):
                await db.delete("app/tasks-group/t1")
                async for view in group.views():
                    if view.members:
                        break
                rejoined.append(view.members)
            left.append((await group.view()).members)
        rig.check.equal("with asyncio, a member joins again", rejoined, [{"t1": b"x"}] * 30)
        rig.check.equal("and leaves", left, [{}] * 30)


def compaction(rig):
    made = team.own_cluster(rig, "group")
    with synod.connect(made.endpoints) as db:
        earlier = rig.start("""
            import time
            db = synod.connect()
            member = db.group("app/c").join("m", "earlier", ttl=600)
            print("joined")
            while not db.get("app/resumed"):
                time.sleep(0.05)
            time.sleep(1.5)
            print(member.present, db.get("app/c/m").value)""", made.endpoints[0])
        cluster.in_time(earlier.stdout.readline)
        with team.frozen(earlier):
            made.members[0].stop()
            made.start()
            later = db.group("app/c").join("m", "later", ttl=600)
            made.as_root("compact", str(db.put("app/resumed", "")))
        rig.check.equal("a compaction does not make a replaced member take its name back",
                        (earlier.communicate(timeout=PATIENCE), later.present), (("False b'later'\n", ""), True))
    made.stop()


def test(rig):
    check = rig.check
    with synod.connect() as db:
        group = db.group("app/g")
        views = group.views()
        check.equal("a new group is empty", views.get(PATIENCE).members, {})
        with group.join("z", "1") as member, group.join("a", b"2"):
            check.equal("members are in the order of joining", list(group.view().members.items()), [("z", b"1"), ("a", b"2")])
            check("a member is present", member.present)
            first = db.get("app/g/z")
            rig.cluster.as_root("lease", "revoke", f"{first.lease:x}")
            cluster.wait_until("it joins again", lambda: member.present and (key := db.get("app/g/z")) and key.lease != first.lease)
            check.equal("after a lost lease, it is the last", list(group.view().members), ["a", "z"])
            earlier = db.get("app/g/z")
            with group.join("z", "later") as later:
                check("a later member of the same name replaces it", reaches(views, {"a": b"2", "z": b"later"}))
                cluster.wait_until("the earlier one is no longer present", lambda: not member.present)
                check("only the later one is present", later.present)
                taken = db.get("app/g/z")
                rig.cluster.as_root("lease", "revoke", f"{earlier.lease:x}")
                time.sleep(6)  # the next renewal finds that the lease is gone
                check.equal("a lost lease does not make it take its name back",
                            (db.get("app/g/z"), member.present, later.present), (taken, False, True))
            check("and it returns when that one leaves", reaches(views, {"a": b"2", "z": b"1"}))
            cluster.wait_until("it is present again", lambda: member.present)
            db.put("app/g/z", "no lease")
            check("it takes back a key that would never expire", cluster.wait_until("it has a lease", lambda: db.get("app/g/z").lease))
        check.equal("the end of the block leaves at once", (group.view().members, member.present), ({}, False))
        member.leave()

        process = rig.start("import time; db = synod.connect(); db.group('app/g').join('p', ttl=2); time.sleep(600)")
        reaches(views, {"p": b""})
        with team.frozen(process):
            check("a frozen process is removed", reaches(views, {}))
        check("and joins again when it wakes up", reaches(views, {"p": b""}))
        process.kill()
        check("a killed one is removed", reaches(views, {}))
        rig.raises("a member needs a name", ValueError, lambda: group.join(""))
        if rig.run.profile:
            rig.raises("a forbidden group", synod.PermissionDeniedError, lambda: db.group("other").join("w"))
    asyncio.run(with_asyncio(rig))
    compaction(rig)
