#!/usr/bin/python3
"""synod plan: its figures against ones worked out by hand, its choices, and what it says to wrong
input; the commands that it prints make the cluster that it describes, whose distances it then
measures. By night: real members over emulated distances wait what it predicts, in every mode.
"""
import json
import os
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from shell_commands import ports_in_a_row
from stalls import Stalls

CLIENTS = "clients vir 40% ams 40% tok 20%"
CLUSTER_BYTES = 128 << 20  # twice what its logs take
PLAIN = (CLIENTS, "engine multipaxos", "acks leader", "read-mode lease")


def synod(run, *words, text=None, **variables):
    return subprocess.run([run.binary, *words], input=text, capture_output=True, text=True,
                          timeout=900, check=False,
                          env={**run.environment(), **variables})


def plans(run, *lines):
    told = synod(run, "plan", "--json", *lines)
    if told.returncode != 0:
        raise cluster.Failure(f"{lines}: {told.stderr}")
    return json.loads(told.stdout)["plans"]


def figures(run, check):
    """Three members stand still while two are down: 3 * 0.0061^2 of a year, if they share nothing."""
    for layout, quorum, write, still, may_go, stops in (
            ("vir* vir vir", "majority", 70, 109, 1, ["vir"]), ("vir* iow ams", "majority", 100, 58, 1, []),
            ("vir* vir iow ams tok", "majority", 101, 2, 2, []),
            ("vir* vir iow ams tok", "q1=4 q2=2", 71, 128, 1, ["vir"])):
        plan = plans(run, *PLAIN, "members vir/3", f"layout {layout}", f"quorum {quorum}")[0]
        check(f"{layout}, {quorum}", abs(plan["write_ms"] - write) <= 1 and
              abs(plan["still_minutes_a_year"] - still) <= 1 and
              (plan["members_that_may_go"], plan["stops_without"]) == (may_go, stops), str(plan))
    plan = plans(run, "layout vir* vir vir", "load 1/s value 900", "machines uplink 10MB/s")[0]
    check.equal("an uplink carries each write twice", round(plan["writes_per_second_max"]), 5000)


def estimates(run, check):
    plan = plans(run, "layout vir vir vir", "read-mode quorum")[0]
    check("a silent leader is missed after the adaptive timeout", 220 < plan["leader_silent_ms"] < 300, str(plan))
    plan = plans(run, "layout vir* ams tok", "read-mode quorum", "rtt vir tok 400ms")[0]
    check("which follows the distance", plan["leader_silent_ms"] > 1600 and "--election-timeout" not in plan["members"][0]["command"], str(plan))
    plan = plans(run, "layout vir* ams tok", "read-mode lease", "rtt vir tok 900ms")[0]
    check("or after the one that the commands fix", "--election-timeout 4500" in plan["members"][0]["command"], str(plan))
    for sites, more, least, most in (("us-east-1* us-east-2 us-west-2", (), 6, 15), ("us-east-1* us-east4 eastus", (), 2, 5),
                                     ("us-east-1* us-east-2 us-west-2", ("rtt us-east-1 us-east-2 30ms",), 30, 33)):
        plan = plans(run, *PLAIN[1:], f"layout {sites}", "clients us-east-1 100%", "survive region", *more)[0]
        check(f"{sites} are three regions {more}", least <= plan["write_ms"] <= most, str(plan))


def choices(run, check):
    found = plans(run, "members vir iow sea tor dub ams tok", CLIENTS, "survive region", "still 10m")
    check.equal("the fastest, one for writes, and a small one", [
        (plan["read_mode"], plan["acks"], len(plan["members"]) > 3, plan["meets_goals"]) for plan in found],
        [("local", "leader", True, True), ("lease", "direct", True, True), ("local", "leader", False, False)])
    told = synod(run, "plan", "-", text="members vir ams  # two\n\nsurvive region\n")
    check("two sites do not survive one", told.returncode == 1 and "in 3 of them" in told.stderr, told.stderr)
    for line in ("members vir/0", "clients vir", "clients vir 50%", "load nan/s", "load 5/s reads", "rtt a b",
                 "survive region+", "still 10", "layout vir* ams*", "layout" + " vir" * 10, "engine paxos",
                 "members mars", "quorum q1=1 q2=1", "member vir", "members " + "x" * 2000, "machines sync",
                 "members " + " ".join("abcdefghijklmn"), "survive region\nsurvive 2"):
        told = synod(run, "plan", "members vir ams tok", line)
        check(f"{line[:30]!r} is refused", told.returncode == 2 and told.stderr, told.stderr)


def sloppy(run, check):
    meant = plans(run, "members vir ams tok", "survive region")[0]["write_ms"]
    for lines in (("members vir,ams,tok", "survive region"), ("members Virginia, AMS, tok\nsurvive region",),
                  ("Members vir ams tok", "SURVIVE Region", "Quorum MAJORITY", "Acks Leader DIRECT"),
                  ("members us-east-1 WestEurope asia-northeast1", "survive region"),
                  ("layout vir ams tok", "survive 1 member"), ("layout vir ams tok", "survive 1 members")):
        check.equal(f"{lines} is understood", plans(run, *lines)[0]["write_ms"], meant)
    for words, text, remedy in (
            (("members", "vir", "ams"), None, "quote it"), (("-",), "members vir\n\0survive 2", "not UTF-8 text"),
            (("layout vir/3 ams tok",), None, "example:"), (("members vir; survive region",), None, "example:"),
            (("layout vir ams",), None, "survive 0"),
            (("layout vir iow dub ams tok", "quorum q1=2 q2=4", "engine raft"), None, "raft and zab")):
        told = synod(run, "plan", *words, text=text)
        check(f"{words}: \"{remedy}\"", told.returncode != 0 and remedy in told.stderr, told.stderr)


def contradictions(run, check):
    sites = "members vir ams tok"
    for first, second, said in (("rtt vir ams 80ms", "rtt vir ams 90ms", "two round-trip times between vir and ams: 80ms and 90ms"),
                                ("rtt vir ams 80ms", "rtt Amsterdam vir 90ms", "two round-trip times"),
                                ("rtt vir vir 1ms", "rtt vir vir 2ms", "two round-trip times"),
                                (*(f"rtt from 127.0.0.1:{port}" for port in run.take_ports(2)), "single \"rtt from\" line"),
                                ("clients vir 10% ams 40%", "clients vir 60%", "two client shares for vir"),
                                ("members iow/2", "members iow/3", "two numbers of zones for iow"),
                                ("machines sync 1ms", "machines disk 9MB/s sync 2ms", "two values for sync"),
                                *((f"{name} {a}", f"{name} {b}", f"single {name} line") for name, a, b in (
                                    ("load", "5/s", "9/s"), ("still", "1h", "2h"), ("layout", "vir ams tok", "vir iow tok"),
                                    ("engine", "raft", "zab"), ("read-mode", "lease", "local"), ("acks", "leader", "direct"),
                                    ("quorum", "q1=2 q2=2", "majority")))):
        told = synod(run, "plan", sites, first, second)
        check(f"{first!r} and {second!r} are refused", told.returncode == 2 and said in told.stderr, told.stderr)
    lines = "layout vir ams tok", "rtt vir ams 70ms", "machines sync 1ms"
    check.equal("the same value may be given twice", plans(run, *lines, "rtt ams vir 0.07s", lines[2]), plans(run, *lines))


def extremes(run, check):
    plan = plans(run, "layout vir ams tok", "load 50/s reads 100%")[0]
    check.equal("without writes, the leader still stands where they would be fastest", plan["leader"], "m1")
    plan = plans(run, "layout vir* ams tok", "load 0.001/s", "read-mode local")[0]
    check("who reads once an hour has no share, and asks the leader: 172 ms",
          abs(plan["clients"]["tok"]["read_ms"] - 172) < 3, str(plan["clients"]))


def carried_out(run, check):
    plan = plans(run, "layout vir* ams tok", "load 10/s reads 0%")[0]
    made = run.cluster(proxied=True)
    first, _, third = made.members
    made.proxy.slow(first.name, third.name, delay=0.04)
    made.proxy.slow(third.name, first.name, delay=0.04)
    for member, planned in zip(made.members, plan["members"]):
        words = shlex.split(planned["command"])[2:]
        member.start(*(f"{flag}={value}" for flag, value in zip(words[::2], words[1::2])
                       if flag not in member.flags()))
    made.wait_ready()
    at = f"--endpoints={first.endpoint}"
    check.equal("writes alone want direct acknowledgements", plan["then"], ["synod member acks direct"])
    cluster.wait_until("they are turned on", lambda: synod(run, *plan["then"][0].split()[1:], at).returncode == 0)
    check.equal("and are shown", json.loads(synod(run, "member", "acks", "--json", at).stdout)["acks"], "direct")
    check("another engine is refused", "acks leader" in synod(run, "member", "engine", "raft", at).stderr)
    check.equal("another word too", synod(run, "member", "acks", "all", at).returncode, 1)

    def measured():
        # Without the shares, this test's own requests can count as the load, which puts all clients at m1.
        told = synod(run, "plan", "--json", f"rtt from {first.endpoint}", "layout m1* m2 m3", "clients m2 50% m3 50%", *PLAIN[1:])
        clients = json.loads(told.stdout)["plans"][0]["clients"] if told.returncode == 0 else None
        return clients and 80 <= clients["m3"]["read_ms"] < 120 and clients["m2"]["read_ms"] < 40
    cluster.wait_until("round trips are measured", measured, pause=0.2)
    check("they are turned off", synod(run, "member", "acks", "leader", at).stdout.startswith("leader, era"))
    made.stop()
    check.equal("nobody to ask", synod(run, "plan", f"rtt from {first.endpoint}").returncode, 4)


def measured_and_planned(run, port, engine, mode, acks):
    """Pairs of microseconds. The plan is about distances: data are in memory, where a sync costs nothing."""
    told = synod(run, "bench", "engines", "--far-only", "--steady-only", "--regions=vir,ams,tok", "--json",
                 "--passes=5", f"--engines={engine}", f"--read-modes={mode}", f"--acks={acks}",
                 f"--port={port}", TMPDIR="/dev/shm")
    if told.returncode != 0:
        raise cluster.Failure(f"{engine} {mode} {acks}: {told.stdout}{told.stderr}")
    line = json.loads(told.stdout)["far"][0]
    return [(round(took), round(planned)) for kind in ("put_us", "get_us")
            for took, planned in zip(line[kind], line["planned"][kind])]


def within(pairs):
    return all(abs(took - planned) <= max(1000, planned / 10) for took, planned in pairs)


def far_apart(run, check):
    """A line takes a minute in which its cluster is nearly idle, so several run at once. Its passes
    outvote short stalls; one of over a second moves the leader, and then the plan does not apply."""
    lines = [(engine, mode, "leader") for engine in ("multipaxos", "raft", "zab", "mencius", "fastpaxos")
             for mode in ("quorum", "lease", "local")]
    lines += [("multipaxos", "quorum", "direct"), ("multipaxos", "lease", "direct")]
    ports = [ports_in_a_row(run, 9) for _ in lines]
    room = shutil.disk_usage("/dev/shm").free // CLUSTER_BYTES
    with Stalls("/dev/shm") as stalls, ThreadPoolExecutor(max(1, min(6, room))) as pool:
        found = list(pool.map(lambda port, line: measured_and_planned(run, port, *line), ports, lines))
    for line, pairs in zip(lines, found):
        cluster.say(f"  measured and planned, in microseconds: {pairs}")
        if not within(pairs) and stalls.longest > 0.25:
            cluster.skip_part(f"{' '.join(line)}: {stalls}")
        else:
            check(f"{' '.join(line)}: within 10 % or 1 ms", within(pairs), str(pairs))


def test(run):
    check = cluster.Checks()
    for part in (figures, estimates, choices, sloppy, contradictions, extremes, carried_out, *cluster.by_level((), (), (far_apart,))):
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
