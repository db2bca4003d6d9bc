#!/usr/bin/python3
"""script/test selects the right tests, counts a skip as a skip, and names it with its reason.

It runs in a copy of the project that has a few small system tests and nothing to build.
"""
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from project_copy import write

TESTS = {
    "passes": "cluster.say('fine')",
    "unavailable": "raise cluster.Unavailable('no such\\nprogram')",
    "skips": "cluster.skip('not here')",
    "partly": "cluster.skip_part('one part'); cluster.say('the rest')",
    "hides": "cluster.Checks()('wrong', False); cluster.skip('the rest')",
    "empty": "cluster.Checks().finish()",
    "fails": "raise cluster.Failure('wrong')",
    "unexplained": "raise SystemExit(cluster.SKIPPED)",
    "once": "open('ran-once', 'x')",
}
RUNS = "".join(f"normal {name}\n" for name in TESTS if name != "once") + """slow once
[consul agent]
quick passes --set=a=1
slow passes --set=a=2
nightly passes --engine=raft,all
"""


def copy_project(run):
    root = os.path.join(run.folder, "project")
    for stub in ("script/deps", "script/planted", "build/release/synod", "build/quick/synod", "build/ci/synod"):
        write(f"{root}/{stub}", "#!/bin/sh\n")
    for path in ("script/test", "CMakePresets.json"):
        shutil.copy(f"{cluster.ROOT}/{path}", f"{root}/{path}")
    shutil.copytree(f"{cluster.ROOT}/test/suites", f"{root}/test/suites")
    write(f"{root}/CMakeLists.txt",
          "cmake_minimum_required(VERSION 4.4)\nproject(copy NONE)\nenable_testing()\nadd_subdirectory(test/suites)\n")
    for engine in ("multipaxos", "raft"):
        os.makedirs(f"{root}/src/consensus/{engine}")
    write(f"{root}/test/fuzz/one_fuzz.c", "")
    for name, body in TESTS.items():
        write(f"{root}/test/system/area/{name}.py",
              f"import cluster\ndef test(run):\n    {body}\ncluster.main(test, cluster.parser('').parse_args())\n")
    write(f"{root}/test/system/runs.txt", RUNS)
    return root


def test(run):
    root, check = copy_project(run), cluster.Checks()

    def script_test(arguments):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SYNOD_")}
        environment.update(PYTHONPATH=cluster.LIB, SYNOD_TEST_RUNS=f"{root}/runs")
        done = subprocess.run([f"{root}/script/test", *arguments.split()], env=environment, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300)
        return done.returncode, done.stdout.splitlines()

    status, lines = script_test("system --full")
    check.equal("a failure fails the run", (status, lines[-1]), (1, "3 passed, 4 failed, 4 skipped"))
    check.equal("each skip is named", sorted(line for line in lines if line.startswith("skipped ")),
                ["skipped system.hides: the rest", "skipped system.partly: one part",
                 "skipped system.skips: not here", "skipped system.unavailable: no such program"])
    write(f"{root}/test/system/runs.txt", f"slow empty --set=inserted=1\n{RUNS}")
    for arguments, wanted in (("--full --rerun-failed", (1, "0 passed, 4 failed, 1 skipped")),
                              ("system", (0, "1 passed, 0 failed, 0 skipped")),
                              ("unit", (0, "0 passed, 0 failed, 1 skipped")),
                              ("--full -R skips", (0, "0 passed, 0 failed, 1 skipped")),
                              ("--full -R nothing", (1, "0 passed, 1 failed, 0 skipped")),
                              ("--slow -L consul", (0, "2 passed, 0 failed, 0 skipped")),
                              ("system --match partly", (0, "1 passed, 0 failed, 1 skipped")),
                              ("--slow --once system --match passes", (0, "3 passed, 0 failed, 0 skipped")),
                              ("--slow -R once --repeat until-fail:3", (1, "0 passed, 1 failed, 0 skipped")),
                              ("--nightly system --match ^nightly", (0, "2 passed, 0 failed, 0 skipped")),
                              ("--nightly system --once --match ^nightly", (0, "1 passed, 0 failed, 0 skipped"))):
        status, lines = script_test(arguments)
        check.equal(arguments, (status, lines[-1]), wanted)
    check.equal("a test is never retried", script_test("--repeat until-pass:2")[0], 2)
    for level, fixed in ("--full", True), ("--nightly", False):
        seeds = re.findall(r", seed (\d+)", "\n".join(script_test(f"{level} -V -R partly")[1]))
        check(f"{level}: the seed is {'fixed' if fixed else 'new'}", len(seeds) == 1 and (seeds[0] == "1") == fixed, str(seeds))
    write(f"{root}/test/system/runs.txt", "quick fails\nci passes\nnormal partly\n")
    for arguments, wanted in ("--ci system", "1 passed, 0 failed, 0 skipped"), ("--full system", "2 passed, 1 failed, 1 skipped"):
        check.equal(arguments, script_test(arguments)[1][-1], wanted)
    write(f"{root}/build/asan", "")  # this tree cannot be built
    status, lines = script_test("fuzz")
    check.equal("a test without its build has failed", (status, lines[-1]), (1, "0 passed, 2 failed, 0 skipped"))
    for name, line in ("an unknown level", "nromal passes"), ("a repeated run", "slow fails"):
        write(f"{root}/test/system/runs.txt", f"{RUNS}{line}\n")
        check.equal(f"{name} in runs.txt is an error", script_test("system")[0], 1)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
