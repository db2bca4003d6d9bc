#!/usr/bin/python3
"""script/release resumes, runs the evidence of readiness.md, and is green only if every stage has passed. Its steps are stubs here."""
import os
import pathlib
import platform
import re
import shutil
import subprocess

import cluster
from skip_test import write

STUB = """#!/bin/sh
[ "$1 $2" != "--list --since" ] || exec seq -f CHANGED_%g 100
[ "$1" != --list ] || { seq -f CHANGED_%g 100; exec seq -f BUG_%g 100; }
echo "$0 $*" >> build/calls
echo "$SYNOD_TEST_SEED" >> build/seeds
[ "$3" != system ] || echo "$5" | tr '|' '\\n' | sed -E 's/^[^ ]+ +//; s/(,all)?[$]$//; s/ +(--)?/./g' | while read -r name; do
    case $name in "${FAILS:-none}"*) verdict='***Failed' ;; "${SKIPS:-none}"*) verdict='***Skipped' ;; *) verdict='   Passed' ;; esac
    [ "$name" = "$UNREPORTED" ] || echo "1/1 Test #1: system.$name ...$verdict 0.01 sec"
done
case "$*" in *CHANGED_*) set -- CHANGED ;; *BUG_*) set -- OTHER ;; esac
case "$*" in
*"${FAILS:-none}"*) echo "1 passed, 1 failed, 0 skipped"; exit 1 ;;
*"${INTERRUPTS:-none}"*) kill -INT 0 ;;
*"${SKIPS_PART:-none}"*) echo "skipped system.$SKIPS_PART.real: no library"; echo "2 passed, 0 failed, 1 skipped" ;;
*"${SKIPS:-none}"*) echo "skipped system.$SKIPS: it needs a tool"; echo "0 passed, 0 failed, 1 skipped" ;;
*) echo "2 passed, 0 failed, 0 skipped" ;;
esac
"""
RUNS = ["normal one_test", "nightly one_test --more --engine=raft,all", "slow upgrade_test", "nightly package_test", "nightly arm64_test",
        "slow python_install_test", *(f"nightly old_{number}_test" for number in range(50)),
        "normal cited_test", "nightly cited_test --real", "normal engines_test", "normal trial_test"]
READINESS = """All engines pass [kills](../test/system/engines_test.py).

| One | Recommended | [Kills](../test/system/cited_test.py); [upgrades](../test/system/upgrade_test.py) | |
| Two | Experimental | [Kills](../test/system/trial_test.py) | |
"""


def test(run):
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        cluster.skip("the gate can be green only as root on x86-64")
    root, check = pathlib.Path(run.folder, "project"), cluster.Checks()
    for name, text in {"script/test": STUB, "script/planted": STUB, "script/fresh": STUB, "script/package": STUB,
                       "script/deps": "#!/bin/sh\n", ".gitignore": "build\n", "test/system/runs.txt": "\n".join(RUNS),
                       "doc/readiness.md": READINESS, "test/system/cited_test.py": "import helper\n"}.items():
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

    def selections():
        calls = (root / "build/calls").read_text()
        patterns = re.findall(r"system --match (.*)", calls)
        counts = {line: sum(bool(re.search(pattern, line)) for pattern in patterns) for line in RUNS}
        return calls, counts

    write(root / "test/system/upgrade_test.py", f'RELEASE = "{commit()}"\n')
    write(root / "test/system/one_test.py", "")
    first = commit()
    status, _, text = release(FAILS="OTHER", SKIPS="package_test")
    calls, counts = selections()
    check.equal("script/test runs once, in the fresh install", (calls.count("script/fresh"), calls.count("script/test \n")), (1, 0))
    check.equal("a changed test runs, but not its line that script/test has", [counts[line] for line in RUNS[:6]], [0, 1, 1, 1, 1, 1])
    check.equal("5 of the others run, and the table names the rest",
                sorted((counts[line], line.split()[1] in text) for line in RUNS[6:-4]), 45 * [(0, True)] + 5 * [(1, False)])
    check.equal("every run of a recommendation's evidence is in the gate", [counts[line] for line in RUNS[-4:]], [1, 1, 1, 0])
    check.equal("planted bugs are bounded", (calls.count("CHANGED_"), calls.count("BUG_")), (30, 10))
    check("a failure names its log", status == 1 and "FAILED: build/gate/planted-2.log" in text, text)
    status, calls, text = release(SKIPS="package_test")
    check("a skipped stage is not green", (status, calls) == (1, 2) and "not run" in text and "needs a tool" in text, text)
    check.equal("only what has not passed runs again", release()[:2], (0, 1))
    for page in ("README.md", "src/README.md", "doc/images/one.png"):
        write(root / page, "")
    check("uncommitted changes are refused", "uncommitted" in release()[2])
    commit()
    check.equal("a corrected page restarts only the checks of pages", (release()[:2], "lint" in selections()[0]), ((0, 1), True))
    write(root / "README.md", "<!-- run by: test/system/cited_test.py -->\n\n    synod status\n")
    commit()
    check.equal("a changed command also restarts the test that runs it", (release()[:2], selections()[1]["normal cited_test"]), ((0, 2), 1))
    write(root / "test/system/helper.py", "")
    second = commit()
    check.equal("a changed test is not green", release("--table")[:2], (1, 0))
    status, calls, text = release(SKIPS_PART="cited_test")
    rows = (f"| evidence | {second}, {first} |", f"| test | {second} |", f"| system | {first} |", f"| asan | {first} |")
    check("only the stages with that test run again", calls == 4 and all(row in text for row in rows), text)
    check("skipped evidence is not green, even if the rest has passed", status == 1 and "readiness.md was skipped" in text, text)
    check.equal("it runs again", release()[:2], (0, 1))
    write(root / "test/system/helper.py", "changed")
    commit()
    check.equal("a test fails in a batch", release("evidence", FAILS="cited_test.real")[:2], (1, 1))
    status = release("evidence", UNREPORTED="cited_test.real")[0]
    check.equal("only it runs again, and must be reported", (status, [selections()[1][line] for line in RUNS[-4:]]), (1, [0, 1, 0, 0]))
    write(root / "test/system/runs.txt", "\n".join(RUNS).replace("nightly cited_test --real", "slow cited_test --real"))
    commit()
    check("a failure does not outlive its line", "FAILED" not in release("evidence")[2])
    write(root / "src/fix.c", "")
    commit()
    status, _, text = release("--table", "--keep")
    check("after a change to the product, no stage stands", status == 1 and "| passed |" not in text, text)
    check.equal("a stage runs again", release("planted", FAILS="OTHER")[:2], (1, 2))
    write(root / "src/fix.c", "once more")
    commit()
    check.equal("the failed sample runs again, beside the new one", (release()[0], selections()[0].count("BUG_")), (0, 20))
    write(root / "src/fix.c", "a late one")
    commit()
    status, _, text = release("planted", INTERRUPTS="CHANGED")
    check("an interrupted stage does not show its earlier result", status == 1 and "incomplete: 2 of 2 steps left" in text, text)
    status, _, text = release("planted", SKIPS="OTHER")
    check("a step that skipped all its tests is not green", status == 1 and "not run: all tests were skipped in" in text, text)
    write(root / "test/system/runs.txt", "nightly sandbox_test --suite\nnightly old_0_test\n")
    commit()
    status, calls, text = release()
    check("evidence that no run has is refused at once", (status, calls) == (1, 0) and "cites cited_test" in text, text)
    write(root / "doc/readiness.md", "")
    commit()
    text, calls = release("sampled")[2], selections()[0]
    check("a test that is too long for the sample is named instead",
          "old_0_test" in calls and "sandbox_test" not in calls and "system tests: sandbox_test" in text, text)
    repeats = ["nightly one_test --set=a=b", "nightly one_test --more --real", "slow one_test --more --seconds 9"]
    write(root / "test/system/runs.txt", "\n".join(RUNS[:2] + repeats))
    commit()
    text, calls = release("system")[2], selections()[0]
    check("a run that repeats a changed test is left to the sample",
          calls.count("one_test") == 1 and RUNS[1] in calls and all(line.split(maxsplit=1)[1] in text for line in repeats), calls + text)
    seeds = set((root / "build/seeds").read_text().splitlines())
    check("neither the date nor a new commit changes the seed of a system test", len(seeds) == 1 and "" not in seeds, str(seeds))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
