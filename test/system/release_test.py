#!/usr/bin/python3
"""script/release resumes, names each stage's commit, and is green only if every stage has passed. Its steps are stubs here."""
import os
import pathlib
import platform
import shutil
import subprocess

import cluster
from skip_test import write

STUB = """#!/bin/sh
[ "$1" != --list ] || exec seq -f BUG_%g 30
echo "$*" >> build/calls
case "$*" in
*"${FAILS:-none}"*) echo "1 passed, 1 failed, 0 skipped"; exit 1 ;;
*"${INTERRUPTS:-none}"*) kill -INT 0 ;;
*"${SKIPS:-none}"*) echo "skipped system: it needs a tool"; echo "0 passed, 0 failed, 1 skipped" ;;
*) echo "2 passed, 0 failed, 0 skipped" ;;
esac
"""


def test(run):
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        cluster.skip("the gate can be green only as root on x86-64")
    root, check = pathlib.Path(run.folder, "project"), cluster.Checks()
    for name, text in {"script/test": STUB, "script/planted": STUB, "script/fresh": STUB, ".gitignore": "build\n",
                       "test/system/runs.txt": "nightly one_test --engine\n"}.items():
        write(root / name, text)
    shutil.copy(f"{cluster.ROOT}/script/release", root / "script")

    def commit():
        return subprocess.check_output("git init -q && git add -A && git -c user.name=test -c user.email=test@localhost commit -qm x && "
                                       "git rev-parse --short=8 HEAD", shell=True, cwd=root, text=True).strip()

    def release(*arguments, **variables):
        write(root / "build/calls", "")
        done = subprocess.run(["env", "--default-signal=INT", root / "script/release", *arguments], env={**os.environ, **variables},
                              capture_output=True, text=True, check=False, start_new_session=True)
        return done.returncode, len((root / "build/calls").read_text().splitlines()), done.stdout + done.stderr

    first = commit()
    status, _, text = release(FAILS="BUG_25", SKIPS="package_test")
    check("a failure names its log", status == 1 and "FAILED: build/gate/planted-2.log" in text, text)
    status, calls, text = release(SKIPS="package_test")
    check("a skipped stage is not green", (status, calls) == (1, 2) and "not run" in text and "needs a tool" in text, text)
    check.equal("only what has not passed runs again", release()[:2], (0, 1))
    write(root / "fix", "")
    check("uncommitted changes are refused", "uncommitted" in release()[2])
    second = commit()
    check.equal("a new commit is not green", release("--table")[:2], (1, 0))
    status, calls, text = release("test")
    check("until its tests pass", (status, calls) == (0, 1) and f"| test | {second} |" in text and f"| sim | {first} |" in text, text)
    write(root / "fix", "again")
    third = commit()
    check.equal("a stage runs again on a new commit", release("planted", FAILS="BUG_25")[:2], (1, 2))
    write(root / "fix", "once more")
    fourth = commit()
    status, calls, text = release("--keep")
    check("--keep repeats only the tests and the failed step", (status, calls) == (0, 2) and f"| planted | {third}, {fourth} |" in text,
          text)
    write(root / "fix", "a late one")
    commit()
    status, _, text = release("test", "planted", INTERRUPTS="BUG_1")
    check("an interrupted stage does not show its earlier result", status == 1 and "incomplete: 2 of 2 steps left" in text, text)
    status, _, text = release("planted", SKIPS="BUG_25")
    check("a step that skipped all its tests is not green", status == 1 and "not run: all tests were skipped in" in text, text)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
