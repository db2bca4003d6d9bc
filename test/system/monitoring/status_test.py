#!/usr/bin/python3
"""The verdict on a terminal: `synod demo` obeys what is typed, and its table, `synod status --watch`
and `synod member list` follow. Cuts take five seconds to show, so most of them are tried by night."""
import json
import os
import pathlib
import re
import select
import signal
import subprocess
import sys
import termios

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from dashboard_page import HEALTHY
from shell_commands import ports_in_a_row, shell


def appears(check, file, pattern):
    """Reads on until it has come."""
    read = [""]

    def has_come():
        while select.select([file], [], [], 0)[0] and (more := os.read(file, 65536)):
            read[0] += more.decode(errors="replace")
        return re.search(pattern, read[0])
    try:
        check(pattern, cluster.wait_until(pattern, has_come))
    except cluster.Failure as failure:
        raise cluster.Failure(f"{failure}\n{read[0][-1500:]}") from None
    return read[0]


def demonstration(run, check):
    port = ports_in_a_row(run, 18)
    screen, terminal = os.openpty()
    demo = run.spawn(["setsid", "--ctty", run.binary, "demo", "--port", port, "--data-dir", "demo", *(["--engine", run.engine] if run.engine else [])],
                     stdin=terminal, stdout=terminal)

    def enter(line, pattern):
        os.write(screen, f"{line}\n".encode())
        appears(check, screen, pattern)
    shown = appears(check, screen, HEALTHY)
    table = re.search(r"(?m)^MEMBER .* PID .*", re.sub(r"\x1b\[[\d;]*m|\r", "", shown))[0]
    check("the table of processes fits 80 columns", len(table) <= 80, table)
    watch = run.spawn([run.binary, "status", "--watch", "--endpoints", f"127.0.0.1:{port}"], stdout=subprocess.PIPE).stdout.fileno()
    appears(check, watch, HEALTHY)
    enter("kill 4", "Unknown command or member")
    enter("cut 1,", "two different ones")
    enter("kill 3\x7f1", "Degraded: m1 is down")
    appears(check, watch, "Degraded: m1 is down")  # though that was its only endpoint
    enter("kill m2", "No quorum: start m1 or m2")
    status, listed = shell(run, f"{run.binary} member list --endpoints 127.0.0.1:{int(port) + 4}")
    check("member list says who is down, without a quorum", status == 0 and sorted(re.findall(r"(m\d) .*, down", listed)) == ["m1", "m2"], listed)
    check("the log of links names them", re.search('lost the connection.*"peer":"m2"', pathlib.Path(run.folder, "demo/m3.log").read_text()))
    check.equal("without an answer the exit code is 4", shell(run, f"{run.binary} status --endpoints 127.0.0.1:{port}")[0], 4)
    enter("kill 3", "Killed")
    appears(check, watch, "No answer")
    enter("start 2\nstart 3", "Degraded: m1 is down")
    appears(check, watch, "Degraded: m1 is down")  # it has not forgotten the others
    enter("start 1", HEALTHY)
    enter("freeze 2\ncut 3", "No quorum: bring back")
    enter("heal", HEALTHY)
    for line, verdict in cluster.by_level([], [], [("cut 1,2", "cannot hear m[12]; m3 must not fail"), ("cut 1>2", "Degraded: m2 cannot hear m1"),
                                                   ("cut 3", "Degraded: m3 is cut off"), ("freeze 2", "m2 +frozen")]):
        enter(line, verdict)
        enter("heal", HEALTHY)
    enter("freeze 1\nquit", "all members stopped")
    check("it ends well, and the terminal echoes again", demo.wait(60) == 0 and termios.tcgetattr(terminal)[3] & termios.ECHO)


def long_names(run, check):
    made = run.cluster(size=2, extra=["--max-staleness", "10s"])
    for member in made.members:
        member.name = f"ip-10-120-130-140.eu-central-1.compute.internal.{member.name}"
    made.start().members[1].kill()
    synod = f"{run.binary} status --endpoints {made.endpoints[0]}"
    cluster.wait_until("the death is noticed", lambda: shell(run, synod)[0] == 3)
    status, output = shell(run, synod)
    check("long names fit 80 columns", status == 3 and max(map(len, output.splitlines())) <= 80, output)
    version = json.loads(cluster.http_get(made.members[0].client_url + "/version", 30)[1])["synod"]
    check("the version is Synod's", f" {version}\n" in output, output)
    check.equal("--json has the verdict", json.loads(shell(run, f"{synod} --json")[1])["verdict"]["health"], "unavailable")


def long_numbers(run, check):
    """A recovery raises the term and the revision to 13 digits."""
    made = run.cluster(size=1, name="recovered").start()
    [member] = made.members
    member.kill()
    subprocess.run([run.binary, "recover", member.data, "--force"], capture_output=True, check=True)
    member.start()
    synod = f"{run.binary} status --endpoints {member.endpoint}"
    cluster.wait_until("the raised revision", lambda: re.search(r" \d{13} ", shell(run, synod)[1]))
    for width, shown in (80, ["SYNC P99"]), (120, ["TERM", "SYNC P99"]):
        output = shell(run, f"script -qc 'stty cols {width}; {synod}' /dev/null")[1]
        check.equal(f"a terminal of {width} columns shows what fits", re.findall("TERM|SYNC P99", output), shown)


def just_frozen(run, check):
    """For three seconds the others do not miss it, and show its last report."""
    made = run.cluster(name="frozen").start()
    leader = made.leader()
    frozen = next(m for m in made.members if m is not leader)
    synod = f"SYNOD_ENDPOINTS={leader.endpoint} {run.binary}"
    cluster.wait_until(HEALTHY, lambda: HEALTHY in shell(run, f"{synod} status")[1], pause=0.2)
    frozen.send(signal.SIGSTOP)
    status, output = shell(run, f"{synod} put a 1 --timeout 30s && {synod} status")
    check("a member that has just frozen is not called healthy", status == 1 and "Degraded: " in output, output)
    check("who has missed a write has no lag of 0", re.search(rf"(?m)^{frozen.name} .* (<=[1-9]\d*|- +- +- +-) ", output), output)


def quorums(run, check):
    """Two accept, but it takes four to elect: whether a leader goes on with fewer is up to the engine."""
    made = run.cluster(size=5, name="five").start()
    change = f"{run.binary} member quorum q1=4 q2=2 --endpoints {made.endpoints[0]}"
    cluster.wait_until("other quorums", lambda: shell(run, change)[0] == 0, pause=0.5)
    leader = made.leader()
    synod = f"SYNOD_ENDPOINTS={leader.endpoint} {run.binary}"
    cluster.wait_until(HEALTHY, lambda: HEALTHY in shell(run, f"{synod} status")[1], pause=0.5)
    for member in [m for m in made.members if m is not leader]:
        member.kill()
        writes = all(shell(run, f"{synod} put a 1")[0] == 0 for _ in range(10))
        status, output = shell(run, f"{synod} status")
        check(f"{len(made.living())} of five {'write' if writes else 'do not write'}, and the verdict says so", status == (1 if writes else 3), output)


def test(run):
    check = cluster.Checks()
    demonstration(run, check)
    cluster.side_by_side([lambda: long_names(run, check), lambda: long_numbers(run, check), lambda: just_frozen(run, check)])
    if cluster.LEVEL == "nightly":
        quorums(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
