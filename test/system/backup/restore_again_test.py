#!/usr/bin/python3
"""A restore is never undone silently, and the advice for an incomplete restore works.

The parts: a restore that is repeated on one member after the other; members that a restore forgot; a sole member that
is restored again after its cluster has grown; the term after each of several restores; and a disk that is too small.
"""
import json
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import production

REFUSAL = "joining it would undo this restore"


def saved(run, name, **shape):
    """A stopped cluster, and its backup with the value "good"."""
    made = run.cluster(name=name, **shape).start()
    made.as_root("put", "k", "good")
    made.as_root("snapshot", "save", os.path.join(made.folder, "backup.db"))
    for member in made.members:
        member.kill()
    return made


def erase(member):
    member.kill()
    shutil.rmtree(member.data)
    with open(member.log_path, "w", encoding="ascii"):
        pass


def restore(members, *flags):
    for member in members:
        made = member.cluster
        erase(member)
        subprocess.run([made.run.binary, "snapshot", "restore", os.path.join(made.folder, "backup.db"), "--name", member.name,
                        "--data-dir", member.data, "--initial-advertise-peer-urls", member.peer_url,
                        "--initial-cluster-token", made.token, *flags,
                        "--initial-cluster", ",".join(f"{each.name}={each.peer_url}" for each in made.founders)],
                       env=made.run.environment(), capture_output=True, check=True)


def serve(members, *flags):
    for member in members:
        member.start(*flags)
    cluster.wait_until("the members serve", lambda: all(member.healthy() for member in members), pause=0.1)


def ask(member, *words):
    made = member.cluster
    done = subprocess.run([made.run.binary, *words, "--endpoints", member.client_url, "--timeout=60s",
                           *made.client_flags(production.ROOT)], env=made.run.environment(), capture_output=True, text=True,
                          check=False)
    return done.stdout + done.stderr


def refuses(member):
    before = member.log_tail(1000).count(REFUSAL)
    member.start()
    cluster.wait_until(f"{member.name} exits or serves", lambda: not member.alive() or member.healthy(), pause=0.1)
    return member.process.poll() == 1 and member.log_tail(1000).count(REFUSAL) > before


def await_log(member, *words):
    cluster.wait_until(f"{member.name} logs {words}", lambda: any(
        all(word in line for word in words) for line in member.log_tail(1000).splitlines()), pause=0.1)


def one_at_a_time(run, check):
    made = saved(run, "rolling")
    one, two, three = made.members
    restore(made.members)
    serve([one, two], "--initial-cluster-without", "m3")
    made.as_root("put", "k", "bad")
    serve([three])
    check("a restored member that the bootstrap skipped joins", "bad" in ask(three, "get", "k"))
    restore([one])
    check("a member that is restored again exits, at every start", refuses(one) and refuses(one), one.log_tail())
    restore([two])
    check("also if the cluster has no quorum", refuses(two), two.log_tail())
    restore([three])
    check("the advice to keep the data has its condition", "still have a quorum" in two.log_tail(1), two.log_tail())
    for member in made.members:
        member.start()
    for member in made.members:
        await_log(member, "stop all members, restore each one into an empty data directory")
        cluster.wait_until("the status agrees", lambda member=member: "restore all again" in ask(member, "status"), pause=0.3)
    restore(made.members)
    one.start()
    two.start()
    await_log(one, "waiting for the remaining initial members")
    serve([three])
    check("the advice restores the backup, although a member starts late", "good" in ask(three, "get", "k"))
    made.stop()


def forgotten(run, check):
    made = saved(run, "forgotten")
    one, two, three = made.members
    restore([one])
    one.start()
    two.start()
    await_log(one, "were not restored", "m2")
    restore([two], "--bump-revision=5", "--mark-compacted")
    two.start()
    await_log(two, "were not restored", "m1")
    erase(three)
    three.start()
    cluster.wait_until("an empty member between two restores runs long enough to repeat its advice", lambda: three.log_tail(
        1000).split("restarting to join")[-1].count("were not restored") >= 2, pause=0.1)
    restore([two, three])
    serve([two, three])
    check("the advice completes the restore", "good" in ask(three, "get", "k"))
    made.stop()


def sole_member(run, check):
    made = saved(run, "sole", size=1, spare=2)
    one, two, three = made.machines
    restore([one])
    serve([one])
    if made.profile:
        made.log_in()
    made.join(two)
    made.join(three)
    made.as_root("put", "k", "bad")
    two.kill()
    three.kill()
    restore([one])
    serve([one])
    one.stop()
    serve([two, three])
    one.joined = made.machines
    one.start()
    await_log(one, "established TCP streaming connection")
    warning = "an unknown member of this cluster keeps connecting"
    cluster.wait_until("warnings of the former members, although they are connected", lambda: one.log_tail(1000).split(
        "established TCP streaming connection", 1)[1].count(warning) >= 1, pause=0.1)
    check("a sole member takes nothing from its former cluster", "good" in ask(one, "get", "k"), one.log_tail())
    cluster.wait_until("the status warns", lambda: "may serve a second cluster" in ask(one, "status"), pause=0.3)
    made.stop()


def terms(run, check):
    """Patroni rejects a lower term than it has seen."""
    made = saved(run, "terms")
    seen = 0
    for engine in cluster.ENGINES:
        restore(made.members, "--engine", engine)
        serve(made.members)
        made.members[0].kill()
        made.members[0].start()
        made.as_root("put", "k", engine)
        term = json.loads(ask(made.members[1], "get", "k", "--json"))["header"]["term"]
        check(f"{engine}: the term exceeds all earlier terms", term > seen, term)
        seen = term
    made.stop()


def small_disk(run, check):
    made = saved(run, "small", size=1)
    command = [run.binary, "snapshot", "restore", os.path.join(made.folder, "backup.db"), "--data-dir", made.members[0].data]
    script = 'mount -t tmpfs -o size=8k none "$0" && echo full >"$0/lost+found" || exit 77; exec "$@"'
    done = subprocess.run(["unshare", "-m", "sh", "-c", script, made.members[0].data, *command], capture_output=True, text=True,
                          env=run.environment(), check=False)
    if done.returncode == 77 or done.stderr.startswith("unshare"):
        cluster.skip_part("a restore onto a small disk: it needs to mount a file system")
    else:
        check("a restore names the space that it needs", done.returncode == 1 and "it needs 1 MiB" in done.stderr, done)


def test(run):
    check = cluster.Checks()
    cluster.side_by_side([lambda part=part: part(run, check) for part in (one_at_a_time, forgotten, sole_member, terms, small_disk)], 300)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args(sys.argv[1:]))
