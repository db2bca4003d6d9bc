#!/usr/bin/python3
"""--initial-cluster-state join: a member creates a cluster only on request, and otherwise waits to be added."""
import json
import os
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from cluster import http_get, wait_until
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from tls_setup import command

AWAITS_BOOTSTRAP, REQUESTED, AWAITS_ADD, MEMBER, REMOVED = range(1, 6)
PASSWORD, HASH = "secret", "$2b$04$aaaaaaaaaaaaaaaaaaaaau/nCn7vVCwqYJerX0DCwClIsiqBXJIjC"
UNASKED_S = 1.6  # a sole member with the state `new` bootstraps after 1.2 s


def state_response():
    file = descriptor_pb2.FileDescriptorProto(name="join_test.proto", syntax="proto3")
    message = file.message_type.add(name="StateResponse")
    for number, (name, kind) in enumerate((("state", "u"), ("cluster", "u"), ("member", "u"), ("detail", "s"), ("urls", "s")), 1):
        message.field.add(name=name, number=number, type=api.TYPES[kind], label=3 if name == "urls" else 1)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.MessageFactory(pool).GetPrototype(pool.FindMessageTypeByName("StateResponse"))


StateResponse = state_response()


def answer(member, method, request):
    """Repeats the call while the member restarts, or the leader changes."""
    def once():
        if not member.alive():
            raise cluster.Failure(f"{member.name} has ended:\n{member.log_tail()}")
        try:
            return [method(request, timeout=10)]
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
            return None
    return wait_until(f"{member.name} answers", once)[0]


def call(member, method, request=b""):
    return answer(member, member.api.channel.unary_unary(f"/synod.Cluster/{method}", None, StateResponse.FromString), request)


def state(member):
    return call(member, "State")


def states(members):
    return [state(member).state for member in members]


def ask(member, password=PASSWORD):
    return call(member, "Bootstrap", bytes([10, len(password)]) + password.encode())


def reach(members, wanted):
    wait_until(f"state {wanted} on {[m.name for m in members]}", lambda: set(states(members)) == {wanted})


def start(members, listed, *extra):
    for member in members:
        member.joined = listed
        member.start("--initial-cluster-state", "join", "--heartbeat-interval", "30", "--election-timeout", "300", *extra)


def erase(members):
    for member in members:
        member.kill()
        shutil.rmtree(member.data)


def wait_ready(members):
    for member in members:
        wait_until(f"{member.name} is ready", lambda m=member: http_get(m.client_url + "/readyz")[0] == 200)


def bootstrap(members):
    wait_until("a bootstrap", lambda: {ask(member).state for member in members} == {MEMBER})
    wait_ready(members)


def put(member, value):
    answer(member, member.api.Put, api.PutRequest(key=b"k", value=value))


def value_at(member):
    return [kv.value for kv in answer(member, member.api.Range, api.RangeRequest(key=b"k")).kvs]


def logged(member, words):
    with open(member.log_path, encoding="utf-8") as log:
        return words in log.read()


def check_waits(run, check, member, summary, advice):
    """Every place says what the member waits for. The advice changes while a slow peer is disconnected."""
    def in_status():
        code, shown = command(run, run.binary, "status", "--endpoints", member.endpoint)
        shown = " ".join(shown.split())
        return code != 0 and summary in shown and advice in shown

    def not_ready():
        code, page = http_get(member.client_url + "/readyz", 20)
        return code == 503 and summary in page and advice in page
    wait_until(f"{member.name} advises {advice!r}", lambda: advice in state(member).detail)
    wait_until(f"/readyz says {summary!r}", not_ready)
    wait_until(f"synod status says {summary!r}", in_status)
    check.equal(f"{summary}: the member is live", http_get(member.client_url + "/livez", 20)[0], 200)


def first_bootstrap(run, check, made):
    three = m1, m2, m3 = made.members
    start(three, three)
    check_waits(run, check, m1, "waiting for a bootstrap request", "synod apply DIR --bootstrap")
    check.equal("it lists the initial members", sorted(state(m1).urls), sorted(m.peer_url for m in three))
    check.equal("a request is noted", [ask(m1).state, ask(m2).state], [REQUESTED] * 2)
    check_waits(run, check, m1, "waiting for the bootstrap to finish", "again (members: m3)")
    m1.kill()
    start([m1], three)
    check.equal("a request ends with the process", state(m1).state, AWAITS_BOOTSTRAP)
    ask(m3)
    wait_until("the log says what m1 waits for", lambda: logged(m1, "creates none by itself"))
    time.sleep(UNASKED_S)
    check.equal("every member must be asked", states(three), [AWAITS_BOOTSTRAP, REQUESTED, REQUESTED])
    ask(m1)
    wait_ready(three)
    put(m1, b"v")
    check.equal("a further request changes nothing", (ask(m2).state, value_at(m2)), (MEMBER, [b"v"]))
    erase([m2])
    start([m2], made.machines)
    wait_ready([m2])
    check.equal("an erased member recovers without a request, also with a longer list", value_at(m2), [b"v"])


def add(made, members):
    for member in members:
        made.add(member)
        wait_ready([member])
        made.members = [*made.members, member]


def resize(run, check, made):
    five = m1, m2, m3, m4, m5 = made.machines
    cluster_id = state(m1).cluster
    start([m4], five)
    start([m5], five[:3])  # a list from before it was planned
    reach([m4, m5], AWAITS_ADD)
    check_waits(run, check, m4, "waiting to be added", "synod member add")
    check.equal("it names the cluster, and ignores a request", (state(m4).cluster, ask(m4).state), (cluster_id, AWAITS_ADD))
    add(made, [m4, m5])
    for member in (m5, m4, m3, m2):
        made.remove(member)
        reach([member], REMOVED)
    wait_until("m2 has left", lambda: logged(m2, "serves no clients"))
    made.stop()
    erase([m3])
    start([m2], five[:3])
    check_waits(run, check, m2, "removed from its cluster", "add it again")  # with m1 up, the status is the cluster's
    start([m1, m3], five[:3])
    wait_ready([m1])
    check.equal("a removed member stays removed after a restart", ask(m2).state, REMOVED)
    wait_until("erased m3 hears of its cluster", lambda: state(m3).state in (AWAITS_ADD, REMOVED))
    add(made, [m2, m3])
    check.equal("after 3, 5, 1, 3, kept and erased directories serve the same cluster",
                [(state(m).cluster, value_at(m)) for m in made.members], [(cluster_id, [b"v"])] * 3)
    check("a longer list draws no advice to move data away", not logged(m1, "describes other members"))


def removed_while_down(_run, check, made):
    """With one member left, m4 and m5 cannot learn of their removal until they are added again."""
    five = made.machines
    for kept in (3, 1):
        start([m for m in five if not m.alive()], five)
        add(made, [m for m in five if m not in made.members])
        for member in five[3:]:
            member.kill()
        for member in reversed(five[kept:]):
            made.remove(member)
            member.kill()
        put(five[0], b"%d" % kept)
        start(five[3:], five)
        states(five[3:])
        add(made, five[3:])
        check.equal(f"members that missed their removal from 5 to {kept} join again",
                    [value_at(m) for m in five[3:]], [[b"%d" % kept]] * 2)
    start(five[1:3], five)
    add(made, five[1:3])
    for member in five[3:]:
        made.remove(member)
    erase(five[3:])
    made.members = five[:3]
    put(five[0], b"v")


def restore_and_erase(run, check, made):
    three = made.members
    backup = os.path.join(run.folder, "backup.db")
    assert command(run, run.binary, "snapshot", "save", backup, "--timeout=25s", "--endpoints", three[0].endpoint)[0] == 0
    erase(three)
    for _ in range(2):
        start(three, three)
        states(three)
        time.sleep(UNASKED_S / 2)
        check.equal("erased hosts form no cluster", states(three), [AWAITS_BOOTSTRAP] * 3)
        made.stop()
    erase(three)
    for member in three:
        done = command(run, run.binary, "snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name,
                       "--initial-cluster", ",".join(f"{m.name}={m.peer_url}" for m in three),
                       "--initial-advertise-peer-urls", member.peer_url, "--initial-cluster-token", made.token)
        assert done[0] == 0, done
    start(three, three)
    wait_ready(three)
    check.equal("restored members need no request", value_at(three[0]), [b"v"])
    erase(three)


def kills(run, check, made):
    """The delays spread the kills over the steps of the bootstrap."""
    three = made.members
    for _ in range(cluster.by_level(2, 4, 100)):
        start(three, three)
        states(three)
        for _ in range(3):
            for member in three:
                ask(member)
            time.sleep(run.random.choice((0.003, 0.02, 0.1)) * run.random.random())
            victims = run.random.sample(three, run.random.randint(1, 3))
            for member in victims:
                member.kill()
            start(victims, three)
        bootstrap(three)
        put(three[0], b"once")
        check.equal("after kills, repeated requests give one cluster", [value_at(m) for m in three], [[b"once"]] * 3)
        erase(three)


def interrupt_change(check, member, listed):
    """A file of the wrong type ends the process, first before it has set its log aside, and then after."""
    for name, make, remove in (("damaged", os.mknod, os.remove), ("identity.tmp", os.mkdir, os.rmdir)):
        path = os.path.join(member.data, name)
        shutil.rmtree(path, ignore_errors=True)
        make(path)
        start([member], listed)
        check(f"the change of the list is interrupted at {name}", member.process.wait(60) != 0)
        remove(path)


def changed_lists(run, check, made):
    three = m1, m2, m3 = made.members
    start([m1, m2], three)
    start([m3], made.machines)
    for member in three:
        ask(member)
    check_waits(run, check, m1, "waiting for the bootstrap to finish", "restart all members with the same")
    m3.kill()
    interrupt_change(check, m3, three)
    start([m3], three)
    bootstrap([m1, m2, m3])
    check.equal("a member without data takes a corrected list", len({state(m).cluster for m in three}), 1)
    erase(three)
    unknown = "x" * 64 + ".invalid"  # too long for DNS, so it fails without a query
    start([m1], three, "--initial-cluster", f"m1={m1.peer_url},m2=http://{unknown}:2380")
    ask(m1)
    check_waits(run, check, m1, "waiting for the bootstrap to finish", "remaining initial members")
    m1.kill()


def alone(run, check, made):
    m1 = made.members[0]
    path = os.path.join(run.folder, "root.hash")
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
        file.write(HASH + "\n")
    start([m1], [m1], "--root-password-hash-file", path)
    try:
        refusal = ask(m1, "wrong")
    except grpc.RpcError as error:
        refusal = error.code()
    time.sleep(UNASKED_S)
    check.equal("a wrong password is no request", (refusal, state(m1).state), (grpc.StatusCode.INVALID_ARGUMENT, AWAITS_BOOTSTRAP))
    bootstrap([m1])
    status = json.loads(http_get(m1.client_url + "/status.json", 20)[1])
    check.equal("root's password bootstraps a cluster of one", len(status["members"]), 1)


def test(run):
    check = cluster.Checks()
    made = run.cluster(spare=2)
    for part in (first_bootstrap, resize, removed_while_down, restore_and_erase, kills, changed_lists, alone):
        part(run, check, made)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
