#!/usr/bin/python3
"""A member, a proxy, an agent and an archiver work under the restrictions of their packaged systemd units, which sandbox.py imitates.

--suite also runs the main system tests that way, and --test any one of them. It needs root.
"""
import glob
import json
import os
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import sandbox

UNITS = {"serve": os.path.join(cluster.ROOT, "packaging/systemd/synod.service"),
         "proxy": os.path.join(cluster.ROOT, "packaging/systemd/synod-proxy.service"),
         "agent": os.path.join(cluster.ROOT, "packaging/systemd/synod-agent.service"),
         "archive": os.path.join(cluster.ROOT, "packaging/systemd/synod-archive.service")}
SUITE = ["stop_test", "tls_test", "grpc_semantics --set=front-threads=0", "kill_test", "members_test", "restore_test",
         "recover_test", "backup_test", "users_test", "gateway_test", "redis_test", "zookeeper_test", "zookeeper_sasl_test",
         "consul_api_test", "consul_dns_test", "proxy_test", "proxy_security_test", "archive_run_test --only=retention",
         "agent_files_test --no-dev"]


def restrictions_hold(run, check):
    def attempt(command, code):
        plan = os.path.join(run.folder, f"{command}.json")
        return subprocess.run([sys.executable, sandbox.__file__, plan, sys.executable, "-SIc", f"import os, socket; {code}"],
                              cwd=run.folder, capture_output=True, check=False).returncode

    check.equal("a member can write to its directory", attempt("serve", "os.mkdir('made'); assert os.getuid() != 0"), 0)
    check.equal("the rest is read-only", attempt("serve", "assert os.statvfs('/etc').f_flag & os.ST_RDONLY"), 0)
    check.equal("/proc has only processes", attempt("serve", "assert not os.path.exists('/proc/meminfo')"), 0)
    for command in UNITS:
        for code in "os.nice(1)", "socket.socket(socket.AF_PACKET, socket.SOCK_RAW)":
            check.equal(f"{command}: {code} is forbidden", attempt(command, code), -signal.SIGSYS)


def settings_that_need_the_host(run, check, binary):
    for words in ("link set lo up", "link add eth8 type veth peer name eth9", "address add 10.9.0.1/24 dev eth8",
                  "link set eth8 up", "link set eth9 up", "route add default dev eth8"):
        subprocess.run(["ip", *words.split()], check=True)
    client, peer, proxied = run.take_ports(3)
    member = run.spawn([binary, "serve", "--name=m", "--data-dir=data", "--log-outputs=member.log",
                        f"--listen-peer-urls=http://0.0.0.0:{peer}", f"--initial-cluster=m=http://10.9.0.1:{peer}",
                        f"--listen-client-urls=http://localhost:{client},unix://{run.folder}/member.sock",
                        f"--advertise-client-urls=http://localhost:{client}"])
    proxy = run.spawn([binary, "proxy", f"--endpoints=http://localhost:{client}", "--log-level=error",
                       f"--listen-client-urls=http://127.0.0.1:{proxied},unix://{run.folder}/proxy.sock"])
    cluster.wait_until("the proxy is healthy", lambda: member.poll() is not None or proxy.poll() is not None
                       or cluster.http_get(f"http://127.0.0.1:{proxied}/health")[0] == 200)
    if not check.equal("a member finds its address by the default route, and a proxy finds it by name",
                       [member.poll(), proxy.poll()], [None, None]):
        return
    for name in "member.sock", "proxy.sock":
        done = subprocess.run([binary, "put", "k", "v", f"--endpoints=unix://{run.folder}/{name}"], capture_output=True, check=False)
        check(f"a write through {name}", done.returncode == 0, done.stderr)
    check("the log file is written", os.path.getsize(os.path.join(run.folder, "member.log")) > 0)
    metrics = dict(line.rsplit(" ", 1) for line in cluster.http_get(f"http://127.0.0.1:{client}/metrics", 30)[1].splitlines())
    for name in "process_resident_memory_bytes", "process_open_fds", "process_max_fds":
        check(f"{name} is known", float(metrics[name]) > 0)
    check.equal("/debug/vars has the same limit", json.loads(cluster.http_get(f"http://127.0.0.1:{client}/debug/vars", 30)[1])
                ["file_descriptor_limit"], float(metrics["process_max_fds"]))
    for process in proxy, member:
        process.terminate()
        check("it stops cleanly", process.wait(60) in (0, -signal.SIGTERM))
    subprocess.run(["ip", "link", "delete", "eth8"], check=True)


def test(run):
    check = cluster.Checks()
    binary = sandbox.wrap(os.path.realpath(run.binary), UNITS, run.folder)
    restrictions_hold(run, check)
    settings_that_need_the_host(run, check, binary)
    environment = {**os.environ, "SYNOD_TEST_RUNS": run.folder, "TMPDIR": run.folder, "SYNOD_TEST_LEVEL": "quick"}
    del environment["SYNOD_TEST_UNSHARED"]
    for line in run.arguments.test + (SUITE if run.arguments.suite else []):
        name, *arguments = line.split()
        [program] = glob.glob(f"{cluster.ROOT}/test/system/*/{name}.py")
        status = run.spawn([sys.executable, program, "--binary", binary, *arguments], env=environment).wait()
        if status != cluster.SKIPPED:  # then it has printed the reason
            check.equal(f"under the units: {line}", status, 0)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--suite", action="store_true", help="also run the main system tests under the units")
    parser.add_argument("--test", action="append", default=[], metavar="'NAME [argument...]'", help="also run this one")
    options = parser.parse_args()
    cluster.in_namespaces("--net")
    cluster.main(test, options)
