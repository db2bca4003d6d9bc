#!/usr/bin/python3
"""script/test counts a skip as a skip, and names it with its reason.

It runs in a copy of the project that has a few small system tests and nothing to build.
"""
import os
import shutil
import subprocess

import cluster

TESTS = {
    "passes": "cluster.say('fine')",
    "unavailable": "raise cluster.Unavailable('no such\\nprogram')",
    "skips": "cluster.skip('not here')",
    "partly": "cluster.skip_part('one part'); cluster.say('the rest')",
    "hides": "cluster.Checks()('wrong', False); cluster.skip('the rest')",
    "empty": "cluster.Checks().finish()",
    "fails": "raise cluster.Failure('wrong')",
}


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    os.chmod(path, 0o755)


def copy_project(run):
    root = os.path.join(run.folder, "project")
    for stub in ("script/deps", "bin/cmake", "build/release/synod"):
        write(f"{root}/{stub}", "#!/bin/sh\n")
    shutil.copy(f"{cluster.ROOT}/script/test", f"{root}/script")
    for engine in ("multipaxos", "raft"):
        os.makedirs(f"{root}/src/consensus/{engine}")
    write(f"{root}/test/fuzz/one_fuzz.c", "")
    for name, body in TESTS.items():
        write(f"{root}/test/system/{name}.py",
              f"import cluster\ndef test(run):\n    {body}\ncluster.main(test, cluster.parser('').parse_args())\n")
    write(f"{root}/test/system/runs.txt", "".join(f"normal {name}\n" for name in TESTS) + "nightly passes --engine\nslow passes\n")
    return root


def test(run):
    root, check = copy_project(run), cluster.Checks()

    def script_test(*arguments, **variables):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SYNOD_")}
        environment.update(PATH=f"{root}/bin:{os.environ['PATH']}", PYTHONPATH=os.path.dirname(cluster.__file__),
                           SYNOD_TEST_RUNS=f"{root}/runs", **variables)
        done = subprocess.run([f"{root}/script/test", "system", *arguments], env=environment, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300)
        return done.returncode, done.stdout.splitlines()

    status, lines = script_test()
    check.equal("a failure fails the run", (status, lines[-1]), (1, "2 passed, 3 failed, 4 skipped"))
    check.equal("each skip is named above the last line", sorted(lines[-5:-1]),
                ["skipped system: hides: the rest", "skipped system: partly: one part",
                 "skipped system: skips: not here", "skipped system: unavailable: no such program"])
    for arguments, wanted in ((["--match", "skips"], (0, "0 passed, 0 failed, 1 skipped")),
                              (["--match", "nothing"], (1, "0 passed, 1 failed, 0 skipped")),
                              (["--slow", "--match", "passes"], (0, "2 passed, 0 failed, 0 skipped")),
                              (["--nightly", "--match", "^slow"], (0, "1 passed, 0 failed, 0 skipped")),
                              (["--nightly", "--match", "^nightly"], (0, "2 passed, 0 failed, 0 skipped")),
                              (["--nightly", "--once", "--match", "^nightly"], (0, "1 passed, 0 failed, 0 skipped"))):
        status, lines = script_test(*arguments)
        check.equal(" ".join(arguments), (status, lines[-1]), wanted)
    for day, engine in enumerate(("multipaxos", "raft")):
        text = "\n".join(script_test("--nightly", "--once", "--match", "^nightly", SYNOD_TEST_DAY=str(day))[1])
        check(f"SYNOD_TEST_DAY={day} chooses {engine}", f"--engine={engine}" in text, text)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
