#!/usr/bin/python3
"""What the program says to people is true.

 - The commands that the demonstration prints work as they are, pasted into a shell.
 - Who changes the members is told why it is refused, and what to do.
 - Who writes without a quorum learns that the outcome is unknown, and how to find out; who reads, that
   nothing was read; who reaches nobody, that nothing was written. The exit status tells them apart.
 - An endpoint that is frozen or has no name is passed over, by writes as well.
 - Alarms are shown and disarmed; a mirror has what its source has, through the death of a member.
"""
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import jute
from shell_commands import ports_in_a_row, shell


def demonstration(run, check):
    demo = run.spawn([run.binary, "demo", "--port", ports_in_a_row(run, 18)], text=True,
                     stdout=subprocess.PIPE)
    lines = []
    for line in demo.stdout:
        lines.append(line)
        if "Ctrl-C stops" in line:
            break
    heading = next((i for i, line in enumerate(lines) if "another terminal" in line), len(lines))
    commands = [line.strip() for line in lines[heading:] if line.startswith("  ")]
    if check("the demonstration prints commands", len(commands) > 3, "".join(lines[-20:])):
        check("one of them lists Consul's services", any(
            command.startswith("curl") and '"consul"' in shell(run, command)[1] for command in commands))
        zookeeper = next(line for line in lines if line.startswith("ZooKeeper clients")).split(":")[-1]
        check("it serves ZooKeeper's protocol", jute.Connection(int(zookeeper))("close").error == 0)
        if shutil.which("dig"):
            dig = next(line for line in lines if line.startswith("Consul's DNS")).split(": ")[1]
            check("Consul's DNS answers as printed", ".node.dc1.consul" in shell(run, dig)[1])
        else:
            cluster.skip_part("Consul's DNS: dig is not installed (package bind9-dnsutils)")
        for command in commands[1:]:
            watches = " watch " in command
            status, output = shell(run, f"{commands[0]}\n{command}", 3 if watches else 60)
            check(f"works as printed: {command.replace(run.binary, 'synod')}",
                  status == (124 if watches else 0), f"{status}: {output}")
    demo.send_signal(signal.SIGINT)
    check.equal("it ends by Ctrl-C", demo.wait(60), 0)
    port = ports_in_a_row(run, 18)
    with socket.create_server(("127.0.0.1", int(port) + 9)):
        status, output = shell(run, f"{run.binary} demo --once --json --port {port}", 180)
    check("it runs without Consul's API if that port is in use", status == 0 and "consul_port" not in output, output)


# (what comes behind `synod member`, exit status, a part of what it says); m3 is down from a `-` on
MEMBERS = [
    ("list now", 2, "takes no argument"),
    ("expel m1", 2, 'unknown subcommand "member expel"'),
    ("add m4", 2, "--peer-urls"),
    ("add m4 --peer-urls 10.0.0.4:2380", 2, "http://"),
    ("add m2 --peer-urls http://127.0.0.1:1", 1, "member m2 already exists"),
    ("add m4 --peer-urls {m1}", 1, "Peer URLs already exists"),
    ("promote m1", 1, "can only promote a learner member"),
    ("remove m1 m2", 2, 'unexpected argument "m2"'),
    ("remove m9", 3, "member m9 not found"),
    ("update m1 --peer-urls {m2}", 1, "Peer URLs already exists"),
    ("-", 0, ""),
    ("remove m2", 1, "a quorum needs 2 of the 2 remaining members; currently down: m3"),
    ("remove m2 --force", 1, "not enough started members"),
    ("remove m3", 0, "2 members: the cluster tolerates 0 failures"),
    ("remove m3", 3, "member m3 not found"),
]


def members(run, check):
    made = run.cluster(size=3, name="members").start()
    synod = f"SYNOD_ENDPOINTS={made.members[0].endpoint} {run.binary}"
    for arguments, wanted, part in MEMBERS:
        if arguments == "-":
            made.members[2].kill()
            made.leader()
            status, output = shell(run, f"{synod} status --cluster")
            check("status: m3 does not answer",
                  status == 1 and re.search(r"m3 +down +-", output), output)
            continue
        for member in made.members:
            arguments = arguments.replace("{" + member.name + "}", member.peer_url)
        status, output = shell(run, f"{synod} member {arguments}")
        check(f"member {arguments}", status == wanted and part in output, f"{status}: {output}")


def no_quorum(run, check):
    made = run.cluster(size=3, name="no-quorum")
    made.start()
    synod = f"SYNOD_ENDPOINTS={made.members[0].endpoint} SYNOD_TIMEOUT=1s {run.binary}"
    check.equal("with a quorum it is done", shell(run, f"{synod} put a 1"),
                (0, "a set at revision 2\n"))
    for member in made.members[1:]:
        member.kill()
    for command in ("put a 2", "del a", "txn <<<'then put a 3'", "lease grant 10", "compact 2"):
        status, output = shell(run, f"{synod} {command}")
        check(f"{command}: the outcome is unknown",
              status == 5 and "outcome is unknown" in output, f"{status}: {output}")
    status, output = shell(run, f"{synod} lock a --wait 2s -- true")
    check("lock --wait: an outage is not taken for a holder", status == 4 and "quorum" in output, f"{status}: {output}")
    status, output = shell(run, f"{synod} get a")
    check("get a: nothing was read", status == 4 and "Nothing was read" in output,
          f"{status}: {output}")
    made.members[0].kill()
    status, output = shell(run, f"{synod} put a 4")
    check("nobody is there: nothing was written", status == 4 and "Nothing was written" in output,
          f"{status}: {output}")


def next_endpoint(run, check):
    good, frozen = (run.cluster(size=1, name=name).start().members[0] for name in ("good", "frozen"))
    frozen.send(signal.SIGSTOP)
    for bad, why in ((frozen.endpoint, "the server is not responding"), ("nobody.invalid:2379", "cannot resolve the host name")):
        for command in ("put a 1", "watch a --rev 1 --count 1"):
            status, output = shell(run, f"ETCDCTL_ENDPOINTS={bad},{good.endpoint} {run.binary} {command}")
            check(f"{command} goes past an endpoint if {why}", status == 0, output)
        status, output = shell(run, f"ETCDCTL_COMMAND_TIMEOUT=200ms {run.binary} put a 1 --endpoints {bad}", 4)
        check("with no other, nothing was written", status == 4 and f"{bad}: {why}" in output, output)
    status, output = shell(run, f"{run.binary} defrag --endpoints {good.endpoint},nobody.invalid")
    check("defrag says who is done", status == 1 and f"{good.endpoint} is defragmented" in output, output)
    frozen.send(signal.SIGCONT)
    check.equal("the frozen one has got no write", shell(
        run, f"ETCDCTL_ENDPOINTS={good.endpoint} SYNOD_ENDPOINTS={frozen.endpoint} {run.binary} get a")[0], 3)


def alarms(run, check):
    member = run.cluster(size=1, name="alarms").start().members[0]
    number = member.status(20).header.member_id
    member.api.Alarm(api.AlarmRequest(action=1, memberID=number, alarm=1), timeout=20)
    for command, wanted, part in (("put a 1", 1, "space exceeded"), ("alarm list", 0, f"NOSPACE at member {number:x}"),
                                  ("alarm list --json", 0, '"alarm":"NOSPACE"'), ("alarm raise", 2, "list or disarm"),
                                  ("defrag --cluster", 0, "is defragmented"), ("alarm disarm", 0, "disarmed"),
                                  ("alarm list", 0, "no alarms"), ("put a 1", 0, "a set")):
        status, output = shell(run, f"{run.binary} {command} --endpoints {member.endpoint}")
        check(command, status == wanted and part in output, f"{status}: {output}")


def mirror(run, check):
    source = run.cluster(size=3, name="source").start()
    one, copy = source.members[2], run.cluster(size=1, name="copy").start().members[0]

    def put(*keys, value=b"v"):
        one.api.Txn(api.TxnRequest(success=[{"request_put": {"key": key, "value": value}} for key in keys]), timeout=30)

    def pairs(member, key, end):
        return member.api.Range(api.RangeRequest(key=key, range_end=end), timeout=30).kvs

    def mirrored(what):
        wanted = [(b"new/" + pair.key[2:], pair.value) for pair in pairs(one, b"a/", b"a0")]
        cluster.wait_until(what, lambda: [(pair.key, pair.value) for pair in pairs(copy, b"\0", b"\0")] == wanted)
        check(what, process.poll() is None)
    for hundred in range(12):
        put(b"outside", *(b"a/%d.%d" % (hundred, i) for i in range(100)))
    for key in (b"a/large", b"a/larger"):
        put(key, value=bytes(900000))
    command = [run.binary, "make-mirror", "--prefix=a/", "--endpoints", ",".join(source.endpoints)]
    status, output = shell(run, " ".join([*command, one.endpoint, "--dest-prefix=a/a/"]))
    check("a mirror of its own copies is refused", status == 2 and "must not overlap" in output, output)
    command += [copy.endpoint, "--dest-prefix=new/"]
    process = run.spawn(command, stdout=subprocess.PIPE, text=True)
    mirrored("the keys are copied")
    process.stdout.readline()  # no write is under way any more
    copy.kill()
    copy.cluster.start()
    source.members[0].kill()
    one.api.DeleteRange(api.DeleteRangeRequest(key=b"a/1", range_end=b"a/5"), timeout=30)
    put(b"a/x", b"a/y", b"outside")
    mirrored("changes follow when a member of each side has died")
    process.terminate()
    further = process.communicate(timeout=30)[0].split()[-2:]
    one.api.DeleteRange(api.DeleteRangeRequest(key=b"a/large"), timeout=30)
    process = run.spawn([*command, *further], stdout=subprocess.DEVNULL)
    mirrored("it goes on where it was stopped")
    x, y = pairs(copy, b"new/x", b"new/z")
    check.equal("one revision arrives as one, and once", (x.mod_revision, x.version), (y.mod_revision, 1))
    process.kill()


def engines(run, check):
    """Far apart, a put is slower by what the distances say; nearby it is not."""
    told = subprocess.run([run.binary, "bench", "engines", "--engines", "multipaxos", "--json",
                           "--duration", "200ms", "--port", ports_in_a_row(run, 15)],
                          stdout=subprocess.PIPE, check=False, timeout=180)
    check.equal("it ends well", told.returncode, 0)
    found = json.loads(told.stdout)
    near, far = found["near"][0], found["far"][0]
    check("a put between Virginia, Dublin and Tokyo takes a round trip of 74 ms or more",
          min(far["put_us"]) > 73000 > max(near["put_us"]), str(found))
    check("two others accept each put, and say so", near["messages_per_put"] >= 4, str(near))
    plain, direct = found["equal"]
    check("at 100 ms, a follower's put takes two round trips, or one with direct acknowledgements",
          plain["put_us"] > 200000 > direct["put_us"] > 100000, str(found["equal"]))
    check("narrow links limit the rate", 0 < plain["puts_per_second"] < plain["limit_puts_per_second"], str(plain))


def paused_engines(run, check):
    """The members freeze at the first put, for longer than --duration."""
    port = ports_in_a_row(run, 9)
    bench = run.spawn([run.binary, "bench", "engines", "--engines", "multipaxos", "--json", "--near-only",
                       "--duration", "200ms", "--port", port], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    get = [run.binary, "get", "bench/", "--prefix", "--endpoints", f"127.0.0.1:{port}"]
    while bench.poll() is None and b"bench/" not in subprocess.run(get, capture_output=True, check=False).stdout:
        pass
    subprocess.run(["pkill", "-STOP", "-P", str(bench.pid)], check=False)
    time.sleep(0.4)
    subprocess.run(["pkill", "-CONT", "-P", str(bench.pid)], check=False)
    output, errors = bench.communicate(timeout=120)
    check("a pause does not fail the benchmark", bench.returncode == 0 and min(json.loads(output)["near"][0]["put_us"]) > 0, errors)


def test(run):
    check = cluster.Checks()
    for part in (demonstration, members, no_quorum, next_endpoint, alarms, mirror, engines, paused_engines):
        cluster.say(part.__name__.replace("_", " "))
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
