#!/usr/bin/python3
"""Checks that `synod agent` runs: the output of scripts, a script that cannot be loaded, old TLS servers, and local addresses.

Every target is a mock that this test starts. The second address needs a network namespace, and is skipped without one.
"""
import contextlib
import fcntl
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_network
from agents import Agent, members
from health_checks import Mock, must_register, reaches

FIRST, SECOND, FOREIGN = "10.9.0.1", "10.9.0.2", "10.9.0.3"
SCRIPTS = {  # the command; the status; the start and the end of the output
    "short": ("echo one; echo two >&2; exit 1", "warning", "one\n", "two\n"),
    "full": ("printf a%04094dz 0", "passing", "a0", "0z"),
    "long": ("seq 100000; echo the cause; exit 2", "critical", "Captured 3968 of 588905 bytes\n...\n", "100000\nthe cause\n"),
    "binary": ("head -c 3000 /dev/zero | tr '\\0' '\\377'; echo end", "passing", "Captured ", "\ufffdend\n"),
    "silent": ("sleep 100", "critical", "Timed out (2s)", "running check"),
    "stuck": ("echo connecting; sleep 100", "critical", "Timed out (2s) running check\n\n", "connecting\n"),
    "long-stuck": ("seq 100000; sleep 100", "critical", "Timed out (2s) running check\n\nCaptured ", "100000\n"),
    "killed": ("echo bye; kill $$", "critical", "bye", "\n"),
    "clean": ("cat; grep ^SigBlk /proc/self/status; ls /proc/self/fd", "passing", "SigBlk:\t0000000000000000\n0\n", "\n2\n3\n"),
}
SUITES = ["AES128-GCM-SHA256", "AES256-SHA", "ECDHE-RSA-AES128-SHA"]


def old_servers(run):
    """A TLS 1.2 server for each suite, with an RSA key of 1,024 bits. Processes that start later trust it."""
    path, key = (os.path.join(run.folder, name) for name in ("old.crt", "old.key"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:1024", "-nodes", "-subj", "/CN=mock", "-addext",
                    "subjectAltName=DNS:mock.test", "-out", path, "-keyout", key], check=True, capture_output=True)
    os.environ["SSL_CERT_FILE"] = path
    for suite in SUITES:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(f"{suite}:@SECLEVEL=0")
        context.load_cert_chain(path, key)
        yield suite, Mock(run, tls=context)


def old_tls(check, http, servers):
    variants = {"verified": ({"TLSServerName": "mock.test"}, "passing"), "unverified": ({"TLSSkipVerify": True}, "passing"),
                "misnamed": ({"TLSServerName": "other.test"}, "critical")}
    for suite, mock in servers.items():
        for name, (settings, _) in variants.items():
            must_register(http, f"{suite}-{name}", HTTP=mock.url, **settings)
    for suite in servers:
        for name, (_, status) in variants.items():
            output = reaches(http, f"{suite}-{name}", status, "HTTP GET")["Output"]
            check(f"{suite}, {name}", ("200 OK" if status == "passing" else "certificate") in output, output)


def unloadable(check, agent, program):
    """A lease on the file makes loading it wait, like a network share that has stopped answering."""
    def lease():
        with contextlib.suppress(BlockingIOError):  # while the script runs
            return fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0
    reaches(agent.http, "leased", "passing")
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with program.open() as file:
        cluster.wait_until("a lease", lease)
        reaches(agent.made.members[0].http, "leased", "critical", "Timed out")
        check.equal("the agent answers while a script cannot be loaded", agent.http.get("agent/self", timeout=5).status, 200)
    reaches(agent.http, "leased", "passing")


def second_address(run, check, http):
    consul_network.shell(f"""ip link add eth0 up type veth peer eth1; ip link set eth1 up; echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind
                             ip address add {FIRST}/24 dev eth0; ip address add {SECOND}/24 dev eth0""")
    must_register(http, "second", TCP=Mock(run, SECOND).address)
    must_register(http, "foreign", TCP=f"{FOREIGN}:80")
    check("a second address in a subnet is local", reaches(http, "second", "passing"))
    check("its neighbour is not", reaches(http, "foreign", "critical", "not on this machine"))


def test(run):
    check, isolated = cluster.Checks(), "SYNOD_TEST_UNSHARED" in os.environ
    if isolated:
        consul_network.shell("ip link set lo up")
    servers = dict(old_servers(run))
    program, config = (pathlib.Path(run.folder, name) for name in ("program", "checks.json"))
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    commands = {"leased": [str(program)], "missing": ["/no/such/program"], **{name: ["sh", "-c", SCRIPTS[name][0]] for name in SCRIPTS}}
    config.write_text(json.dumps({"checks": [{"name": name, "args": args, "interval": "1s", "timeout": "2s"}
                                             for name, args in commands.items()]}))
    agent = Agent(members(run, "checks"), "app", "--config-file", config, "--enable-local-script-checks").start()
    old_tls(check, agent.http, servers)
    for name, (_, status, start, end) in SCRIPTS.items():
        output = reaches(agent.http, name, status, start)["Output"]
        check(f"the output of {name}", output.startswith(start) and output.endswith(end), f"{output[:80]!r} ... {output[-40:]!r}")
    check("a missing program", reaches(agent.http, "missing", "critical", "cannot run /no/such/program: no such file or directory"))
    unloadable(check, agent, program)
    if isolated:
        second_address(run, check, agent.http)
    else:
        cluster.skip_part("a second address needs network namespaces: run as root, with iproute2 installed")
    check.equal("the agent stops while scripts run", agent.stop(), 0)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    if consul_network.available():
        cluster.in_namespaces("--net", "--mount")
    cluster.main(test, arguments)
