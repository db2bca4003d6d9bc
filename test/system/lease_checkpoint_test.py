#!/usr/bin/python3
"""Lease checkpoints survive leader changes, restarts and backups, and a renewal clears them. They are off by default.

etcd's flags alone raise the cluster version only at bootstrap, and a restore raises it only on request.
"""
import os
import shutil
import signal
import subprocess
import time

import cluster
import etcd_api as api
import fixture
import foreign

TTL = 3600
SNAPSHOTS = ["--snapshot-count", "5", "--value-compression", "off"]  # compression would raise the version
FAST = ["--lease-checkpoint-interval", "200ms", *SNAPSHOTS]
FLAG = "--experimental-enable-lease-checkpoint"
REMEDY = "also give all members --lease-checkpoint-interval"
GATES = ["--feature-gates", "StopGRPCServiceOnDefrag=true, LeaseCheckpoint = True,LeaseCheckpointPersist=true"]
IDLE, RENEWED = 1, 2
RESTORED = 2  # the cluster version at which 0.2 restores the same backup, which holds commit timestamps


def left(member, lease):
    return member.api.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=lease), timeout=60, wait_for_ready=True).TTL


def grant(member, lease):
    member.api.LeaseGrant(api.LeaseGrantRequest(ID=lease, TTL=TTL), timeout=60)


def synod(run, *words):
    subprocess.run([run.binary, *words], check=True, capture_output=True, timeout=120)


def lease_record(lease, remaining):
    """leasepb.Lease as a backup holds it. Both times take 2 bytes as varints."""
    return bytes([8, lease, 16, TTL & 127 | 128, TTL >> 7, 24, remaining & 127 | 128, remaining >> 7])


def await_checkpoint(run, member, lease, most):
    """Waits until a backup has a RemainingTTL of at most `most` seconds for the lease. Returns the backup's path."""
    path = os.path.join(member.cluster.folder, "backup.db")

    def recorded():
        synod(run, "snapshot", "save", path, "--endpoints", member.endpoint)
        with open(path, "rb") as file:
            content = file.read()
        return any(lease_record(lease, remaining) in content for remaining in range(most - 120, most + 1))
    cluster.wait_until(f"a checkpoint of lease {lease}", recorded, pause=0.3)
    return path


def restore_member(program, path, member, *flags):
    peers = ",".join(f"{peer.name}={peer.advertised}" for peer in member.cluster.members)
    subprocess.run([*program, "snapshot", "restore", path, "--data-dir", member.data, "--name", member.name, "--initial-cluster", peers,
                    "--initial-advertise-peer-urls", member.advertised, "--initial-cluster-token", member.cluster.token, *flags],
                   check=True, capture_output=True, timeout=120)


def restore(program, path, made, *flags):
    restore_member(program, path, made.members[0], *flags)
    return made.start().members[0]


def failover(run, check):
    made = run.cluster(extra=GATES + FAST).start()
    old = made.leader()
    other = next(member for member in made.members if member is not old)
    grant(other, IDLE)
    grant(other, RENEWED)
    backup = await_checkpoint(run, other, RENEWED, TTL - 4)
    asked = time.monotonic()
    renewal = next(other.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=RENEWED)]), timeout=60))
    check.equal("a renewal gives the full TTL", renewal.TTL, TTL)
    made.leader().kill()
    survivor = made.leader()
    check("a new leader continues from the checkpoint", TTL - 300 < left(survivor, IDLE) <= TTL - 4)
    check("the renewal has cleared the checkpoint", left(survivor, RENEWED) + 1 >= TTL - (time.monotonic() - asked))
    for member in made.members:
        member.kill()
    made.extra = []
    made.start()
    check("checkpoints survive a restart, even without the flags", TTL - 300 < left(other, IDLE) <= TTL - 4)
    with open(other.log_path, encoding="utf-8") as file:
        ignored = [line for line in file if "no effect" in line]
    check("only the other gate is reported as ignored", len(ignored) == 1 and "StopGRPCServiceOnDefrag" in ignored[0], ignored)
    made.stop()
    return backup


def restored(run, check, backup, name):
    made = run.cluster(size=1, name=name)
    member = restore([run.binary], backup, made, "--lease-checkpoints")
    check(f"{name}: a restored lease continues from RemainingTTL", TTL - 600 < left(member, IDLE) <= TTL - 4)
    member.stop()
    check.equal(f"{name}: the cluster version admits checkpoints", fixture.formats(member)["cluster version"], [4])


def restored_without(run, check, backup):
    member = restore([run.binary], backup, run.cluster(size=1, name="plain"))
    member.stop()
    check.equal("a restore without the flag has the earlier version", fixture.formats(member)["cluster version"], [RESTORED])
    made = run.cluster(size=2, name="unequal")
    restore_member([run.binary], backup, made.members[0])
    restore_member([run.binary], backup, made.members[1], "--lease-checkpoints")
    for member in made.members:
        member.start()
    cluster.wait_until("members that were restored differently refuse each other",
                       lambda: any("another cluster" in member.log_tail(1000) for member in made.members))
    made.stop()


def imported(run, check, backup):
    """A directory that etcd's tool restored keeps RemainingTTL only if the member has checkpoints turned on."""
    for name, flags, version in (("import-off", [], RESTORED), ("import-on", [FLAG], 4)):
        member = restore(["etcdctl"], backup, run.cluster(size=1, name=name, extra=flags))
        member.stop()
        check.equal(f"{name}: cluster version", fixture.formats(member)["cluster version"], [version])


def version_of(member):
    """Stops the member once it has held a lease for a second, and returns its cluster version."""
    lease = member.api.LeaseGrant(api.LeaseGrantRequest(TTL=TTL), timeout=60, wait_for_ready=True).ID
    cluster.wait_until("a second of the lease has passed", lambda: left(member, lease) < TTL - 1)
    slot = member.status(30).raftAppliedIndex

    def snapshot_taken():
        member.api.Put(api.PutRequest(key=b"k"), timeout=30)
        return fixture.newest_snapshot(member)[0] > slot
    cluster.wait_until("a snapshot", snapshot_taken)
    member.stop(signal.SIGTERM)
    return fixture.formats(member)["cluster version"]


def warnings(member):
    return member.log_tail(10000).count(REMEDY)


def replace_disk(made, member):
    """Starts the member on an empty disk with etcd's flag, and makes it the leader."""
    member.stop()
    shutil.rmtree(member.data)
    member.start(FLAG)
    cluster.wait_until(f"{member.name} votes again", lambda: not getattr(member.status(), "isLearner", True))
    made.wait_ready()
    made.make_leader(member)


def existing_cluster(run, check):
    made = run.cluster(name="existing", extra=SNAPSHOTS).start()
    one, two, _ = made.members
    replace_disk(made, one)
    check.equal("a member that replaces a lost disk does not raise the version", version_of(one), [1])
    check.equal("it names the remedy once", warnings(one), 1)
    made.stop()
    made.extra = [FLAG, *SNAPSHOTS]
    made.start()
    check.equal("etcd's flag alone does not raise the version", version_of(two), [1])
    check.equal("each member names the remedy once", warnings(two), 1)
    made.stop()
    made.extra = [FLAG, *FAST]
    made.start()
    check.equal("with the interval it does, without a warning", (version_of(two), warnings(two)), ([4], 1))
    made.stop()


def new_cluster(run, check):
    made = run.cluster(name="new", extra=[FLAG, *SNAPSHOTS]).start()
    one, two, _ = made.members
    check.equal("etcd's flag raises the version at bootstrap", version_of(one), [4])
    made.stop()
    made.start()
    replace_disk(made, two)
    check.equal("and stays in effect after a restart and on an empty disk", (version_of(two), warnings(one), warnings(two)), ([4], 0, 0))
    made.stop()


def through_etcd(run, check, backup):
    """etcd continues from Synod's RemainingTTL, and Synod from the one in etcd's backup."""
    member = restore(foreign.etcdutl(), backup, run.cluster(size=1, name="etcd", server=foreign.etcd()))
    check("etcd continues from RemainingTTL", TTL - 300 < left(member, IDLE) <= TTL - 4)
    theirs = os.path.join(member.cluster.folder, "theirs.db")
    synod(run, "snapshot", "save", theirs, "--endpoints", member.endpoint)
    restored(run, check, theirs, "from-etcd")


def test(run):
    check = cluster.Checks()
    backup = failover(run, check)
    restored(run, check, backup, "restored")
    restored_without(run, check, backup)
    if shutil.which("etcdctl"):
        imported(run, check, backup)
    else:
        cluster.skip_part("etcdctl is not installed")
    gate_off = "--feature-gates=LeaseCheckpoint=false,LeaseCheckpoint=true,LeaseCheckpoint=false"
    for name, flags in (("default", []), ("gate-off", [gate_off, f"{FLAG}-persist"])):
        member = run.cluster(size=1, name=name, extra=flags + FAST).start().members[0]
        check.equal(f"{name}: cluster version", version_of(member), [1])
    existing_cluster(run, check)
    new_cluster(run, check)
    if run.arguments.current:
        through_etcd(run, check, backup)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--current", action="store_true", help=f"also exchange backups with etcd {foreign.ETCD}")
    cluster.main(test, parser.parse_args())
