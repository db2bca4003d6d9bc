"""One connection keeps many leases and jobs alive while the members are 70 ms apart."""
import asyncio
import itertools

import synod.aio

from .rig import PATIENCE

SECONDS = 10  # the TTL and the visibility timeout


async def keep(rig, made, endpoint):
    async with synod.aio.connect(endpoint, timeout=PATIENCE) as db:
        queue = db.queue("many")
        await asyncio.gather(*(queue.push("job") for _ in range(500)))
        made.as_root("queue", "set", "many", f"--hold={SECONDS}s")
        jobs = await asyncio.gather(*(queue.take(PATIENCE) for _ in range(500)))
        leases = await asyncio.gather(*(db.lease(SECONDS) for _ in range(2000)))
        await asyncio.gather(*(db.put(f"many/{n}", "", lease=lease) for n, lease in enumerate(leases)))
        await asyncio.sleep(1.5 * SECONDS)
        rig.check.equal("2,000 leases outlive their TTL", await db.count("many/"), 2000)
        rig.check.equal("500 jobs outlive their visibility timeout", (sum(job.held for job in jobs), await queue.take(0)), (500, None))


def test(rig):
    made = rig.run.cluster(name="distance", proxied=True, extra=["--bcrypt-cost=4"]).start()
    made.place({(a.name, b.name): 70 for a, b in itertools.combinations(made.members, 2)})
    leader = made.leader()
    asyncio.run(keep(rig, made, next(member for member in made.members if member is not leader).endpoint))
    made.stop()
