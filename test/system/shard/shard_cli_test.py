#!/usr/bin/python3
"""`synod shard` and `synod import --live` without load: refusals, reruns, history, compaction, large revisions,
leases, restores, authentication and TLS."""
import contextlib
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import termios

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import releases
import shards
import tls_setup

from proxy import Proxy

PREFIX = b"/app/"
PASSWORD = "password-" + os.urandom(8).hex()
check = cluster.Checks()


def fresh(run, count, extra=(), server=None):
    """The only members of that many new clusters."""
    made = [run.cluster(1, extra, f"c{len(run.clusters)}", server=server) for _ in range(count)]
    for one in made:
        one.members[0].start()
    return [one.wait_ready().members[0] for one in made]


def synod(run, *arguments):
    return subprocess.run([run.binary, *arguments], capture_output=True, text=True, timeout=120, check=False,
                          stdin=subprocess.DEVNULL, env=run.environment())


def splitting(source, target, prefix=PREFIX):
    return ["shard", "split", prefix.decode(), "--endpoints", source.endpoint, "--to", target.endpoint, "--json"]


def importing(source, target):
    return ["import", source.endpoint, "--endpoints", target.endpoint, "--live", "--json"]


def ends(name, done, code, words=""):
    return check(name, done.returncode == code and words in done.stdout + done.stderr,
                 f"exit {done.returncode}: {done.stdout[-500:]} {done.stderr}")


def states(done):
    return list(dict.fromkeys(json.loads(line)["state"] for line in done.stdout.splitlines()))


def records(run, member):
    return json.loads(synod(run, "shard", "list", "--endpoints", member.endpoint, "--json").stdout)


@contextlib.contextmanager
def held_before(run, arguments, state):
    """Runs a mover that blocks when it first reports that state, because its pipe is full. The pipe is in packet
    mode, so each read makes room for one line. Yields a function that lets it go on, and returns how it ended."""
    reader, writer = os.pipe2(os.O_DIRECT)
    slots = fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ) // os.sysconf("SC_PAGE_SIZE")
    for _ in range(slots):
        os.write(writer, b"\n")
    process = run.spawn([run.binary, *arguments], stdout=writer, stderr=subprocess.PIPE, text=True)
    os.close(writer)

    def unread():
        return int.from_bytes(fcntl.ioctl(reader, termios.FIONREAD, bytes(4)), sys.byteorder)

    def blocked_line():
        if process.poll() is not None:
            raise cluster.Failure(f"the mover exited with {process.returncode} before {state}: {process.stderr.read()}")
        with open(f"/proc/{process.pid}/syscall", encoding="ascii") as file:
            call = file.read().split()
        if call[1:2] != ["0x1"]:  # the first argument of write()
            return b""
        with open(f"/proc/{process.pid}/mem", "rb") as memory:
            return os.pread(memory.fileno(), int(call[3], 16), int(call[2], 16))

    def resume(number=None):
        if number is not None:
            process.send_signal(number)
        if number == signal.SIGKILL:
            process.wait()
        output = cluster.in_time(lambda: b"".join(iter(lambda: os.read(reader, 65536), b"")))
        return subprocess.CompletedProcess(arguments, process.wait(60), output.decode().lstrip(), process.stderr.read())

    # A slow mover also prints progress lines, so their number is not known.
    while f'"state":"{state}"'.encode() not in cluster.wait_until("the mover blocks on its output", blocked_line, pause=0.002):
        left = unread() - len(os.read(reader, 65536))
        # Until the woken process runs, /proc can still show the same write.
        cluster.wait_until("the line is written", lambda left=left: unread() > left, pause=0.002)
    try:
        yield resume
    finally:
        os.close(reader)


COMPARING, FREEZING, FROZEN, COMMITTED = "comparing", "freezing", "frozen", "committed"


def put(member, key, value=b"v", lease=0):
    return member.api.Put(api.PutRequest(key=key, value=value, lease=lease), timeout=30).header.revision


def put_many(member, keys, lease=0):
    for at in range(0, len(keys), 128):
        member.api.Txn(api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(key=key, lease=lease))
                                               for key in keys[at:at + 128]]), timeout=30)


def delete(member, key, end=b""):
    return member.api.DeleteRange(api.DeleteRangeRequest(key=key, range_end=end), timeout=30).header.revision


def grant(member, ttl=600):
    return member.api.LeaseGrant(api.LeaseGrantRequest(TTL=ttl), timeout=30).ID


def revoke(member, lease):
    return member.api.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=30).header.revision


def compact(member, revision):
    member.api.Compact(api.CompactionRequest(revision=revision), timeout=30)


def content(member):
    return list(member.api.Range(api.RangeRequest(key=PREFIX, range_end=api.prefix_end(PREFIX)), timeout=30).kvs)


def leases(member):
    return {one.ID: member.api.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=one.ID), timeout=30).grantedTTL
            for one in member.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=30).leases}


def history(member, first, last):
    """The events of these revisions, of which the last has one; or the compaction revision."""
    create = api.WatchCreateRequest(key=PREFIX, range_end=api.prefix_end(PREFIX), start_revision=first)
    stream = member.api.Watch(iter([api.WatchRequest(create_request=create)]), timeout=30)
    events = []
    for response in stream:
        events += response.events
        if response.compact_revision or (events and events[-1].kv.mod_revision >= last):
            stream.cancel()
            return response.compact_revision or events
    return None


def refusal(call):
    try:
        call()
        return ""
    except grpc.RpcError as error:
        return error.details()


def alarms(member):
    return [one.memberID for one in member.api.Alarm(api.AlarmRequest(), timeout=30).alarms]


def refusals(run):
    a, b, used, leased = fresh(run, 4)
    put(used, b"k")
    grant(leased)
    for arguments, words in [(["split", "/a/"], "needs --to"), (["split"], "takes a PREFIX"), (["merge"], "unknown"),
                             (["split", "x" * 257, "--to", b.endpoint], "at most 256"), (["list", "--local=k"], "only to"),
                             (["repair", "/a/"], "repair needs --to"), (["list", "--force"], "only to repair"),
                             (["split", "/a/", "--to", b.endpoint, "--local", "/a/k"], "outside PREFIX")]:
        ends(f"usage: {words}", synod(run, "shard", *arguments, "--endpoints", a.endpoint), 2, words)
    ends("--abort needs --live", synod(run, "import", a.endpoint, "--endpoints", b.endpoint, "--abort"), 2, "--live")
    ends("the same cluster", synod(run, *splitting(a, a)), 2, "same cluster ID")
    ends("a target with keys", synod(run, *splitting(a, used)), 1, "not empty")
    ends("a target with a lease", synod(run, *splitting(a, leased)), 1, "not empty")
    ends("two clusters in --to", synod(run, *splitting(a, b), "--to", used.endpoint), 1, "another cluster")
    proxy = Proxy(run, [b.client_url]).start()
    ends("a proxy as the target", synod(run, *splitting(a, proxy)), 1, "is a proxy")
    ends("a proxy as the source", synod(run, *splitting(proxy, a)), 1, "is a proxy")
    used.kill()
    ends("a target that is down", synod(run, *splitting(a, used)), 4, "the target")
    ends("drop before a move", synod(run, "shard", "drop", "/\x1b/", "--endpoints", a.endpoint), 3, "\\x1b")
    shared = grant(a)
    put_many(a, [PREFIX + b"k", b"other"], shared)
    ends("a lease on both sides", synod(run, *splitting(a, b)), 1, "separate leases")
    check.equal("refusals leave no record", [records(run, a), records(run, b)], [{"own": None, "moves": []}] * 2)
    events = [*splitting(a, b, b"/registry/events/"), "--local", "/registry/health"]
    ends("Kubernetes' local keys are required", synod(run, *events), 1, "--local /registry/events;")
    ends("unless that risk is accepted", synod(run, *events, "--accept=local_keys"), 0)
    ends("a target of another prefix", synod(run, *splitting(a, b)), 1, "another move")


def whole_move(run):
    a, b, other = fresh(run, 3)
    lease = grant(a, 500)
    put_many(a, [PREFIX + b"%d" % i for i in range(2500)], lease)
    put(a, PREFIX + b"1", b"again")
    compacted = delete(a, PREFIX + b"2")
    compact(a, compacted)
    put(a, b"outside")
    put(a, PREFIX + b"1", b"third")
    last = delete(a, PREFIX + b"3")
    head = put(a, b"outside")
    before = content(a), leases(a), history(a, compacted + 1, last)
    done = synod(run, *splitting(a, b), "--local", "mine")
    ends("a split", done, 0, "new backups")
    check.equal("its states", states(done), ["copying", "comparing", "freezing", "frozen", "committed", "done"])
    check.equal("its revision", json.loads(done.stdout.splitlines()[-1])["revision"], head)
    check("keys, leases and history have moved", (content(b), leases(b), history(b, compacted + 1, last)) == before)
    check.equal("no watch starts in the base", history(b, compacted, last), compacted + 1)
    check.equal("revisions continue", put(b, b"mine"), head + 1)
    check("the source refuses the prefix", "prefix moved" in refusal(lambda: content(a)))
    move, own = records(run, a)["moves"][0], records(run, b)["own"]
    check.equal("list at the source", (move["state"], move["endpoints"], move["keys"]), ("moved", [b.client_url], 2498))
    check.equal("list at the target", (own["state"], own["prefix"], own["local_keys"]), ("active", "/app/", ["mine"]))
    ends("list for people", synod(run, "shard", "list", "--endpoints", a.endpoint), 0, b.client_url)
    ends("a rerun", synod(run, *splitting(a, b)), 0, '"done"')
    ends("a rerun with another target", synod(run, *splitting(a, other)), 1, "already moved")
    ends("a prefix inside the moved one", synod(run, *splitting(a, other, PREFIX + b"x")), 1, "already moved")
    ends("a prefix around the moved one", synod(run, *splitting(a, other, b"/")), 1, "overlaps")
    drop = ["shard", "drop", PREFIX.decode(), "--endpoints", a.endpoint]
    b.kill()
    ends("drop needs the target", synod(run, *drop), 4, "nothing was deleted")
    b.endpoint = f"127.0.0.1:{run.take_ports(1)[0]}"
    b.start("--listen-client-urls", f"{b.client_url},http://{b.endpoint}")
    b.cluster.wait_ready()
    ends("a rerun with a new address", synod(run, *splitting(a, b)), 0)
    ends("drop", synod(run, *drop), 0, "next compaction")
    move = records(run, a)["moves"][0]
    check.equal("the record stays", (move["state"], move["endpoints"], move["keys"]),
                ("dropped", [f"http://{b.endpoint}"], 0))
    ends("drop again", synod(run, *drop), 0)


def repairing(source, target):
    return ["shard", "repair", PREFIX.decode(), "--endpoints", source.endpoint, "--to", target.endpoint]


def one_home_for_each_lease(run):
    a, b = fresh(run, 2)
    front = Proxy(run, [a.client_url], "--prefix", PREFIX.decode()).start()
    direct, proxied, outside, torn = grant(a), grant(front), grant(a), grant(front)
    put(a, b"outside", lease=outside)
    put(a, b"torn", lease=torn)
    ends("a proxy's lease with keys outside the prefix", synod(run, *splitting(a, b)), 1, f"lease {torn:016x} was granted")
    put(a, b"torn", lease=outside)
    ends("a split", synod(run, *splitting(a, b)), 0)

    def homes(*ids):
        return [[member for member in (a, front) if shards.renew(member.api, lease) > 0] for lease in ids]

    check.equal("exactly one cluster renews a lease", homes(direct, proxied, outside, torn), [[a], [front], [a], [front]])
    check.equal("and only that one attaches keys to it",
                [refusal(lambda: put(front, PREFIX, lease=direct)), refusal(lambda: put(front, PREFIX, lease=proxied)),
                 refusal(lambda: put(a, b"k", lease=direct)), "prefix moved" in refusal(lambda: put(a, b"k", lease=proxied))],
                ["etcdserver: requested lease not found", "", "", True])
    # The stored state of a split that has copied every lease.
    for lease, users in {1: [], 2: [a], 3: [b], 4: [a, b]}.items():
        for member in (a, b):
            member.api.LeaseGrant(api.LeaseGrantRequest(ID=lease, TTL=600), timeout=30)
        for member in users:
            put(member, (PREFIX if member is b else b"") + b"%d" % lease, lease=lease)
    ends("repair lists the leases and asks", synod(run, *repairing(a, b)), 1, "0000000000000003 at the source")
    check.equal("before it revokes any", homes(1, 3), [[a, front]] * 2)
    ends("repair reports a lease with keys in both", synod(run, *repairing(a, b), "--force"), 1, "0000000000000004 has keys in both")
    check.equal("and revokes the unused copies of the others", homes(1, 2, 3, direct, proxied), [[a], [a], [front], [a], [front]])
    front.stop()


def restore(run, member, backup):
    member.kill()
    shutil.rmtree(member.data)
    done = synod(run, "snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name, "--initial-cluster",
                 f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url,
                 "--initial-cluster-token", member.cluster.token)
    member.start()
    member.cluster.wait_ready()
    return done


def going_back(run):
    a, b = fresh(run, 2)
    first = Proxy(run, [a.client_url], "--prefix", PREFIX.decode()).start()
    old_source, old_target, new_target = (os.path.join(run.folder, name) for name in ("a.db", "b.db", "b2.db"))
    both = ["--endpoints", f"{a.endpoint},{b.endpoint}"]
    put(first, PREFIX + b"k", b"old")
    for member, path in ((a, old_source), (b, old_target)):
        synod(run, "snapshot", "save", path, "--endpoints", member.endpoint).check_returncode()
    put(first, PREFIX + b"later")
    ends("a split", synod(run, *splitting(a, b)), 0)
    put(first, PREFIX + b"k", b"new")
    done = synod(run, "status", *both)
    check("one owner is healthy", done.returncode == 0 and "No status" not in done.stdout, done)
    for what, token in (("the same ID", a.cluster.token), ("a new ID", "another")):
        a.cluster.token = token
        done = restore(run, a, old_source)
        check("a restore warns on standard error", "splits are forgotten" in done.stderr and "splits are" not in done.stdout, done)
        second = Proxy(run, [a.client_url], "--prefix", PREFIX.decode()).start()
        put(second, PREFIX + b"k", b"astray")
        cluster.wait_until("the proxy reports two owners", lambda: first.metric("synod_proxy_two_owners") == 1)
        check("its log has the repair", f"synod shard repair /app/ --endpoints {a.client_url} --to {b.client_url}" in first.log())
        ends(f"status reports a source with {what}", synod(run, "status", *both), 1, "a prefix has two owners")
        done = synod(run, "shard", "list", "--json", *both)
        repair = json.loads(done.stdout)["two_owners"][0]["repair"].split()[1:]
        check.equal("so does shard list, with the repair", (done.returncode, repair), (1, repairing(a, b)))
        ends("split points to it", synod(run, *splitting(a, b)), 1, "synod shard repair")
        ends("it asks first", synod(run, *repair), 1, "use --force")
        ends("and says how to keep a copy", synod(run, *repair), 1, "synod get /app/ --prefix --json")
        ends("shard list does not deny the move", synod(run, "shard", "list", *both), 1, "no record of a move")
        ends("it refuses swapped clusters", synod(run, *repairing(b, a), "--force"), 1, "has not received")
        ends("it repairs", synod(run, *repair, "--force"), 0, "synod shard drop /app/")
        ends("and may be repeated", synod(run, *repair, "--json"), 0, '"source_repaired":false')
        check.equal("both proxies use the target", [shards.get(one.api, PREFIX + b"k") for one in (first, second)], [b"new"] * 2)
        cluster.wait_until("the proxy reports one owner", lambda: first.metric("synod_proxy_two_owners") == 0)
        ends("status is healthy again", synod(run, "status", *both), 0)
        ends("the old copy can be dropped", synod(run, "shard", "drop", "/app/", "--endpoints", a.endpoint), 0)
        second.stop()
    synod(run, "snapshot", "save", new_target, "--endpoints", b.endpoint).check_returncode()
    restore(run, b, old_target)
    for command in (splitting, repairing):
        ends("a target that has forgotten the move", synod(run, *command(a, b)), 1, "restore")
    b.cluster.token = "a third"
    restore(run, b, new_target)
    ends("is restored from a later backup", synod(run, *splitting(a, b)), 0)
    first.stop()
    third = Proxy(run, [a.client_url], "--prefix", PREFIX.decode()).start()
    check.equal("and serves again", shards.get(third.api, PREFIX + b"k"), b"new")
    third.stop()


def interruptions(run):
    a, b, loser = fresh(run, 3)
    put(a, PREFIX + b"k")
    with held_before(run, splitting(a, loser), FROZEN) as resume:
        done = resume(signal.SIGINT)
    check("SIGINT ends the freeze", done.returncode == 1 and states(done)[-1] == "aborted"
          and not records(run, a)["moves"], done)
    with held_before(run, splitting(a, b), FROZEN) as resume:
        cluster.wait_until("the freeze times out", lambda: not records(run, a)["moves"])
        put(a, PREFIX + b"late", lease=grant(a))
        before = content(a), leases(a)
        with held_before(run, [*splitting(a, b), "--accept=direct_clients"], COMPARING) as second:  # the first one's watch
            ends("a mover that was taken over", resume(), 1, "taken over")
            second(signal.SIGKILL)
    with held_before(run, splitting(a, b), COMMITTED) as resume:
        resume(signal.SIGKILL)
    check.equal("killed after COMMIT", records(run, b)["own"]["state"], "receiving")
    ends("drop refuses then", synod(run, "shard", "drop", "/app/", "--endpoints", a.endpoint), 1, "nothing was deleted")
    ends("an abandoned target is refused", synod(run, *splitting(a, loser)), 1, "already moved")
    ends("a rerun finishes", synod(run, *splitting(a, b)), 0)
    check("with the late write", (content(b), leases(b)) == before)


def failures_in_the_pause(run):
    a, b = fresh(run, 2)
    put(a, PREFIX + b"k", lease=grant(a))
    before = content(a), leases(a)
    with held_before(run, splitting(a, b), FROZEN) as resume:
        b.kill()
        done = resume()
    check("a target that dies in the pause", done.returncode in (4, 5) and "again to resume" in done.stderr, done)
    check.equal("leaves the source writable", records(run, a)["moves"], [])
    b.start()
    b.cluster.wait_ready()
    with held_before(run, splitting(a, b), FROZEN) as resume:
        a.kill()
        a.start()
        a.cluster.wait_ready()
        cluster.wait_until("the freeze times out", lambda: not records(run, a)["moves"])
        done = resume()
    check("after a restart of the source, the mover freezes again",
          done.returncode == 0 and done.stdout.count('"freezing"') >= 2, done)
    check("and the target has everything", (content(b), leases(b)) == before)


def half_a_base(run):
    (a,), (b,) = fresh(run, 1), fresh(run, 1, ["--max-request-bytes=400000"])
    for i in range(12):
        put(a, PREFIX + b"%d" % i, b"x" * (500000 if i == 8 else 100000))
    compact(a, put(a, b"outside"))
    ends("a value that the target would refuse", synod(run, *splitting(a, b)), 1, "--max-request-bytes")
    check.equal("stops the split before it begins", records(run, b)["own"], None)
    put(a, PREFIX + b"8")  # the checks do not read the history
    ends("an old value that the target refuses", synod(run, *splitting(a, b)), 1, "--max-request-bytes")
    check.equal("leaves half a copy", records(run, b)["own"]["keys"], 8)
    delete(a, PREFIX + b"1")
    put(a, PREFIX + b"2")
    compact(a, put(a, PREFIX + b"8"))
    before = content(a)
    ends("a rerun at a later compaction", synod(run, *splitting(a, b)), 0)
    check("completes it", content(b) == before)


def last_release(run):
    old = releases.release()
    for name, command, servers in (("from the last release", run.binary, ([old, "serve"], None)),
                                   ("to the last release", run.binary, (None, [old, "serve"])),
                                   ("by the last release's command", old, (None, None))):
        (a,), (b,) = (fresh(run, 1, server=server) for server in servers)
        put(a, PREFIX + b"leased", lease=grant(a))
        before = content(a), leases(a)
        done = subprocess.run([command, *splitting(a, b)], capture_output=True, text=True, timeout=120, check=False,
                              stdin=subprocess.DEVNULL, env=run.environment())
        ends(f"a split {name}", done, 0)
        check("moves the key and its lease", (content(b), leases(b)) == before and "older version" not in done.stderr, done.stderr)


def compaction_overtakes(run):
    a, b = fresh(run, 2)
    big = [grant(a) for _ in range(2)]
    for i, lease in enumerate(big):  # interleaved with keys that stay
        put_many(a, [PREFIX + b"%05d-%d" % (n, i) for n in range(3000)], lease)
    put_many(a, [PREFIX + b"%05d-stays" % n for n in range(3000)])
    put_many(a, [PREFIX + key for key in (b"changed", b"recreated", b"gone")])
    with held_before(run, splitting(a, b), FREEZING) as resume:
        resume(signal.SIGKILL)
    for lease in big:
        revoke(a, lease)
    put(a, PREFIX + b"00007-0", b"was leased")
    put(a, PREFIX + b"changed", b"1")
    put(a, PREFIX + b"changed", b"2")
    delete(a, PREFIX + b"recreated")
    put(a, PREFIX + b"recreated")
    compact(a, delete(a, PREFIX + b"gone"))
    with held_before(run, splitting(a, b), COMPARING) as resume:
        last = put(a, PREFIX + b"changed", b"3")
        compact(a, last)  # the comparison's revision is gone
        before = content(a), leases(a)
        ends("a rerun after compaction", resume(), 0)
    check("has the source's keys and leases", (content(b), leases(b)) == before)


def large_revisions(run):
    a, b = fresh(run, 2, ["--max-request-bytes=400000"])
    lease, tail = grant(a), b"x" * 200
    put_many(a, [PREFIX + b"%05d-leased" % n + tail for n in range(2500)], lease)
    put_many(a, [PREFIX + b"%05d-stays" % n for n in range(2500)])
    for part in (b"p", b"q", b"r"):
        put_many(a, [PREFIX + part + b"%05d" % n + tail for n in range(2500)])
    put(a, PREFIX + b"q")
    first = revoke(a, lease)
    delete(a, PREFIX + b"r", PREFIX + b"s")
    ranges = [api.RequestOp(request_delete_range=api.DeleteRangeRequest(key=PREFIX + key, range_end=PREFIX + end))
              for key, end in ((b"p", b"q"), (b"q0", b"r"))]
    ranges.append(api.RequestOp(request_put=api.PutRequest(key=PREFIX + b"z")))
    last = a.api.Txn(api.TxnRequest(success=ranges), timeout=30).header.revision
    before = content(a), history(a, first, last)
    ends("deletions larger than a request", synod(run, *importing(a, b)), 0, '"committed"')
    check("have the same events", (content(b), history(b, first, last)) == before)
    ends("--abort after a switch between Synod clusters", synod(run, *importing(a, b), "--abort"), 1, "cannot abort")


def security(run):
    authorities = [tls_setup.Authority(run.folder, name) for name in ("ca-a", "ca-b")]
    members = []
    for ca, name in zip(authorities, "ab"):
        ca.issue(f"server-{name}")
        ca.issue(f"client-{name}", "/O=example")
        made = run.cluster(1, ["--cert-file", ca.file(f"server-{name}"), "--key-file", ca.file(f"server-{name}", "key"),
                               "--trusted-ca-file", ca.path, "--client-cert-auth", "--bcrypt-cost=4"], f"tls-{name}")
        member = made.members[0]
        member.start("--listen-client-urls", f"{member.client_url},{tls_setup.https(member)}")
        members.append(made.wait_ready().members[0])
    a, b = members

    def enable(member, password, names=("root", "bob")):
        for name in names:
            member.api.UserAdd(api.AuthUserAddRequest(name=name, password=password), timeout=30)
        member.api.UserGrantRole(api.AuthUserGrantRoleRequest(user="root", role="root"), timeout=30)
        member.api.AuthEnable(api.AuthEnableRequest(), timeout=30)

    def tls(flag, ca, name):
        return [f"--{flag}cacert", ca.path, f"--{flag}cert", ca.file(name), f"--{flag}key", ca.file(name, "key")]

    put(a, PREFIX + b"k")
    enable(a, PASSWORD)
    both = ["--endpoints", tls_setup.https(a), *tls("", authorities[0], "client-a"), *tls("to-", authorities[1], "client-b")]
    split = ["shard", "split", "/app/", "--to", tls_setup.https(b).removeprefix("https://"), *both]
    root = ["--user", f"root:{PASSWORD}"]
    ends("no user", synod(run, *split), 1, "root role")
    ends("a user without the root role", synod(run, *split, "--user", f"bob:{PASSWORD}"), 1, "root role")
    ends("authentication only at the source", synod(run, *split, *root), 1, "only at the source")
    enable(b, PASSWORD + "b", ["root"])
    ends("a user is missing at the target", synod(run, *split, *root, "--to-password", PASSWORD + "b"), 1, 'user "bob"')
    ends("adding it", synod(run, "user", "add", "bob:x", "--endpoints", b.endpoint, "--user", f"root:{PASSWORD}b"), 0)
    ends("the source's password at the target", synod(run, *split, *root), 1, "the target")
    split += ["--to-password", PASSWORD + "b"]
    ends("another CA at the target", synod(run, *split, *root), 1, "--accept=tls")
    ends("TLS and users on both sides", synod(run, *split, *root, "--accept=tls"), 0, "Writes paused")
    ends("the record says https", synod(run, "shard", "list", *both, *root), 0, tls_setup.https(b))
    plain = ["status", "--endpoints", f"{a.endpoint},{b.endpoint}"]
    for user, warns in (([], True), (["--user", f"root:{PASSWORD}b"], False)):
        done = synod(run, *plain, *user)
        check(f"status says whether it could look for two owners: {warns}", ("were not checked: add --user" in done.stderr) == warns, done)
    ends("drop with TLS", synod(run, "shard", "drop", "/app/", *both, *root), 0)


def from_etcd(run):
    program = run.arguments.etcd or shutil.which(cluster.DEBIAN_ETCD)
    if program is None:
        cluster.skip_part("import --live needs etcd: apt install etcd-server")
        return
    (etcd,), (b, other) = fresh(run, 1, server=[program]), fresh(run, 2)
    put_many(etcd, [PREFIX + b"%d" % i for i in range(300)], grant(etcd, 500))
    compacted = delete(etcd, PREFIX + b"2")
    compact(etcd, compacted)
    ends("etcd as the source of a split", synod(run, *splitting(etcd, b)), 1, "import --live")
    ends("etcd as a target", synod(run, *splitting(b, etcd)), 1, "must be a Synod cluster")
    ends("nothing to abort", synod(run, *importing(etcd, b), "--abort"), 0, "aborted")
    with held_before(run, importing(etcd, b), FROZEN) as resume:
        ends("SIGINT", resume(signal.SIGINT), 1, "aborted")
    check.equal("clears the alarm", alarms(etcd), [])
    with held_before(run, importing(etcd, b), FROZEN) as resume:
        raised = alarms(etcd)
        check("etcd is read-only", "corrupt" in refusal(lambda: put(etcd, b"k")))
        ends("a foreign alarm", synod(run, *importing(etcd, other)), 1, "CORRUPT alarm")
        ends("is not aborted", synod(run, *importing(etcd, other), "--abort"), 1, "CORRUPT alarm")
        check.equal("and stays", alarms(etcd), raised)
        ends("--abort", synod(run, *importing(etcd, b), "--abort"), 0, "aborted")
        put(etcd, PREFIX + b"after the abort")
        ends("the aborted mover stops", resume(), 1, "taken over")
    with held_before(run, importing(etcd, b), FROZEN) as resume:
        resume(signal.SIGKILL)
    with held_before(run, importing(etcd, b), FREEZING) as resume:
        check.equal("a rerun clears the old alarm", alarms(etcd), [])
        grant(etcd, 900)
        last = put(etcd, PREFIX + b"last", lease=grant(etcd, 800))
        before = content(etcd), leases(etcd), history(etcd, compacted + 1, last)
        ends("a live import", resume(), 0, "Stop etcd now")
    check("has keys, leases and history", (content(b), leases(b), history(b, compacted + 1, last)) == before)
    ends("--abort after the switch", synod(run, *importing(etcd, b), "--abort"), 1, "cannot abort")
    ends("a rerun after the switch", synod(run, *importing(etcd, b)), 0, '"done"')
    check.equal("etcd stays fenced", len(alarms(etcd)), 1)


USUAL = (refusals, whole_move, one_home_for_each_lease, going_back, interruptions, half_a_base, compaction_overtakes,
         large_revisions, security, from_etcd)
PARTS = {part.__name__: part for part in (*USUAL, failures_in_the_pause, last_release)}


def test(run):
    for part in [PARTS[name] for name in run.arguments.part] or USUAL:
        cluster.say(part.__name__)
        part(run)
        for made in run.clusters:
            made.stop()
    check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--etcd", help="the etcd to import from (default: Debian's)")
    options.add_argument("--part", action="append", default=[], choices=PARTS,
                         help="run only these parts (default: all but failures_in_the_pause and last_release)")
    cluster.main(test, options.parse_args())
