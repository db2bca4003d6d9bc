#!/usr/bin/python3
"""Each of the operator's tools runs beside an application that uses every pattern (lib/bystander).

The tool must refuse, or the application must be right or get a clear error: nothing has two holders, and nothing acknowledged is
missing. After a refusal, the scenario follows its advice, so that the tool runs too. A restore or a recovery may lose the later
writes. The part `sabotage` damages the application on purpose, to show that its checks can fail.
"""
import dataclasses
import os
import re
import signal
import sys
import time
import traceback
from collections.abc import Callable

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import apply_site
import bystander
import cluster
import consul_cluster
import disasters
import production
import releases
import shards
import zookeeper_real
from background_command import Command
from bystander import CONSUL, LIVE, MACHINE, PREFIX, WORK, ZNODES, Actor, Addresses, Fault, Finding, clients
from bystander_rig import Result, Rig, Synod, login_at, urls

# What an application can use at etcd.
AT_ETCD = ("etcd lock", "Synod lock", "election", "group", "etcd keys")
SETTING = f"{PREFIX}setting"  # the key that an operator deletes by mistake

# Expected failures
SESSIONS_SURVIVE = {Finding(part, Fault.TWO_HOLDERS): "a session from before is still renewed, although its lock is gone"
                    for part in ("etcd lock", "Consul lock")}


def without(actors: list[Actor], others: list[Actor]) -> list[Actor]:
    return [actor for actor in actors if actor not in others]


def sabotage(rig: Rig) -> None:
    app, made, other = rig.app, rig.cluster("main").start(), rig.cluster("other").start()

    def finds(what: str, *wanted: tuple[str, Fault]) -> None:
        found = app.findings(advance=False)
        rig.check(what, found.keys() == set(wanted), f"missed {set(wanted) - found.keys()}, found {found}")

    app.start(made.addresses)
    rig.verify("without a tool")

    with app.parts["state machine"].new_client() as library, app.parts["znodes"].new_client() as zookeeper, \
            app.parts["Consul keys"].new_client() as consul, app.parts["Redis stream"].new_client() as redis:
        db, first = library.db, {ledger.name: min(ledger.owed()) for ledger in app.ledgers}
        db.delete(f"{LIVE}keys/{first['etcd keys']}")
        zookeeper("delete", f"{ZNODES}/nodes/{first['znodes']}")
        consul("DELETE", f"kv/{CONSUL}keys/{first['Consul keys']}")
        redis("XTRIM", f"{WORK}stream", "MAXLEN", 1)
        results = cluster.wait_until("two results", lambda: (found := db.get_prefix(f"{WORK}jobs-results/"))[1:] and found)
        db.delete(results[0].key)
        db.put(results[1].key + b"-again", results[1].value)
        with db.replicate(MACHINE, bystander.ledgers.Numbers()) as replica:
            replica.submit(str(first["state machine"]))
        db.put(f"{MACHINE}/snapshot", "no record")
        db.put(f"{LIVE}group/ghost", "")
        db.barrier(f"{LIVE}barrier", 2, party="intruder").wait(60, phase=2)
        db.delete(db.leader(f"{LIVE}election").key)
    cluster.wait_until("the leader to hear of it", lambda: any(term.lost for term in app.parts["election"].terms))
    finds("the checks find each lost or repeated write, a damaged machine, a ghost, an early barrier and a deposed leader",
          *((name, Fault.MISSING) for name in ("etcd keys", "znodes", "Consul keys", "Redis stream", "queue", "barrier")),
          ("queue", Fault.TWICE), ("state machine", Fault.TWICE), ("group", Fault.GHOST), ("barrier", Fault.EARLY),
          ("state machine", Fault.STUCK), ("election", Fault.TAKEN))

    contests = [contest.name for contest in app.contests]
    app.stop(without(app.actors(), app.holders()))
    app.start(other.addresses, without(app.actors(*contests, "state machine"), app.holders()))
    cluster.wait_until("a second holder of everything", lambda: len(app.holders()) == 2 * len(contests))
    finds("they find two holders and lost commands if contenders and replicas use another cluster",
          ("state machine", Fault.MISSING), *((name, Fault.TWO_HOLDERS) for name in contests),
          *((name, Fault.OLD_TOKEN) for name in contests if name not in ("Consul lock", "pending entry")))


def undo(rig: Rig) -> None:
    app, made = rig.app, rig.cluster("main").start()
    app.start(made.addresses)

    def slip_and_undo(*flags: str) -> None:
        revision = shards.put(made.members[0].api, SETTING.encode(), b"good")
        app.advance()
        made.as_root("del", SETTING)
        rig.succeeds(" ".join(["undo", *flags, "runs"]), rig.tool(made, "undo", PREFIX, f"--revision={revision}", "--apply", *flags))
        rig.check("it brings the deleted key back", "good" in made.as_root("get", SETTING))

    began = time.monotonic()
    app.await_progress()  # each earlier job now has its result
    slip_and_undo("--delete-new")
    app.forgive(began, "etcd keys", "queue")  # the operator has asked for that: the queue's results are plain keys
    rig.verify("after undo --delete-new")
    slip_and_undo()
    rig.verify("after undo")


def split(rig: Rig) -> None:
    app, source, target = rig.app, rig.cluster("source").start(), rig.cluster("target").start()
    words = ("shard", "split", LIVE, "--to", urls(target))
    proxy = rig.proxy(source, "--prefix", LIVE, "--to", urls(target))
    app.start(source.addresses)
    overlooked = app.holders("etcd lock")
    app.move(proxy, without(app.under(LIVE), overlooked))
    app.await_progress()
    if rig.refuses("a split is refused while a holder bypasses the proxy", rig.tool(source, *words), "lease", "proxy"):
        app.move(proxy, overlooked)
        rig.verify("after the refusal")
        rig.succeeds("it runs once the holder uses the proxy", rig.tool(source, *words))
    app.outlast_leases()
    rig.verify("after the split")
    rig.succeeds("the source drops its copy", rig.tool(source, "shard", "drop", LIVE))
    rig.verify("after the drop")


def split_streams(rig: Rig) -> None:
    app, source, target = rig.app, rig.cluster("source").start(), rig.cluster("target").start()
    app.start(source.addresses, without(app.actors(), app.under(LIVE)))

    def attempt(prefix: str, *flags: str) -> Result:
        return rig.tool(source, "shard", "split", prefix, "--to", urls(target), *flags)

    refused = (rig.refuses("a split is refused if it would cut a state machine in two", attempt(PREFIX), MACHINE)
               and rig.refuses("no override changes that", attempt(PREFIX, "--accept=streams,direct_clients"), MACHINE)
               and rig.refuses("a split names the streams that would stay", refusal := attempt(WORK), f"{WORK}jobs", "--accept=streams"))
    rig.verify("after these attempts")
    if not refused:
        return
    rig.succeeds("it runs with the overrides that the refusal names", attempt(WORK, *re.findall(r"--accept=\w+", refusal.output)))
    # A job and its result are now in different clusters, so they cannot be committed together.
    worker = app.parts["queue"].actors[1]
    app.parts["queue"].wait("the worker to be told that the prefix has moved", lambda: "moved" in worker.error)
    app.stop([worker])
    rig.verify("after the split")


def cut_over(rig: Rig, target: Synod, names: tuple[str, ...], words: list[str], lock: str) -> None:
    """The operator stops these parts for an import, but overlooks the holders of their locks."""
    app = rig.app
    app.advance()
    overlooked = app.holders(*names)
    moving = without(app.actors(*names), overlooked)
    app.stop(moving)
    if rig.refuses("the import does not finish while a lock is held at the source", rig.tool(target, *words), lock):
        app.stop(overlooked)
        moving += overlooked
        rig.succeeds("it finishes once the holders have stopped", rig.tool(target, *words))
    app.move(target.addresses, moving)
    app.start(target.addresses)
    if overlooked[0] not in moving:
        app.outlast_leases()
    rig.verify("after the import")


def import_etcd(rig: Rig) -> None:
    app, target, (etcd, at_etcd) = rig.app, rig.cluster("target").start(), rig.etcd()
    app.start(at_etcd, app.actors(*AT_ETCD))
    # The target must never have had an etcd key, so the parts that write some start after the import.
    app.start(target.addresses, without(app.actors(), app.actors(*AT_ETCD, "barrier", "queue", "state machine")))
    cut_over(rig, target, AT_ETCD, ["import", etcd.client_url, "--once", *login_at("source", rig.run)], LIVE)


def import_etcd_live(rig: Rig) -> None:
    app, target, (etcd, at_etcd) = rig.app, rig.cluster("target").start(), rig.etcd()
    words = ("import", etcd.client_url, "--live", *login_at("source", rig.run))
    proxy = rig.proxy(target, "--from-etcd", etcd.client_url)
    app.start(at_etcd, app.actors(*AT_ETCD))
    overlooked = app.holders("etcd lock")
    app.move(proxy, without(app.actors(*AT_ETCD), overlooked))
    app.await_progress()
    if rig.refuses("a live import is refused while a holder bypasses the proxy", rig.tool(target, *words), "lease", "proxy"):
        app.move(proxy, overlooked)
        rig.verify("after the refusal")
        rig.succeeds("it runs once the holder uses the proxy", rig.tool(target, *words))
    app.start(target.addresses)
    app.outlast_leases()
    rig.verify("after the import")


def import_zookeeper(rig: Rig) -> None:
    app, names = rig.app, ("ZooKeeper lock", "znodes")
    source = zookeeper_real.Server(rig.run, f"{rig.name}-source").start()
    target = rig.cluster("target").start()
    app.start(Addresses(zookeeper=[source.address]), app.actors(*names)).start(target.addresses)
    cut_over(rig, target, names, ["import", "zookeeper", source.address + ZNODES, "--once", "--lock-timeout=5s"], f"{ZNODES}/lock")


def import_zookeeper_files(rig: Rig) -> None:
    """Sessions come along, so the clients keep running. They also keep their configuration, which has no TLS and no login."""
    app, names = rig.app, ("ZooKeeper lock", "znodes")
    source = zookeeper_real.Server(rig.run, f"{rig.name}-source").start()
    target = rig.cluster("target", plain=True).start()
    app.start(Addresses(zookeeper=[source.address]), app.actors(*names)).start(target.addresses).advance()
    words = ("import", "zookeeper", source.data)
    refused = rig.refuses("the files of a running ZooKeeper are refused", rig.tool(target, *words), "stop")
    source.kill()
    if refused:
        rig.succeeds("they are imported once it has stopped", rig.tool(target, *words))
    member = target.members[0]
    member.stop()
    member.zookeeper_address = source.address
    target.start()
    app.outlast_leases()
    rig.verify("after the import")


def import_consul(rig: Rig) -> None:
    app, names = rig.app, ("Consul lock", "Consul keys")
    source = consul_cluster.Reference(rig.run, 1, ttl_min="1s", name=f"{rig.name}-source").start().members[0].consul_address
    target = rig.cluster("target").start()
    app.start(Addresses(consul=[source]), app.actors(*names)).start(target.addresses)
    cut_over(rig, target, names, ["import", "consul", f"http://{source}"], f"{CONSUL}lock")


class CopyBack:
    """To get a deleted key back, the operator restores a snapshot on a spare machine, and mirrors it to the live cluster."""

    def __init__(self, rig: Rig) -> None:
        self.rig, self.live, self.spare = rig, rig.cluster("live").start(), rig.cluster("spare")
        rig.app.start(self.live.addresses).advance()
        self.live.as_root("put", SETTING, "good")
        self.live.as_root("snapshot", "save", rig.path("backup.db"))
        self.live.as_root("del", SETTING)
        # The locks keep their holders, whose leases will expire on the spare machine.
        for name in ("barrier", "state machine", "group"):
            rig.app.parts[name].advance()
        disasters.restore(self.spare.members, rig.path("backup.db"))
        self.spare.start()

    def mirror(self, *flags: str, copy: str = SETTING) -> Result:
        """Runs the mirror until it refuses, or until it has made the `copy` and the spare machine's leases have expired."""
        rig = self.rig
        words = ("make-mirror", urls(self.live), "--prefix", PREFIX, *login_at("dest", rig.run), *flags)
        command = Command(rig.run, f"{rig.name}{''.join(flags[:1])}", *rig.words(self.spare, words))
        cluster.wait_until("the mirror to copy or to refuse",
                           lambda: command.process.poll() is not None or rig.tool(self.live, "get", copy).status == 0, pause=0.3)
        if command.process.poll() is None:
            rig.app.outlast_leases()
            command.process.send_signal(signal.SIGINT)
        return Result(command.process.wait(60), command.output())


def mirror(rig: Rig) -> None:
    back = CopyBack(rig)
    rig.refuses("a mirror onto the application's keys is refused", back.mirror(), "--dest-prefix")
    rig.succeeds("it copies into an empty prefix", back.mirror("--dest-prefix", "recovered/", copy="recovered/setting"))
    rig.verify("after the mirror")


def mirror_onto_keys(rig: Rig) -> None:
    """The refusal's other advice must not overwrite the barrier's phase or the state machine's record with earlier ones."""
    rig.succeeds("a mirror with --keep-extra runs", CopyBack(rig).mirror("--keep-extra"))
    rig.verify("after the mirror")


def resume(rig: Rig, start: Callable[[], object], lost_since: float, when: str) -> None:
    """Starts a cluster that has gone back in time, under an application that has kept running."""
    rig.app.forgive(lost_since)
    stopped = time.monotonic()
    start()
    rig.app.outlast_leases()
    # These locks were taken after that time. They are free again once their earlier holders' sessions have expired.
    for contest in rig.app.contests:
        if contest.name in ("etcd lock", "Consul lock", "ZooKeeper lock"):
            contest.await_grant(stopped)
    rig.verify(when, locks_may_end=True, expected=SESSIONS_SURVIVE)


def restore(rig: Rig) -> None:
    app, made = rig.app, rig.cluster("main", 3).start()
    app.start(made.addresses).advance()
    saved = time.monotonic()
    rig.succeeds("a snapshot is saved", rig.tool(made, "snapshot", "save", rig.path("backup.db")))
    app.advance()
    disasters.restore(made.members, rig.path("backup.db"))
    resume(rig, made.start_restored, saved, "after the restore")


def recovery(rig: Rig) -> None:
    """The only survivor had been down, so it lacks the latest handover of each lock."""
    app, made = rig.app, rig.cluster("main", 3).start()
    survivor = made.members[2]
    app.start(made.addresses).advance()
    behind = time.monotonic()
    shards.put(survivor.api, b"mark")  # it answers once it has all earlier writes
    survivor.stop()
    app.await_progress().advance()
    disasters.recover(survivor)
    resume(rig, made.start, behind, "after the recovery")


def apply(rig: Rig) -> None:
    """A cluster from `synod init` replaces the member that the application uses, and takes a permission away."""
    app, site = rig.app, apply_site.Site(rig.run, rig.name, [1, 2, 3])
    zookeeper, consul, redis = rig.run.take_ports(3)

    def start(*numbers: int) -> None:
        for number in numbers:
            host = apply_site.host(number)
            site.start(number, more={
                "ETCD_LISTEN_ZOOKEEPER_URLS": f"zks://{host}:{zookeeper}", "ETCD_LISTEN_CONSUL_URLS": f"https://{host}:{consul}",
                "ETCD_LISTEN_REDIS_URLS": f"rediss://{host}:{redis}", "ETCD_CONSUL_SESSION_TTL_MIN": "1s"})

    site.describe([1, 2, 3], f"  app: {{readwrite: [{PREFIX}, {ZNODES}, former/]}}\n")
    start(1, 2, 3)
    rig.succeeds("the cluster is bootstrapped", Result(*site.apply("--bootstrap")))
    site.write("app.token", production.APP.consul_token)
    rig.succeeds("the application gets a Consul token",
                 Result(*site.client("user", "token", "add", "app", "--secret-file", site.path("app.token"))))
    hosts = [apply_site.host(number) for number in (1, 2, 3, 4)]
    app.start(Addresses(*([f"{host}:{port}" for host in hosts] for port in (site.ports[0], zookeeper, consul, redis)),
                        ca=site.path("secrets/client-ca.crt"), user=dataclasses.replace(production.APP, password=site.password("app"))))

    site.describe([2, 3, 4], f"  app: {{readwrite: [{PREFIX}, {ZNODES}]}}\n  web: {{read: [{PREFIX}]}}\n")
    start(4)
    rig.refuses("apply fails while access is no longer listed", Result(*site.apply()), "--prune")
    rig.verify("after apply")
    rig.succeeds("apply --prune runs", Result(*site.apply("--prune")))
    rig.check.equal("it has replaced the member", site.members(at=2), [2, 3, 4])
    rig.verify("after apply --prune")


def upgrade(rig: Rig) -> None:
    app, run, new = rig.app, rig.run, rig.run.server
    run.server = [releases.release(), "serve"]
    try:
        made = rig.cluster("main", 3).start()
    finally:
        run.server = new
    app.start(made.addresses).advance()
    leader = made.leader()
    for member in sorted(made.members, key=lambda member: member is leader):
        if member is leader:
            rig.refuses("the upgrade cannot be finished early", rig.tool(made, "upgrade", "finish"), "release")
            rig.verify("in a cluster of both releases")
        member.stop()
        member.start()
        made.wait_ready()
        app.await_progress()
    rig.succeeds("it is finished once all members run the new release", rig.tool(made, "upgrade", "finish"))
    rig.verify("after the upgrade")


PARTS: dict[str, Callable[[Rig], None]] = {part.__name__: part for part in (
    sabotage, undo, split, split_streams, import_etcd, import_etcd_live, import_zookeeper, import_zookeeper_files, import_consul, mirror,
    mirror_onto_keys, restore, recovery, apply, upgrade)}


def test(run: cluster.Run) -> None:
    check = cluster.Checks()
    bystander.install(run, run.arguments.build or os.path.dirname(run.binary))
    for name in run.arguments.part or PARTS:
        cluster.say(name)
        rig = Rig(run, check, name)
        try:
            PARTS[name](rig)
        except cluster.Unavailable as missing:
            cluster.skip_part(f"{name}: {missing}")
        except clients.reported_errors():
            check(f"{name} runs to its end", False, traceback.format_exc())
        rig.app.stop()
        for process in run.processes:
            process.kill()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--build", help="the CMake build directory that has libsynod (default: the directory of --binary)")
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part; may be repeated")
    cluster.main(test, parser.parse_args())
