#!/usr/bin/python3
"""The suites that others wrote for Redis's streams, against a follower of a running cluster.

 - redis-py's tests of stream commands, in RESP 2 and 3, from its source package, which pip fetches.
 - Valkey's unit/type/stream, unit/type/stream-cgroups and unit/pubsub, from the checkout that --valkey or
   SYNOD_VALKEY names (tried: 8.0.1). It need not be built.
 - go-redis and ioredis, which find the cluster by SENTINEL, work on a queue before and after its leader is killed.

What cannot pass stands in redis_exceptions.txt, with the reason. Any other failure fails this test, and so does an
exception of redis-py's that passes. Valkey's are not run: a test that breaks off leaves clients behind that spoil the next.
"""
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign

VALKEY_UNITS = ["unit/type/stream", "unit/type/stream-cgroups", "unit/pubsub"]


def exceptions(suite):
    with open(os.path.join(os.path.dirname(__file__), "redis_exceptions.txt"), encoding="utf-8") as file:
        return re.findall(rf"(?m)^    {suite}: (.*)$", file.read())


def output_of(run, name, command, folder):
    done = subprocess.run(command, cwd=folder, env={**run.environment(), "TERM": "dumb"}, text=True, errors="replace",
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=3000, check=False)
    with open(os.path.join(run.folder, f"{name}.log"), "w", encoding="utf-8") as log:
        log.write(done.stdout)
    return done


def redis_py(run, check, port):
    folder = foreign.redis_py_source()
    url = f"redis://127.0.0.1:{port}"
    for protocol in "23":
        said = output_of(run, f"redis-py-{protocol}",
                         ["/usr/bin/python3", "-m", "pytest", "tests/test_commands.py", "-k", "test_x", "-rA", "--tb=short",
                          "-c", os.devnull, "--rootdir=.", "--assert=plain", f"--redis-url={url}",
                          f"--redis-mod-url={url}", f"--protocol={protocol}"], folder).stdout
        passed = re.findall(r"(?m)^PASSED ", said)
        failed = re.findall(r"(?m)^(?:FAILED|ERROR) \S*::(\w+)", said)
        check(f"redis-py, RESP {protocol}: {said.splitlines()[-1].strip('= ')}",
              len(passed) >= 60 and sorted(failed) == sorted(exceptions("redis-py")), f"failed: {failed}")


def valkey(run, check, port):
    if not run.arguments.valkey or not shutil.which("tclsh"):
        raise cluster.Unavailable("Valkey's suite needs tclsh and --valkey CHECKOUT")
    folder = os.path.join(run.folder, "valkey")  # it writes beside its files
    shutil.copytree(os.path.join(run.arguments.valkey, "tests"), os.path.join(folder, "tests"))
    skips = [word for name in exceptions("valkey") for word in ("--skiptest", name)]
    for unit in VALKEY_UNITS:
        done = output_of(run, os.path.basename(unit),
                         ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", str(port), "--singledb",
                          "--baseport", str(run.take_ports(33)[-1]), "--durable", "--tags", "-needs:debug",
                          "--single", unit, *skips], folder)
        passed, skipped = (len(re.findall(rf"(?m)^\[{mark}\]", done.stdout)) for mark in ("ok", "skip"))
        check(f"Valkey, {unit}: {passed} passed, {skipped} exceptions", done.returncode == 0 and passed > 0,
              "\n".join(re.findall(r"(?m)^\[(?:err|exception)\].*\n.*", done.stdout)))


def library(made, make):
    def suite(run, check, _):
        program = run.spawn([*make(), *made.endpoints], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        first = program.stdout.readline()
        leader = made.leader()
        leader.kill()
        made.leader()
        check.equal(make.__name__, [first, program.communicate("\n", 120)[0]], ["job 1 1 1 1\n"] * 2)
        leader.start()
        made.wait_ready()
    return suite


def test(run):
    made = run.cluster().start()
    leader = made.leader()
    port = next(member for member in made.members if member is not leader).client_port
    check = cluster.Checks()
    suites = {"redis-py": redis_py, "valkey": valkey,
              "go-redis": library(made, foreign.go_redis), "ioredis": library(made, foreign.ioredis)}
    for name in run.arguments.only or suites:
        try:
            suites[name](run, check, port)
        except cluster.Unavailable as why:
            cluster.skip_part(f"{name}: {why}")
    check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--valkey", default=os.environ.get("SYNOD_VALKEY"), help="a checkout of Valkey")
    options.add_argument("--only", action="append", choices=["redis-py", "valkey", "go-redis", "ioredis"])
    cluster.main(test, options.parse_args())
