#!/usr/bin/python3
"""What people do with the disks of members, with real processes: a member whose directory is put back
as it was earlier, is empty, is another member's, or has a flipped bit, neither invents nor loses a
write; it says what is wrong, learns everything from the others, and gets its vote back by itself. Two
empty directories make no cluster beside a third one that has the data.
"""
import glob
import os
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))


import cluster
import etcd_api as api
from etcd_keys import fails_to_put, get, put
from member_process import says


def recoveries(member):
    """A member recovers its vote from its peers' reports, or through the log if those are slow."""
    log = member.log_tail(400)
    return log.count("it has its vote back") + log.count("the log gives this member its vote")


def flip(path, at):
    """One bit of a file."""
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)
        file.seek(at)
        file.write(bytes([byte[0] ^ 4]))


def votes(made, check, member, story):
    """With one of the others dead, writes go on only if this member has a vote."""
    cluster.wait_until(f"{member.name} has its vote", lambda: recoveries(member))
    other = next(m for m in made.members if m is not member)
    other.kill()
    cluster.wait_until("a leader", made.leader_now)
    check(f"{story}: it votes again", put(member, b"after", story.encode()) > 0)
    other.start()
    made.wait_ready()


def older_copy(run, check):
    made = run.cluster(name="older-copy").start()
    m1, _, m3 = made.members
    put(m1, b"first", b"1")
    m3.stop()
    copy = m3.data + "-copy"
    shutil.copytree(m3.data, copy)
    for number in range(200):
        put(m1, b"many%03d" % number, b"x" * 100000)
    m3.start()
    made.wait_ready()
    before = [put(m3, b"before%d" % i, b"1") for i in range(6)]
    m3.stop()
    shutil.rmtree(m3.data)
    shutil.copytree(copy, m3.data)
    m3.start()
    made.wait_ready()
    after = [put(m3, b"after%d" % i, b"2") for i in range(6)]
    check("no revision is given twice", not set(before) & set(after), f"{before} {after}")
    for i in range(6):
        for member in made.members:
            if get(member, b"after%d" % i) != (after[i], b"2"):
                check(f"what it acknowledged is there, read through {member.name}", False)
    check("what it acknowledged is there", True)
    check("it says that its directory is old",
          says(m3, "data directory is older than the state that a peer has seen"), m3.log_tail())
    votes(made, check, m3, "an older copy")
    made.stop()


def empty_directories(run, check):
    made = run.cluster(name="empty").start()
    m1, m2, m3 = made.members
    revision = put(m1, b"kept", b"1")
    for _ in range(10):  # a member that is alone knows of the last ones only that they were accepted
        put(m1, b"more", b"1")
    made.settle()
    for member in (m1, m2):
        member.kill()
        shutil.rmtree(member.data)
    m3.kill()
    m1.start()
    m2.start()
    cluster.wait_until("they say for whom they wait", lambda: says(m1, "waiting for the remaining initial members")
                       and m3.name in m1.log_tail() and says(m2, "waiting for the remaining initial members"))
    check("two empty members make no cluster without the third", fails_to_put(m1))
    m3.start()
    cluster.wait_until("they know that there is a cluster",
                       lambda: says(m1, "the cluster exists") and says(m2, "the cluster exists"))
    check("nor beside the third, which has the data", fails_to_put(m2))
    cluster.wait_until("they say that too few remember", lambda: says(m1, "none of them can vote"))
    with api.Api(m3.endpoint) as one:
        kept = one.Range(api.RangeRequest(key=b"kept", serializable=True), timeout=20).kvs
    check("the data is still there", kept and kept[0].mod_revision == revision)
    made.stop()


def one_lost(run, check):
    made = run.cluster(name="one-lost").start()
    m1, m2, _ = made.members
    put(m1, b"kept", b"1")
    m2.kill()
    shutil.rmtree(m2.data)
    m2.start()
    made.wait_ready()
    check("it serves what the others have", get(m2, b"kept") is not None)
    votes(made, check, m2, "a lost disk")
    m2.kill()
    shutil.rmtree(os.path.join(m2.data, "log"))
    before = recoveries(m2)
    m2.start()
    made.wait_ready()
    cluster.wait_until("again", lambda: recoveries(m2) > before)
    check("so it does when only its log is gone", True)
    made.stop()


def flipped_bit(run, check):
    made = run.cluster(name="flipped").start()
    m1, m2, m3 = made.members
    for number in range(50):
        put(m1, b"k%d" % number, b"x" * 1000)
    m2.kill()
    log = os.path.join(m2.data, "log", "0000000000000001.log")
    flip(log, 4200)
    m2.start()
    made.wait_ready()
    check("it says which byte is damaged", says(m2, "log/0000000000000001.log, byte"), m2.log_tail())
    check("it has everything", get(m2, b"k49") is not None)
    votes(made, check, m2, "a flipped bit")
    left = glob.glob(os.path.join(m2.data, "damaged", "*"))
    check("what was damaged is given up only then", not left, left)
    m3.kill()
    flip(os.path.join(m3.data, "identity"), 30)
    m3.start()
    made.wait_ready()
    votes(made, check, m3, "a damaged identity")
    made.stop()


def wrong_directory(run, check):
    made = run.cluster(name="wrong").start()
    m1, _, m3 = made.members
    put(m1, b"kept", b"1")
    m1.stop()
    m3.kill()
    shutil.rmtree(m3.data)
    shutil.copytree(m1.data, m3.data)
    m1.start()
    m3.start()
    cluster.wait_until("it ends", lambda: not m3.alive())
    check("another member's directory is refused",
          'the data directory belongs to the member \\"m1\\"' in m3.log_tail(1), m3.log_tail(1))
    shutil.rmtree(m3.data)  # as it says
    m3.start()
    made.wait_ready()
    votes(made, check, m3, "an emptied directory")
    made.stop()


def lost_before_it_began(run, check):
    made = run.cluster(name="unborn")
    m1, m2, m3 = made.members
    m1.start()
    m2.start()
    cluster.wait_until("they wait", lambda: says(m1, "waiting for the remaining initial members") and says(m2, "waiting for the remaining initial members"))
    m1.kill()
    m2.kill()
    flip(os.path.join(m1.data, "log", "0000000000000001.log"), 4100)
    for member in made.members:
        member.start()
    cluster.wait_until("they say what is wrong", lambda: says(m2, "no member has the cluster's bootstrap record")
                       and says(m3, "no member has the cluster's bootstrap record"))
    check("they name the one that lost its log", '"members":"m1"' in m3.log_tail(1), m3.log_tail(1))
    m1.kill()
    shutil.rmtree(m1.data)  # as they say
    m1.start()
    made.wait_ready()
    check("then the cluster begins", put(m2, b"first", b"1") > 0)
    made.stop()


def copied_before_it_began(run, check):
    made = run.cluster(name="early-copy")
    m1, m2, m3 = made.members
    m3.start()
    cluster.wait_until("it waits", lambda: says(m3, "waiting for the remaining initial members"))
    m3.kill()
    copy = m3.data + "-copy"
    shutil.copytree(m3.data, copy)
    made.start()
    put(m1, b"kept", b"1")
    made.settle()
    m3.kill()
    shutil.rmtree(m3.data)
    shutil.copytree(copy, m3.data)
    m3.start()
    made.wait_ready()
    check("a directory from before the cluster began has no vote", says(m3, "has no vote until"),
          m3.log_tail())
    votes(made, check, m3, "a copy from before the beginning")
    made.stop()


def two_administrators(run, check):
    made = run.cluster(name="administrators")
    m1, m2, m3 = made.members
    m1.start("--initial-cluster-without", "m2,m3")
    cluster.wait_until("one does not begin alone", lambda: says(m1, "more than half of its members"))
    m1.send(signal.SIGSTOP)
    for member in (m2, m3):
        member.start("--initial-cluster-without", "m1")
    put(m2, b"one", b"cluster")
    m1.send(signal.SIGCONT)
    made.wait_ready()
    check("founders with different flags make one cluster", get(m1, b"one") is not None)
    made.stop()


def apart(run, check):
    """Two lose their disks, and are told what is not true: that the third never had data."""
    made = run.cluster(name="apart").start()
    m1, m2, m3 = made.members
    put(m1, b"given up", b"1")
    made.stop()
    for member in (m2, m3):
        shutil.rmtree(member.data)
        member.start("--initial-cluster-without", "m1")
    cluster.wait_until("the others begin without it", lambda: m2.healthy() and m3.healthy())
    put(m2, b"kept", b"1")
    m1.start()
    cluster.wait_until("they say what is wrong", lambda: says(m1, "clusters that were bootstrapped separately"))
    check("the two that serve go on", put(m3, b"kept", b"2") > 0)
    m1.kill()
    os.rename(m1.data, m1.data + "-away")  # as it says
    m1.start()
    made.wait_ready()
    check("the third joins them", get(m1, b"kept")[1] == b"2")
    votes(made, check, m1, "a cluster apart")
    made.stop()


def without(run, check):
    made = run.cluster(name="without")
    m1, m2, m3 = made.members
    for member in (m1, m2):
        member.start("--initial-cluster-without", "m3")
    cluster.wait_until("both serve", lambda: m1.healthy() and m2.healthy())
    check("two of three begin if they are told that the third never had data",
          put(m1, b"early", b"1") > 0)
    m3.start()
    made.wait_ready()
    check("the third joins them", get(m3, b"early") is not None)
    votes(made, check, m3, "a late member")
    for member in (m1, m2):
        member.kill()
        shutil.rmtree(member.data)
    for member in (m1, m2):
        member.start("--initial-cluster-without", "m3")
    cluster.wait_until("they hear that there is a cluster",
                       lambda: says(m1, "the cluster exists") and says(m2, "the cluster exists"))
    check("what they are told makes no second cluster beside a member with data", fails_to_put(m1))
    made.stop()


def join_anew(made, member):
    """As it says: an empty directory, running members, --initial-cluster-state existing."""
    member.kill()
    shutil.rmtree(member.data)
    member.joined = made.members
    member.start()


def founder_of_one(run, check):
    made = run.cluster(1, name="grown", spare=2).start()
    m1, m2, m3 = made.machines
    made.join(m2)
    made.join(m3)
    put(m2, b"k", b"kept")
    made.settle()
    m1.kill()
    shutil.rmtree(m1.data)
    m1.start()
    cluster.wait_until("it ends", lambda: not m1.alive())
    check("who began alone does not begin again", says(m1, "start it with an empty data directory"), m1.log_tail())
    for member in (m2, m3):
        member.send(signal.SIGSTOP)
    m1.start()
    cluster.wait_until("it ends again, although no peer calls", lambda: not m1.alive())
    shutil.rmtree(m1.data)
    m1.start("--initial-cluster-state", "existing")
    cluster.wait_until("it ends without a peer to join", lambda: not m1.alive())
    check("the state \"existing\" creates no cluster", says(m1, "lists no other member"), m1.log_tail())
    m1.start()
    cluster.wait_until("it starts a second cluster while no peer calls", m1.healthy)
    for member in (m2, m3):
        member.send(signal.SIGCONT)
    cluster.wait_until("its status reports the callers", lambda: "knows of a rival" in subprocess.run(
        [run.server[0], "status", "--endpoints", m1.endpoint], capture_output=True, text=True, check=False).stdout)
    join_anew(made, m1)
    check.equal("and comes back as it says", get(m1, b"k")[1], b"kept")
    check("with a warning", says(m1, "data directory is new"))
    made.stop()


def regrown(run, check):
    """A recovered cluster has another link ID than the bootstrap flags of its first member give."""
    made = run.cluster(1, name="regrown", spare=2).start()
    m1, m2, m3 = made.machines
    put(m1, b"k", b"kept")
    m1.kill()
    subprocess.run([run.server[0], "recover", m1.data, "--force"], capture_output=True, check=True)
    m1.start()
    made.wait_ready()
    made.join(m2)
    made.join(m3)
    made.settle()
    m1.kill()
    shutil.rmtree(m1.data)
    m1.start()
    cluster.wait_until("it ends", lambda: not m1.alive())
    check("an erased member hears of its recovered cluster", says(m1, "the cluster already exists"), m1.log_tail())
    join_anew(made, m1)
    check.equal("and comes back as it says", get(m1, b"k")[1], b"kept")
    made.stop()


def stranded(run, check):
    made = run.cluster(1, name="stranded", spare=2).start()
    m1, m2, m3 = made.machines
    made.add(m2, learner=True)
    m2.start()
    cluster.wait_until("the learner has a leader", lambda: says(m2, "found a leader"))
    m2.kill()
    made.join(m3)
    made.remove(m1)
    revision = put(m3, b"k", b"later")
    m1.kill()
    m2.start()
    cluster.wait_until("it says what to do", lambda: says(m2, "current peer addresses in --initial-cluster"))
    made.members = m2.joined = [m2, m3]
    m2.kill()
    m2.start()
    cluster.wait_until("it has learned", lambda: (status := m2.status(5, patient=True)) and status.header.revision >= revision)
    check("who knows no member any more comes back as it says", m2.alive())
    made.stop()


def decided_twice(run, check):
    """Two of three acknowledge writes; then one gets an older directory, and the other cannot be asked.
    Nothing brings these writes back, but who differs from the majority must not go on serving."""
    made = run.cluster(name="twice")
    m1, m2, m3 = made.members
    made.start()
    put(m1, b"k", b"0")
    made.settle()
    m2.kill()
    copy = m1.data + "-copy"
    m1.send(signal.SIGSTOP)  # a running member renames files during the copy
    os.waitid(os.P_PID, m1.process.pid, os.WSTOPPED)
    shutil.copytree(m1.data, copy)
    m1.send(signal.SIGCONT)
    os.remove(os.path.join(copy, "origin"))  # so the member cannot tell that it is a copy
    for i in range(20):
        put(m3, b"k", b"forgotten %d" % i)
    m1.kill()
    m3.send(signal.SIGSTOP)
    shutil.rmtree(m1.data)
    os.rename(copy, m1.data)
    for member in (m1, m2):
        member.start()
    put(m1, b"k", b"another", 60)
    m3.send(signal.SIGCONT)

    def noticed():
        for _ in range(100):
            if fails_to_put(m2, 0.5):
                break
        return any(says(member, "it has stopped serving") for member in made.members)
    cluster.wait_until("one notices that it differs", noticed)
    check("who notices that it differs stops serving",
          not all(member.healthy() for member in made.members))
    made.stop()


def test(run):
    check = cluster.Checks()
    for part in (older_copy, empty_directories, one_lost, flipped_bit, wrong_directory, without,
                 lost_before_it_began, copied_before_it_began, two_administrators, apart,
                 founder_of_one, regrown, stranded, decided_twice):
        cluster.say(part.__name__.replace("_", " "))
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
