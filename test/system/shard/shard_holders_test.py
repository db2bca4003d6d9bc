#!/usr/bin/python3
"""A split or a live import is refused while a lease that it would move is held without a proxy, and only then."""
import os
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import releases
import shards
from shards import PREFIX, grant, put, renew

from proxy import Proxy

LONG = 3600


class Renewing(threading.Thread):
    """Renews a lease after each pause, on a new stream, as a script would."""

    def __init__(self, one, lease, pause):
        super().__init__(daemon=True)
        self.api, self.lease, self.pause, self.running = one, lease, pause, True
        self.start()

    def run(self):
        while True:
            time.sleep(self.pause)
            if not self.running:
                return
            renew(self.api, self.lease)


def lock(one, ttl=LONG):
    lease = grant(one, ttl)
    put(one, PREFIX + b"lock/%x" % lease, lease=lease)
    return lease


def leased(one, key, ttl=LONG):
    lease = grant(one, ttl)
    put(one, PREFIX + key, lease=lease)
    return lease


def revoke(one, lease):
    one.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=60)


class Move:
    """A split, or with `live` an import."""

    def __init__(self, run, check, size=1, live=False, **source):
        self.run, self.check, self.live = run, check, live
        self.source, self.target = shards.start(run, size, **source), shards.start(run)
        self.old = self.source.members[0].api

    def start(self, *flags, source=None):
        if self.live:
            return shards.Mover(self.run, "import", shards.endpoints(source or self.source), "--live",
                                "--endpoints", shards.endpoints(self.target), *flags)
        return shards.split(self.run, PREFIX, source or self.source, self.target, *flags)

    def refused(self, what, lease, *words, mover=None):
        mover = mover or self.start()
        status, said = mover.wait(), mover.output()
        self.check(what, status == 1 and all(word in said for word in (f"{lease:x}", "--accept=held_locks", *words)), said)
        self.check(f"{what}: the source still accepts writes", shards.writable(PREFIX, self.source) == [self.source])

    def problems(self):
        mover = self.start("--check")
        mover.wait()
        return [line["kind"] for line in mover.lines if line["state"] == "problem"]


def split(run, check):
    move = Move(run, check, 3)
    front, other = shards.proxy_for(run, move.source), shards.proxy_for(run, move.source, b"other/")
    lease = leased(move.old, b"leader")
    outside = grant(move.old)
    put(move.old, b"outside", lease=outside)
    renew(move.old, outside)
    renew(front.api, lock(front.api))
    check.equal("a lease that is not renewed, one that stays, and one behind the proxy", move.problems(), [])
    renew(move.source.members[2].api, lease)
    check.equal("one renewal at any member, before the check", move.problems(), ["held_locks"])
    move.refused("stops the split, which names the key and the host", lease, "app/leader", "127.0.0.1")
    check.equal("before it has begun", shards.states(run, move.source, move.target), ([], None))
    renew(other.api, lease)
    check.equal("the proxy of another prefix does not follow", move.problems(), ["held_locks"])
    renew(front.api, lease)
    check.equal("the holder has moved to the prefix's proxy", move.problems(), [])
    fresh = lock(move.old)
    move.refused("a lock whose first renewal is not due yet", fresh)
    revoke(move.old, fresh)
    move.start().finish()
    check("the lease is renewed after the split", renew(front.api, lease) > 0)


def late_holder(run, check):
    move = Move(run, check)
    relay = shards.Relay(run, move.source, "before", "Freeze")
    mover = relay.wait(move.start(source=relay))
    lease = leased(move.old, b"leader")
    renew(move.old, lease)
    relay.release()
    move.refused("a holder that appears after the check", lease, mover=mover)
    move.start("--accept=held_locks").finish()


def lost_evidence(run, check):
    move = Move(run, check, 3)
    member = next(member for member in move.source.members[1:] if member is not move.source.leader())
    held = lock(member.api)
    renew(member.api, held)
    member.kill()
    move.refused("the holder's member is down", held, member.name)
    member.start()
    move.source.wait_ready()
    move.refused("or has restarted", held)
    revoke(move.old, held)
    member.kill()
    front = shards.proxy_for(run, move.source)
    renew(front.api, lock(front.api))
    move.start().finish()


def last_release(run, check):
    move = Move(run, check, server=[releases.release(), "serve"])
    front = shards.proxy_for(run, move.source)
    renew(front.api, lock(front.api))
    lease = leased(move.old, b"leader", 30)
    renewing = Renewing(move.old, lease, 6)
    move.refused("a rare renewal at a member that keeps no record of them", lease, "release 0.8")
    renewing.running = False
    revoke(move.old, lease)
    move.start().finish()


def live_from_synod(run, check):
    move = Move(run, check, live=True)
    front = Proxy(run, move.source.endpoints).start()
    lease = lock(move.old)
    move.refused("a direct holder", lease)
    renew(front.api, lease)
    lock(front.api)
    move.start().finish()


def live_from_etcd(run, check):
    move = Move(run, check, live=True, server=[cluster.need_program(cluster.DEBIAN_ETCD)])
    front = Proxy(run, move.target.endpoints, "--from-etcd", move.source.members[0].client_url).start()
    held = lock(move.old)
    move.refused("a direct lock with a long TTL", held, "--from-etcd")
    renew(front.api, held)
    leased(move.old, b"event")
    leased(move.old, b"cached", 6)
    check.equal("behind the proxy, and beside leases that nobody renews", move.problems(), [])
    lease = leased(move.old, b"leader", 30)
    renewing = Renewing(move.old, lease, 6)
    move.refused("a rare renewal of a lock that is a plain key", lease)
    renewing.api = front.api
    renew(front.api, lease)

    relay = shards.Relay(run, move.source, "before", "Alarm", lambda request, _: api.AlarmRequest.FromString(request).action == 1)
    mover = relay.wait(move.start(source=relay))
    late = lock(move.old)
    relay.release()
    move.refused("a holder that appears after the check", late, mover=mover)
    revoke(move.old, late)
    move.start().finish()
    check("the leases are renewed after the import", renew(front.api, held) > 0 and renew(front.api, lease) > 0)


def granted_at_etcd(run, check):
    move = Move(run, check, live=True, server=[cluster.need_program(cluster.DEBIAN_ETCD)])
    front = Proxy(run, move.target.endpoints, "--from-etcd", move.source.members[0].client_url).start()
    lease = lock(front.api)
    check.equal("a lock behind the proxy, before its first renewal", move.problems(), [])
    time.sleep(4)  # the import tells the two apart by their times
    renew(move.old, lease)
    move.refused("a direct renewal of that lease", lease)


PARTS = {part.__name__: part for part in (split, late_holder, lost_evidence, last_release, live_from_synod, live_from_etcd,
                                          granted_at_etcd)}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args())
