"""The suites for large data: values of 10 KB, gigabytes per member, and the cost of TLS.

Sizes are decimal. Every suite checks the free memory and disk space first, and deletes its data even if it fails.
"""
import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

import cluster
import etcd_api as api
import generators
import grpc  # type: ignore[import]
import meter
import suites
import systems
from table import Table
from tls_setup import Authority, peer_flags

MB = 10**6
VALUE = 10_000
CONNECTIONS, STREAMS = 8, 8
SHAPE = suites.shape_name(CONNECTIONS, STREAMS)
PREFIX = b"bench/"
PATIENCE_S = 900  # for anything that should take about a minute
BACKLOG = "synod_store_compression_backlog_bytes"
PHYSICAL = "etcd_mvcc_db_total_size_in_bytes"

Figures = dict[str, Any]


class Variant(NamedTuple):
    label: str
    system: str
    flags: tuple[str, ...] = ()


def variants(run: cluster.Run, options: argparse.Namespace) -> list[Variant]:
    found = [Variant(name, name) for name in suites.beside_etcd(options)]
    found.insert(1, Variant("synod, compression off", "synod", ("--value-compression", "off")))
    return found


def data_size(options: argparse.Namespace, full: int) -> int:
    return int(options.megabytes * MB) if options.megabytes else full


def require(run: cluster.Run, suite: str, memory: float, disk: float) -> None:
    if why := meter.shortage(run.folder, memory + meter.RESERVE, disk + meter.RESERVE):
        raise cluster.Failure(f"{suite} {why}")


@contextlib.contextmanager
def running(system: systems.EtcdLike) -> Iterator[systems.EtcdLike]:
    """After a failure, keeps the logs but not the data."""
    try:
        yield system
    except BaseException:
        for member in system.members:
            cluster.say(f"{system.name} {member.name}, exit status {member.process.poll()}:\n{member.log_tail(3)}")
            member.kill()
            shutil.rmtree(member.data, ignore_errors=True)
        raise
    system.stop()


def start(run: cluster.Run, variant: Variant, quota: int, size: int = 3) -> contextlib.AbstractContextManager[systems.EtcdLike]:
    return running(systems.start(run, variant.system, size=size, extra=[*variant.flags, "--quota-backend-bytes", str(quota)]))


@contextlib.contextmanager
def metered(system: systems.EtcdLike) -> Iterator[meter.Meter]:
    peaks = meter.Meter(system.members)
    peaks.start()
    try:
        yield peaks
        peaks.sample()
    finally:
        peaks.ended.set()
        peaks.join()


def put(system: systems.EtcdLike, values: str, keys: int, total: int, *flags: str, may_refuse: bool = False) -> Figures:
    """Puts through the running members. Returns the series of `synod bench`."""
    endpoints = ",".join(member.endpoint for member in system.cluster.living())
    command = [system.run.binary, "bench", "put", "--endpoints", endpoints, "--connections", str(CONNECTIONS),
               "--streams", str(STREAMS), "--values", values, "--value-size", str(VALUE), "--keys", str(keys),
               "--total", str(total), "--timeout", "60s", "--json", "--quiet", *flags]
    done = subprocess.run(command, capture_output=True, text=True, env=system.run.environment(), check=False)
    if not done.stdout:
        raise cluster.Failure(f"{' '.join(command)}: {done.stderr[-500:]}")
    report = json.loads(done.stdout)
    if not report["operations"] or (not may_refuse and (report["errors"] or not report["complete"])):
        raise cluster.Failure(f"{' '.join(command)}: {report['errors'] or 'no put succeeded for 15 s'}")
    [series] = report["operations"].values()
    return dict(series)


def await_compression(system: systems.EtcdLike) -> None:
    system.cluster.settle()
    cluster.wait_until("an empty compression backlog",
                       lambda: not any(systems.metrics(member.endpoint).get(BACKLOG) for member in system.members), PATIENCE_S, 0.1)


def key_of(number: int, prefix: bytes = PREFIX) -> bytes:
    return prefix + b"%010d" % number


def call(member: cluster.Member, method: str, timeout: float = 60, **fields: Any) -> Any:
    request = api.MESSAGES[api.METHODS[method][1]](**fields)
    return getattr(member.api, method)(request, timeout=timeout, wait_for_ready=True)


def reads(member: cluster.Member) -> bool:
    """Whether a linearizable read succeeds."""
    if not member.alive():
        raise cluster.Failure(f"{member.name} has ended")
    try:
        call(member, "Range", timeout=0.25, key=key_of(0))
    except grpc.RpcError:
        return False
    return True


def check_count(member: cluster.Member, keys: int) -> None:
    count = call(member, "Range", key=PREFIX, range_end=api.prefix_end(PREFIX), count_only=True).count
    if count != keys:
        raise cluster.Failure(f"{member.name} has {count:,} keys instead of {keys:,}")


def first_and_last(member: cluster.Member, key: bytes) -> tuple[bytes, bytes]:
    """The oldest and the newest value of a key."""
    [last] = call(member, "Range", key=key).kvs
    [first] = call(member, "Range", key=key, revision=last.create_revision).kvs
    return first.value, last.value


# --- large-store -------------------------------------------------------------------------------------


def check_against_generator(system: systems.EtcdLike, keys: int) -> None:
    """The same seed repeats the first puts under another prefix, so this also finds damage from before the restart."""
    put(system, "pods", keys, keys, "--sequential", "--prefix", "check/")
    for number in range(keys):
        stored, fresh = (first_and_last(system.members[0], key_of(number, prefix))[0] for prefix in (PREFIX, b"check/"))
        if stored != fresh:
            raise cluster.Failure(f"the first version of {key_of(number).decode()} differs from the value that was put")


def large_store(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    size = data_size(options, 30_000 * MB)
    keys = size // VALUE // 2
    quota = max(size * 8 // 30, 256 * MB)
    require(run, "large-store", memory=1.3 * quota, disk=4 * quota)
    with start(run, Variant("synod", "synod"), quota, size=1) as system, metered(system) as peaks:
        [member] = system.members
        peaks.enter(f"loading {2 * keys:,} pods")
        load = put(system, "pods", keys, 2 * keys, "--sequential")
        peaks.enter("waiting for compression")
        await_compression(system)
        sizes = systems.metrics(member.endpoint)
        samples = {key: first_and_last(member, key) for key in map(key_of, range(keys - 1, -1, -max(1, keys // 500)))}
        written, loaded = meter.written_bytes([member]), meter.peak_resident(member)
        peaks.enter("restarting")
        member.stop(seconds=PATIENCE_S)
        meter.drop_page_cache(member)
        began = time.monotonic()
        member.start()
        cluster.wait_until("a linearizable read", lambda: reads(member), PATIENCE_S)
        restart_s = time.monotonic() - began
        peaks.enter("checking keys and values")
        await_compression(system)
        check_count(member, keys)
        for key, values in samples.items():
            if first_and_last(member, key) != values:
                raise cluster.Failure(f"the restart changed a value of {key.decode()}")
        restarted = meter.peak_resident(member)
        check_against_generator(system, min(keys, 200))
    table = Table("large-store", f"One member, {keys:,} pods of 10 KB, each written twice; quota {quota / 1e9:.2f} GB",
                  [("what", "measurement", ""), ("synod", "Synod", ">")])
    for what, figure in (("load, puts/s", f"{load['per_second']:,.0f}"),
                         ("load, p99 ms", f"{load['p99_us'] / 1000:.1f}"),
                         ("logical size, GB", f"{sizes.get('synod_store_logical_bytes', sizes[PHYSICAL]) / 1e9:.2f}"),
                         ("physical size, GB", f"{sizes[PHYSICAL] / 1e9:.2f}"),
                         ("peak resident memory, GB", f"{loaded / 1e9:.2f}"),
                         ("peak disk use, GB", f"{peaks.disk[member] / 1e9:.2f}"),
                         ("bytes written per byte put", f"{written / (2 * keys * VALUE):.2f}"),
                         ("restart with a cold page cache, s", f"{restart_s:.1f}"),
                         ("peak resident memory of the restart, GB", f"{restarted / 1e9:.2f}")):
        table.add(what=what, synod=figure)
    return [table]


# --- large-catch-up ----------------------------------------------------------------------------------

# Both systems connect to their peers once they have loaded their own data. etcd 3.4 uses the longer wordings.
STARTED = "established (a )?TCP streaming connection"
INSTALLED = "installed a snapshot|applied snapshot|finished applying incoming snapshot"
BACKUP_PUTS_PER_S = 2000
ETCD_SNAPSHOT_COUNT = 10_000  # the default since etcd 3.6
BEHIND_PUTS = 16_000  # more than that and the 5,000 entries that etcd keeps; Synod keeps less


class Churn:
    """Overwrites random keys in batches, and compacts after each. A store that is at its quota may refuse puts."""

    def __init__(self, system: systems.EtcdLike, keys: int, headroom: int) -> None:
        self.system, self.keys = system, keys
        self.batch = headroom // 4 // VALUE
        self.batches = self.done = self.refused = 0
        self.progress = time.monotonic()

    def step(self, rate: int = 0) -> None:
        self.batches += 1
        series = put(self.system, "random", self.keys, min(self.batch, rate or self.batch),
                     "--seed", str(1 + self.batches), "--rate", str(rate), may_refuse=True)
        self.done += series["done"]
        self.refused += series["errors"]
        leader = self.system.cluster.leader()
        status = call(leader, "Status")
        if any("NOSPACE" in error for error in status.errors):
            raise cluster.Failure(f"{leader.name} reports {list(status.errors)} with {status.dbSize:,} bytes stored")
        if series["done"]:
            self.progress = time.monotonic()
            call(leader, "Compact", revision=status.header.revision)
        elif time.monotonic() > self.progress + 120:
            raise cluster.Failure("every put has been refused for 120 s")
        if series["errors"]:
            time.sleep(0.5)


def backup_seconds(system: systems.EtcdLike, churn: Churn) -> float | None:
    """None if the member cancels the backup, as Synod does when it blocks a compaction that the quota requires."""
    path = os.path.join(system.cluster.folder, "backup", "backup.db")
    os.mkdir(os.path.dirname(path))
    began = time.time()
    saving = system.run.spawn([system.run.binary, "snapshot", "save", path, "--timeout", "120s", "--endpoints",
                               system.cluster.leader().endpoint], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        while saving.poll() is None:
            churn.step(BACKUP_PUTS_PER_S)
        if saving.returncode == 0:
            return os.stat(path).st_ctime - began  # of its rename, which a batch of puts may outlast
        error = saving.stderr.read().strip()
        if "quota" not in error:
            raise cluster.Failure(f"synod snapshot save: {error}")
        cluster.say(f"  {error}")
        return None
    finally:
        saving.kill()
        shutil.rmtree(os.path.dirname(path))


def outrun_log(system: systems.EtcdLike, churn: Churn) -> None:
    """Writes until the running members have trimmed the entries that a stopped member needs."""
    goal = churn.done + BEHIND_PUTS
    while churn.done < goal:
        churn.step()
    if system.name == "synod":
        slot = call(system.cluster.leader(), "Status").raftAppliedIndex
        goal = churn.done + 4 * churn.keys + BEHIND_PUTS
        while any(systems.metrics(member.endpoint)["synod_snapshot_slot"] < slot for member in system.cluster.living()):
            if churn.done > goal:
                raise cluster.Failure("no snapshot was published while the data was overwritten 4 times")
            churn.step()
        time.sleep(1)  # the trim follows the next sync


def catch_up_seconds(member: cluster.Member) -> tuple[float, float]:
    """Until a linearizable read succeeds: from the start of the process, and from the end of its own start-up."""
    offset = os.path.getsize(member.log_path)

    def logged(pattern: str) -> bool:
        if not member.alive():
            raise cluster.Failure(f"{member.name} has ended")
        with open(member.log_path, "rb") as file:
            file.seek(offset)
            return re.search(pattern, file.read().decode(errors="replace")) is not None
    began = time.monotonic()
    member.start()
    cluster.wait_until(f"{member.name} to connect to a peer", lambda: logged(STARTED), PATIENCE_S)
    started = time.monotonic()
    cluster.wait_until(f"a linearizable read from {member.name}", lambda: reads(member), PATIENCE_S)
    ended = time.monotonic()
    cluster.wait_until(f"{member.name} to log that it installed a snapshot", lambda: logged(INSTALLED), 10)
    return ended - began, ended - started


def catch_up(run: cluster.Run, name: str, keys: int, quota: int) -> dict[str, str]:
    # etcd's file has more overhead, and grows with every put during a backup.
    variant = Variant(name, name, ("--snapshot-count", str(ETCD_SNAPSHOT_COUNT)) if name == "etcd" else ())
    with start(run, variant, quota if name == "synod" else 4 * quota + 1000 * MB) as system, metered(system) as peaks:
        peaks.enter(f"{name}: loading {keys:,} values")
        put(system, "random", keys, keys, "--sequential")
        churn = Churn(system, keys, quota - keys * VALUE)
        peaks.enter(f"{name}: backup during overwrites")
        backup_s = backup_seconds(system, churn)
        leader = system.cluster.leader()
        other, returning = (member for member in system.members if member is not leader)
        check_count(returning, keys)
        peaks.enter(f"{name}: overwriting without {returning.name}")
        returning.stop(seconds=PATIENCE_S)
        outrun_log(system, churn)
        peaks.enter(f"{name}: {returning.name} catches up")
        total_s, after_start_s = catch_up_seconds(returning)
        check_count(returning, keys)

    def share(size: int) -> str:
        return f"{size / 1e9:.2f} ({size / quota:.2f})"
    return {"backup, s": "cancelled" if backup_s is None else f"{backup_s:.1f}",
            "overwrites that failed": f"{churn.refused:,} of {churn.done + churn.refused:,}",
            "peak resident GB, leader": share(peaks.resident[leader]),
            "peak resident GB, other follower": share(peaks.resident[other]),
            "peak resident GB, returning follower": share(peaks.resident[returning]),
            "peak GB without mapped files, any member": share(max(peaks.anonymous.values())),
            "peak disk GB, any member": share(max(peaks.disk.values())),
            "catch-up from process start, s": f"{total_s:.1f}",
            "catch-up after its own start-up, s": f"{after_start_s:.1f}"}


def large_catch_up(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    size = data_size(options, 3 << 30)
    quota = size + max(size // 5, 64 * MB)
    require(run, "large-catch-up", memory=4.5 * quota, disk=11.5 * quota)
    found = {}
    for name in suites.beside_etcd(options):
        found[name] = catch_up(run, name, size // VALUE, quota)
        cluster.say("\n".join(f"  {name}: {what}: {figure}" for what, figure in found[name].items()))
    table = Table("large-catch-up", f"Three members, {size / 1e9:.2f} GB of random 10 KB values, through a backup and a snapshot "
                  f"installation; in brackets, multiples of Synod's quota of {quota / 1e9:.2f} GB",
                  [("what", "measurement", ""), ("synod", "Synod", ">"), ("etcd", "etcd", ">")])
    for what in found["synod"]:
        table.add(what=what, **{name: figures[what] for name, figures in found.items()})
    return [table]


# --- large-puts, large-gets and tls ------------------------------------------------------------------

RATE_COLUMNS = [("system", "system", ""), ("per_second", "per second", ",.0f"), ("ratio", "Synod's speedup", ".2f"),
                ("p50_ms", "p50 (ms)", ".2f"), ("p99_ms", "p99 (ms)", ".2f"), ("cpu_us", "server CPU per request (µs)", ",.0f")]


class Samples:
    """The figures of every round, by load and system."""

    def __init__(self) -> None:
        self.found: dict[str, dict[str, list[Figures]]] = {}

    def add(self, load: str, system: str, figures: Figures) -> None:
        self.found.setdefault(load, {}).setdefault(system, []).append(figures)
        cluster.say(f"  {load}, {system}: {figures['per_second']:,.0f}/s")

    def medians(self, table: Table) -> list[Table]:
        for load, by_system in self.found.items():
            own = suites.median(by_system["synod"], "per_second")
            for system, rounds in by_system.items():
                row = {key: suites.median(rounds, key) for key, _, _ in table.columns if key in rounds[0]}
                table.add(load=load, system=system, ratio=suites.ratio(own, row["per_second"]), **row)
        return [table]


def stored_mb(system: systems.EtcdLike) -> float:
    return float(systems.metrics(system.members[0].endpoint)[PHYSICAL] / MB)


def sustained_puts(system: systems.EtcdLike, values: str, total: int) -> Figures:
    """CPU time and disk writes include the compression that is left after the last put."""
    spent, written = generators.Spent(system), meter.written_bytes(system.members)
    series = put(system, values, total // 2, total, "--sequential")
    await_compression(system)
    return {**generators.figures(series, spent, 1), "stored": stored_mb(system),
            "written": (meter.written_bytes(system.members) - written) / (len(system.members) * total * VALUE)}


def large_puts(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    size = data_size(options, 1000 * MB)
    require(run, "large-puts", memory=5 * size, disk=12 * size)
    samples = Samples()
    for _ in range(options.rounds):
        for values in ("pods", "random"):
            for variant in variants(run, options):
                with start(run, variant, 4 * size + 1000 * MB) as system:
                    samples.add(values, variant.label, sustained_puts(system, values, size // VALUE))
    return samples.medians(Table(
        "large-puts", f"{size // VALUE:,} puts of 10 KB, each key twice, {SHAPE}, three members; medians of {options.rounds}",
        [("load", "values", ""), *RATE_COLUMNS, ("written", "disk bytes per byte put", ".2f"), ("stored", "stored (MB)", ",.0f")]))


def large_gets(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    size = data_size(options, 200 * MB)
    keys = size // VALUE
    require(run, "large-gets", memory=5 * size, disk=12 * size)
    samples = Samples()
    for _ in range(options.rounds):
        for variant in variants(run, options):
            with start(run, variant, 4 * size + 1000 * MB) as system:
                put(system, "pods", keys, keys, "--sequential")
                await_compression(system)
                stored = stored_mb(system)
                if variant.label == "synod" and stored * MB > size / 2:
                    raise cluster.Failure(f"{size / MB:.0f} MB of pods take {stored:.0f} MB, so they are not stored compressed")
                for shape in ((1, 1), (CONNECTIONS, STREAMS)):
                    figures = generators.synod_bench(run, system, ("get", *shape), options.seconds, "--keys", str(keys))
                    samples.add(f"linearizable get {suites.shape_name(*shape)}", variant.label, {**figures, "stored": stored})
    return samples.medians(Table("large-gets", f"Gets of {keys:,} pods of 10 KB, three members; medians of {options.rounds}",
                                 [("load", "load", ""), *RATE_COLUMNS, ("stored", "stored (MB)", ",.0f")]))


class Secured(systems.EtcdLike):
    """Mutual TLS between members and for the load. The harness keeps its plaintext port for health checks."""

    def __init__(self, run: cluster.Run, name: str, authority: Authority, extra: list[str], binary: str | None = None) -> None:
        self.urls = [f"https://127.0.0.1:{port}" for port in run.take_ports(3)]
        super().__init__(run, name, extra=[*extra, *peer_flags(authority, "member"), "--client-cert-auth",
                                           "--trusted-ca-file", authority.path, "--cert-file", authority.file("member"),
                                           "--key-file", authority.file("member", "key")], binary=binary)

    def launch(self) -> None:
        for member in self.members:
            member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
        for member, url in zip(self.members, self.urls):
            # A repeated flag adds to Synod's list, but replaces etcd's.
            member.start("--listen-client-urls", url if self.name == "synod" else f"{member.client_url},{url}")
        self.cluster.wait_ready()

    @property
    def endpoints(self) -> str:
        return ",".join(self.urls)


def tls(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    most = 200 * MB * (options.seconds + generators.WARMUP_S)  # what a fast machine stores in one round
    require(run, "tls", memory=3 * most, disk=9 * most)
    authority = Authority(run.folder, "authority")
    authority.issue("member")
    client = ["--cacert", authority.path, *authority.issue("client")]
    extra = ["--quota-backend-bytes", str(8 * most)]
    loads = [("256 B", (1, 1), ["--value-size", "256"]), ("256 B", (100, 1), ["--value-size", "256"]),
             ("10 KB", (CONNECTIONS, STREAMS), ["--value-size", str(VALUE), "--values", "random"])]
    samples = Samples()
    for _ in range(options.rounds):
        for name in suites.beside_etcd(options):
            for secure in (False, True):
                with running(Secured(run, name, authority, extra) if secure else systems.start(run, name, extra=extra)) as system:
                    for size, shape, flags in loads:
                        figures = generators.steady(run, system, ("put", *shape), options.seconds, *flags, *(client if secure else []))
                        samples.add(f"{size}, {suites.shape_name(*shape)}", f"{name}, TLS" if secure else name, figures)
    return samples.medians(Table("tls", "Puts without TLS, and with mutual TLS for clients and peers, three members; "
                                 f"medians of {options.rounds}", [("load", "load", ""), *RATE_COLUMNS]))


SUITES = {"large-store": large_store, "large-catch-up": large_catch_up, "large-puts": large_puts, "large-gets": large_gets,
          "tls": tls}
ONLY_BY_NAME = ("large-store", "large-catch-up")
