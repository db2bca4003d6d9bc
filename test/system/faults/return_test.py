#!/usr/bin/python3
"""Members find their way back: after their data directory was copied or moved, after their peers were replaced or changed
address, and after a lagging peer gave them the identity of a removed member. An old copy never acknowledges a write.
"""
import os
import shutil
import signal
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from etcd_keys import fails_to_put, get, put
from member_process import says


def move(member, target):
    """Moves the stopped member's directory as `mv` does between file systems."""
    moved = os.path.join(target, f"{member.name}-{member.process.pid}")
    shutil.copytree(member.data, moved)
    shutil.rmtree(member.data)
    member.data = moved


def wait_for_vote(member):
    cluster.wait_until(f"{member.name} votes", lambda: not getattr(member.status(5, patient=True), "isLearner", True))


def moved_directories(run, check):
    made = run.cluster(name="moved").start()
    m1, m2, m3 = made.members
    put(m1, b"k", b"kept")
    with tempfile.TemporaryDirectory(dir="/dev/shm" if shutil.disk_usage("/dev/shm").free > 1 << 30 else None) as target:
        for member in made.members:
            member.stop()
            move(member, target)
        made.start()
        check.equal("all directories can be moved", get(m3, b"k")[1], b"kept")
        for member in made.members:
            wait_for_vote(member)
        m1.stop()
        move(m1, made.folder)
        m1.start()
        wait_for_vote(m1)
        m3.kill()
        check("one directory can be moved", put(m1, b"k", b"one") > 0)
        m2.stop()
        move(m2, made.folder)
        m2.start()
        cluster.wait_until("it names the override", lambda: says(m2, "--data-dir-moved"))
        check("and the voter that it waits for", says(m2, '"members":"m3"'), m2.log_tail())
        m2.stop()
        m2.start("--data-dir-moved")
        check("with the override it votes while another voter is dead", put(m2, b"k", b"two") > 0)
        m2.stop()
        os.rename(m2.data, m2.data + "-renamed")
        m2.data += "-renamed"
        m2.start()
        check("the override is needed once, and a rename needs none", put(m2, b"k", b"three") > 0)
        m2.stop()
        m2.start("--data-dir-moved")
        put(m2, b"k", b"four")
        check("a forgotten override is reported", says(m2, "--data-dir-moved has no effect"), m2.log_tail())
        made.stop()


def old_copy_without_its_witness(run, check):
    made = run.cluster(name="old-copy").start()
    m1, m2, m3 = made.members
    m3.stop()
    m1.stop()
    shutil.copytree(m1.data, m1.data + "-copy")
    m1.start()
    put(m1, b"k", b"acknowledged")
    m1.stop()
    m2.kill()
    shutil.copytree(m1.data + "-copy", m1.data, dirs_exist_ok=True)  # over the same inodes
    m1.start()
    m3.start()
    check("an old copy forms no quorum with a member that lags", fails_to_put(m1, 5))
    m2.start()
    check.equal("the write survives", get(m1, b"k")[1], b"acknowledged")
    made.stop()


def peers_moved(run, check):
    made = run.cluster(name="addresses").start()
    m1, m2, m3 = made.members
    m1.stop()
    put(m2, b"k", b"later")
    for member in (m2, m3):
        url = f"http://127.0.0.1:{run.take_ports(1)[0]}"
        number = member.status(5, patient=True).header.member_id
        made.change(f"{member.name} has a new address",
                    lambda one, number=number, url=url: one.MemberUpdate(api.MemberUpdateRequest(ID=number, peerURLs=[url]), timeout=5),
                    lambda found, url=url: any(url in m.peerURLs for m in found))
        member.stop()
        member.peer_url = member.advertised = url
        member.start()
    put(m2, b"k", b"moved")
    m1.start()
    check.equal("a member returns when it is given the new addresses", get(m1, b"k")[1], b"moved")
    m2.kill()
    check("and votes", put(m1, b"k", b"again") > 0)
    made.stop()


def replacement_asks_a_lagging_peer(run, check):
    made = run.cluster(5, name="replacement").start()
    m1, m2, m3, m4, m5 = made.members
    for member in made.members:
        wait_for_vote(member)
    m5.kill()
    shutil.rmtree(m5.data)
    m1.stop()
    made.remove(m5)
    made.add(m5)
    for member in (m2, m3, m4):
        member.send(signal.SIGSTOP)
    m1.start()
    m5.start()
    cluster.wait_until("m1 has answered", lambda: os.path.exists(os.path.join(m5.data, "identity")))
    for member in (m2, m3, m4):
        member.send(signal.SIGCONT)
    made.members.append(m5)
    wait_for_vote(m5)
    check("it was given the removed identity, and corrects that", says(m5, "restarting with its own identity"), m5.log_tail())
    check("in the same process", m5.alive() and put(m5, b"k", b"joined") > 0)
    made.stop()


def test(run):
    check = cluster.Checks()
    for part in (moved_directories, old_copy_without_its_witness, peers_moved, replacement_asks_a_lagging_peer):
        cluster.say(part.__name__.replace("_", " "))
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
