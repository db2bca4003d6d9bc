#!/usr/bin/python3
"""`synod make-mirror` from a real etcd: leased keys, restarts, late writes, a replaced or full destination, a compacted source, and
large revisions."""
import contextlib
import os
import re
import shutil
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import production
import shards
from background_command import Command
from shards import get, put


class Mirror:
    def __init__(self, run, *flags, **options):
        self.run = run
        self.source = shards.start(run, server=[cluster.need_program(cluster.DEBIAN_ETCD)])
        self.copy = shards.start(run, extra=flags, **options)
        self.old, self.new = self.source.members[0].api, self.copy.members[0].api
        put(self.old, b"k", b"first")

    def start(self, *flags, to=None, login=production.APP.login, follows=True):
        access = [f"--dest-cacert={self.copy.profile.ca}", f"--dest-user={login}"] if self.copy.profile else []
        running = Command(self.run, f"mirror-{next(shards.names)}", "make-mirror", to or self.copy.members[0].client_url,
                          "--endpoints", shards.endpoints(self.source), "--timeout=60s", *access, *flags)
        if follows:
            running.says("following")
        return running

    def arrives(self):
        def pairs(one):
            return [(kv.key, kv.value) for kv in one.Range(api.RangeRequest(**shards.span(b"")), timeout=60).kvs]
        cluster.wait_until("the copy to equal the source", lambda: pairs(self.old) == pairs(self.new), pause=0.2)

    def restart_copy(self, *flags):
        self.copy.members[0].start(*flags)
        cluster.wait_until("the destination", lambda: self.copy.members[0].status(5, patient=True))


def delete(one, prefix):
    one.DeleteRange(api.DeleteRangeRequest(**shards.span(prefix)), timeout=60)


def stop(running):
    """Returns the flag with which to resume."""
    running.process.send_signal(signal.SIGTERM)
    running.process.wait(60)
    return "--rev=" + re.findall(r"resume with --rev (\d+)", running.output())[0]


def late_write(run, check):
    """A frozen member or a slow link delivers a write after its mirror has ended, and another has gone further."""
    for what, change in ("put", lambda one: put(one, b"k", b"late")), ("deletion", lambda one: delete(one, b"k")):
        mirror = Mirror(run, plain=True)
        relay = shards.Relay(run, mirror.copy, "before", "Txn", lambda _, earlier: "Txn" in earlier)
        first = mirror.start(to=relay.endpoints[0])
        change(mirror.old)
        cluster.wait_until("the write to be held", relay.holding.is_set)
        first.process.kill()
        put(mirror.old, b"k", b"newest")
        mirror.start("--rev=3")
        mirror.arrives()
        relay.release()
        check.equal(f"a late {what} does not undo a newer write", get(mirror.new, b"k"), b"newest")


def other_writers(run, check):
    mirror = Mirror(run)
    mirror.start()
    put(mirror.new, b"k", b"local")
    put(mirror.old, b"k", b"second")
    mirror.arrives()
    check.equal("a key that changed at the destination is overwritten once", mirror.new.Range(api.RangeRequest(key=b"k"), timeout=60)
                .kvs[0].version, 3)


def write_only(run, check):
    mirror = Mirror(run)
    for words in ("user add blind:secret", "role add blind", "role grant blind write k --prefix", "user grant blind blind"):
        mirror.copy.as_root(*words.split())
    for flags in (), ("--rev=2",):
        running = mirror.start(*flags, login="blind:secret", follows=False)
        running.ends(check, "a user that may only write cannot see leases, so it is refused", 1, "permission denied")
    check.equal("and has written nothing", get(mirror.new, b"k"), None)


def contents(one, prefix=b""):
    return {kv.key: (kv.value, kv.lease) for kv in one.Range(api.RangeRequest(**shards.span(prefix)), timeout=60).kvs}


def drain(mirror):
    """Waits until the mirror has handled all earlier changes."""
    mark = b"%d" % next(shards.names)
    put(mirror.old, b"k", mark)
    cluster.wait_until("the mirror to catch up", lambda: get(mirror.new, b"k") == mark)


def leased_at_source(run, check):
    mirror = Mirror(run)
    lease = shards.grant(mirror.old)
    put(mirror.old, b"lock/%x" % lease, lease=lease)
    put(mirror.old, b"semaphore/~%x.2" % lease, lease=lease)
    put(mirror.old, b"leader", lease=lease)
    put(mirror.old, b"plain at first")
    running = mirror.start()
    put(mirror.old, b"later", lease=lease)
    put(mirror.old, b"plain at first", lease=lease)
    drain(mirror)
    check.equal("no leased key is left without its lease", list(contents(mirror.new)), [b"k"])
    check("the mirror says so", "--copy-leased" in running.output(), running.output())
    stop(running)
    mirror.start("--copy-leased")
    check.equal("--copy-leased takes all but the locks'", list(contents(mirror.new)), [b"k", b"later", b"leader", b"plain at first"])


def leased_at_destination(run, check):
    for keys in 1, 100:  # a large transaction has no room for two guards for each key
        mirror = Mirror(run)
        lease = shards.grant(mirror.new)
        shards.fill(mirror.old, b"many/", keys)
        running = mirror.start()
        put(mirror.new, b"many/000000", b"held", lease)
        drain(mirror)  # the leased key is now older than the mirror's last write
        delete(mirror.old, b"many/")
        drain(mirror)
        held = {b"many/000000": (b"held", lease)}
        check.equal(f"of {keys} deleted keys, the leased one stays", contents(mirror.new, b"many/"), held)
        shards.fill(mirror.old, b"many/", keys)
        running.ends(check, "a write to it stops the mirror", 1, '"many/000000" has a lease')
        mirror.start("--prune", "--all-keys", follows=False).ends(check, "and a new run", 1, '"many/000000" has a lease')
        check.equal("it is untouched", contents(mirror.new, b"many/"), held)
        mirror.new.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=60)
        mirror.start(stop(running))
        mirror.arrives()


def copy_back(run, check):
    """The recipe of backup.md. The source stands for the restored snapshot."""
    recipe = "synod make-mirror 10.0.0.1:2379 --endpoints 10.0.0.4:2379 --prefix app/ --dest-prefix recovered/app/"
    mirror = Mirror(run)
    for one in mirror.old, mirror.new:
        one.LeaseGrant(api.LeaseGrantRequest(ID=10, TTL=3600), timeout=60)
        put(one, b"app/lock/a", lease=10)
    put(mirror.old, b"app/deleted", b"good")
    put(mirror.old, b"app/changed", b"old")
    put(mirror.new, b"app/changed", b"newer")
    live = contents(mirror.new)
    stop(mirror.start(*recipe.split()[5:]))
    check.equal("the old values arrive beside the live keys", contents(mirror.new),
                {**live, b"recovered/app/changed": (b"old", 0), b"recovered/app/deleted": (b"good", 0)})
    mirror.copy.as_root("del", "--prefix", "recovered/")
    check.equal("and can be deleted again", contents(mirror.new), live)


def restarted(run, check):
    mirror, flags = Mirror(run), ("--prefix=k", "--dest-prefix=copy/k")
    put(mirror.old, b"k/leaver")
    put(mirror.new, b"own")
    stop(mirror.start(*flags))
    stop(mirror.start(*flags))  # nothing was deleted, so the same command works again
    delete(mirror.old, b"k/leaver")
    put(mirror.old, b"k/joiner")
    mirror.start(*flags, follows=False).ends(check, "a restart after a deletion is refused", 1, '"copy/k/leaver"')
    check.equal("before it writes", list(contents(mirror.new)), [b"copy/k", b"copy/k/leaver", b"own"])
    stop(mirror.start(*flags, "--keep-extra"))
    check.equal("--keep-extra keeps the key", list(contents(mirror.new)), [b"copy/k", b"copy/k/joiner", b"copy/k/leaver", b"own"])
    put(mirror.new, b"copy/k/held", lease=shards.grant(mirror.new))
    stop(mirror.start(*flags, "--prune"))
    pruned = [b"copy/k", b"copy/k/held", b"copy/k/joiner", b"own"]
    check.equal("--prune deletes it, but no leased key, and none outside the prefix", list(contents(mirror.new)), pruned)
    mirror.start("--prune", follows=False).ends(check, "an empty prefix needs --all-keys", 2, "--all-keys")
    delete(mirror.old, b"")
    mirror.start(*flags, "--prune", follows=False).ends(check, "an erased source is refused", 1, "nothing was deleted")
    check.equal("and the copy stays", list(contents(mirror.new)), pruned)


def patterns(run, check):
    record = b'{"format": 1, "position": "1-0", "slot": 0, "sha256": "00"}'
    own = record.replace(b"1-0", b"2-0")
    for key, theirs, ours, flags in ((b"visits/snapshot", record, own, []), (b"visits/snapshot", record, own, ["--prune", "--all-keys"]),
                                     (b"run", b"phase 2", b"phase 3", ["--keep-extra"])):
        mirror = Mirror(run)
        put(mirror.new, b"k")
        put(mirror.new, key, ours)
        put(mirror.old, key, theirs)
        running = mirror.start(*flags)
        put(mirror.old, key, theirs)
        delete(mirror.old, key)
        put(mirror.old, b"last")
        cluster.wait_until("the last change arrives", lambda m=mirror: get(m.new, b"last"))
        check.equal(f"the destination keeps its {key}, with {flags}", contents(mirror.new).get(key), (ours, 0))
        check("and the mirror says so", "are not copied" in running.output(), running.output())
        stop(running)
    put(mirror.old, b"run", b"phase 2")
    mirror.start(follows=False).ends(check, "without a flag, a phase is refused", 1, "is a barrier's phase")
    mirror.start("--prune", "--all-keys")
    mirror.arrives()


def compacted(run, check):
    mirror = Mirror(run)
    put(mirror.old, b"stays")
    resume = stop(mirror.start())
    delete(mirror.old, b"k")
    mirror.old.Compact(api.CompactionRequest(revision=put(mirror.old, b"other")), timeout=60)
    running = mirror.start(resume)
    running.ends(check, "a mirror that has missed changes says how to begin again", 1, "without --rev")
    check("and offers no revision to resume from", "resume with" not in running.output(), running.output())
    mirror.start("--prune", "--all-keys")
    mirror.arrives()


def replaced_destination(run, check):
    for what, token in ("the same", None), ("another", "another"):
        mirror = Mirror(run, plain=True)
        running = mirror.start()
        mirror.copy.stop()
        shutil.rmtree(mirror.copy.members[0].data)
        mirror.copy.token = token or mirror.copy.token
        mirror.restart_copy()
        for _ in range(5 if token else 0):  # past the revision of the copy
            put(mirror.new, b"local")
        put(mirror.old, b"other")
        cluster.wait_until("the mirror to write", lambda m=mirror, r=running: r.process.poll() is not None or get(m.new, b"other"))
        with contextlib.suppress(cluster.Failure):
            cluster.wait_until("its end", lambda r=running: r.process.poll() is not None, 20)
        check(f"it stops at a destination that was rebuilt with {what} cluster ID", running.process.poll() == 1
              and "destination was restored or replaced" in running.output() and "resume with" not in running.output(), running.output())


def full_quota(run, check):
    mirror = Mirror(run, "--quota-backend-bytes=2000000")
    running = mirror.start()
    for number in range(8):
        put(mirror.old, b"large/%d" % number, run.random.randbytes(400_000))
    delete(mirror.old, b"k")
    running.ends(check, "a full destination stops the mirror", 1, "space exceeded")
    mirror.copy.members[0].stop()
    mirror.restart_copy("--quota-backend-bytes=20000000")
    if mirror.copy.profile:
        mirror.copy.log_in()
    mirror.copy.as_root("alarm", "disarm")
    mirror.start(stop(running))
    mirror.arrives()


def large(run, check):
    mirror = Mirror(run)
    running, lease = mirror.start("--copy-leased"), shards.grant(mirror.old)
    shards.fill(mirror.old, b"leased/", 1000, [lease])
    put(mirror.old, b"large", run.random.randbytes(1_570_000))
    for key, value in (b"value/", 12_000), (run.random.randbytes(8000), 0):
        mirror.old.Txn(api.TxnRequest(success=[{"request_put": {"key": key + b"%d" % number, "value": run.random.randbytes(value)}}
                                               for number in range(128)]), timeout=60)
    mirror.old.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=60)
    mirror.arrives()
    check("large values, keys and revisions arrive", running.process.poll() is None, running.output())


PARTS = {part.__name__: part for part in (leased_at_source, leased_at_destination, copy_back, restarted, late_write, other_writers,
                                          write_only, patterns, compacted, replaced_destination, full_quota, large)}

if __name__ == "__main__":
    parser = shards.parser(__doc__, PARTS)
    parser.set_defaults(profile="production")
    shards.main(PARTS, parser.parse_args())
