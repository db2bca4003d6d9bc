#!/usr/bin/python3
"""script/release runs the listed evidence, repeats only what a change can affect, and is green only if every stage has passed.

It runs in a copy of the project with the real test runner, in which every test and build is a stub.
"""
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from project_copy import write

STUB = """#!/bin/sh
[ "$1" != --list ] || { [ "${0##*/}" = lint ] || seq -f BUG_%g "$(cat "${0%/*}/../test/planted/count")"; exit; }
call="${0##*/} $*"
echo "$call seed=$SYNOD_TEST_SEED" >> "$CALLS"
case "$call" in
*"${FAILS:-none}"*) exit 1 ;;
*"${INTERRUPTS:-none}"*) kill -INT 0 ;;
*"${SKIPS:-none}"*) echo "SKIPPED: it needs a tool"; exit 77 ;;
*"${SKIPS_PART:-none}"*) echo "SKIPPED: no library" ;;
esac
"""
PROJECT = """cmake_minimum_required(VERSION 4.4)
project(synod VERSION 0.6.0 LANGUAGES NONE)
enable_testing()
add_test(unit.store.one_test ${CMAKE_SOURCE_DIR}/test/suites/run unit.store.one_test compute ${CMAKE_SOURCE_DIR}/test/one_test)
set_tests_properties(unit.store.one_test PROPERTIES LABELS "unit;quick;store")
set_property(GLOBAL PROPERTY unit_tests "store.one_test||one_test")
add_subdirectory(test/suites)
"""
RUNS = """[faults]
ci      smoke_test
normal  kill_test --engine=raft,all
nightly kill_test --more
nightly apps_test --user=one
nightly apps_test --user=two
nightly apps_test --user=three
nightly trial_test
[cli]
normal  command_test
[upgrade]
slow    upgrade_test
[package]
nightly arm64_test
slow    python_install_test --source=wheel
[old]
nightly sandbox_test --suite
""" + "".join(f"nightly old_test --part={number}\n" for number in range(50))
EVIDENCE = """# A comment.

[Recommended] One
kill_test --engine=raft
apps_test --user=one  # another comment
apps_test --user=two
[Recommended] Also one
smoke_test
[Experimental] Two
trial_test
apps_test --user=two
"""
AREAS = "*.md test/system/* test/unit/* test/planted/*:\nsrc/cli/*: cli\nsrc/replica/*: faults sim explore tsan upgrade\n"
ONCE = {"cross", "clang", "planted", "oracles", "arm64"}
CORE = {"sim", "explore", "tsan", "upgrade"}


class Project:
    def __init__(self, run):
        self.root = pathlib.Path(run.folder, "project")
        shutil.copytree(f"{cluster.ROOT}/test/suites", self.root / "test/suites")
        stubs = "script/planted script/fresh script/package script/lint test/one_test test/suites/system test/suites/campaign"
        files = dict.fromkeys(stubs.split(), STUB) | {
            "script/deps": "#!/bin/sh\n", "test/suites/build": '#!/bin/sh\n[ "$1" != ci ] || cmake --preset ci\n',
            ".gitignore": "/build\n__pycache__\n", "CMakeLists.txt": PROJECT, "test/system/runs.txt": RUNS,
            "script/release_evidence.txt": EVIDENCE,
            "test/areas.txt": AREAS, "test/system/faults/apps_test.py": 'import helper\nPAGE = "doc/apps.md"\n',
            "test/planted/count": "100", "src/consensus/raft/raft.c": "", "test/fuzz/one_fuzz.c": "",
            "build/asan/test/one_test": "#!/bin/sh\n"}
        for name in ("script/release", "script/release_steps.py", "script/test", ".ci/run", "CMakePresets.json"):
            files[name] = pathlib.Path(cluster.ROOT, name).read_text()
        self.commit(files)

    def commit(self, files):
        for name, text in files.items():
            write(self.root / name, text)
        return subprocess.check_output("git init -q && git add -A && git -c user.name=test -c user.email=test@localhost commit -qm x && "
                                       "git rev-parse --short=8 HEAD", shell=True, cwd=self.root, text=True).strip()

    def run(self, *arguments, program="script/release", **variables):
        """Returns the exit status and the stages that ran. Sets `text` and `calls`."""
        calls = self.root / "build/calls"
        write(calls, "")
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SYNOD_")}
        done = subprocess.run(["env", "--default-signal=INT", self.root / program, *arguments], capture_output=True, text=True,
                              env={**environment, **variables, "CALLS": str(calls)}, check=False, start_new_session=True)
        self.text, self.calls = done.stdout + done.stderr, calls.read_text()
        return done.returncode, set(re.findall(r"(?m)^[\d:]+ (\w+): \d+ of", self.text))

    def system_tests(self):
        return sorted(re.findall(r"(?m)^system \S+/release (.*) seed=", self.calls))

    def samples(self):
        return {word for word in self.calls.split() if word.startswith(("BUG_", "--part=", "seed="))} - {"seed="}  # CI has none


def from_nothing(check, project):
    project.run(program=".ci/run")
    status, stages = project.run(FAILS="BUG_", SKIPS="upgrade_test")
    runs, samples = project.system_tests(), project.samples()
    check("what .ci/run has passed on this commit is not repeated", "| ci |" in project.text and "smoke_test" not in project.calls,
          project.calls)
    cited = "kill_test --engine=raft", "apps_test --user=one", "apps_test --user=two", "trial_test"
    check.equal("a cited run is in the gate once", [runs.count(run) for run in cited], [1] * 4)
    others = [line.split(maxsplit=1)[1] for line in RUNS.splitlines() if re.search("old_test|sandbox|--more|three", line)]
    left = re.search("Left to the nightly run: (.*)", project.text)[1].split()
    check.equal("5 other runs are sampled, and the table names the rest",
                sorted((run in runs, run.replace(" --", ".") in left) for run in others), 48 * [(False, True)] + 5 * [(True, False)])
    check.equal("planted bugs are bounded", project.calls.count("BUG_"), 20)
    check("a failure names its log", status == 1 and "FAILED: build/gate/planted-" in project.text, project.text)
    check("a skipped stage is not green", "all tests were skipped" in project.text and "needs a tool" in project.text, project.text)
    check.equal("only what has not passed runs again", project.run(), (0, {"planted", "upgrade"}))
    for file in next(project.root.glob("build/gate/system-*.sample")), project.root / "build/gate/unit.results":
        file.write_text(file.read_text()[:40])
        check(f"a truncated {file.suffix} file is named", project.run("--table")[0] == 1 and f"{file.name} is damaged" in project.text,
              project.text)
        file.unlink()
        check.equal("and deleting it helps", project.run()[0], 0)
    return stages, samples


def after_changes(check, project, every, samples):
    def after(files, **variables):
        project.commit(files)
        status, stages = project.run(**variables)
        return status, stages - {"ci", "build"} if {"ci", "build"} <= stages else f"only {stages}"

    first = re.search(r"\| sim \| (\w+)", project.text)[1]
    second = project.commit({"src/cli/fix.c": ""})
    check.equal("a change is not green before it is tested", project.run("--table"), (1, set()))
    check.equal("a command's fix repeats CI and its area, both on the release build", (project.run(), project.system_tests()),
                ((0, {"ci", "build", "system"}), ["command_test", "smoke_test"]))
    check("the table has each stage's commits", all(row in project.text for row in (f"| ci | {second} |", f"| sim | {first} |",
                                                                                   f"| system | {first}, {second} |")), project.text)
    status, stages = after({"src/replica/fix.c": ""})
    check.equal("a fix in the replica also repeats the campaigns", (status, stages - {"sampled"}), (0, CORE | {"system", "evidence"}))
    check.equal("an unclaimed file repeats all but what runs once", after({"src/base/fix.c": "", "test/planted/count": "101"}),
                (0, every - ONCE - {"ci", "build"}))
    check.equal("with the same seed and samples", project.samples() - samples, set())
    check.equal("a changed page repeats the tests that read it", after({"doc/apps.md": ""}), (0, {"evidence"}))
    check.equal("another page does not", after({"README.md": ""}), (0, set()))
    check.equal("a changed unit test repeats", after({"test/unit/store/one_test.c": ""}), (0, {"unit"}))
    check.equal("a changed module repeats the tests that import it; skipped evidence is not green",
                after({"test/system/lib/helper.py": ""}, SKIPS_PART="--user=two"), (1, {"evidence"}))
    check.equal("only that run is repeated", (project.run(), project.system_tests()), ((0, {"evidence"}), ["apps_test --user=two"]))
    project.run("ci", "--all", SKIPS_PART="smoke_test")
    check("a skip in CI counts too", "recommendation was skipped" in project.text, project.text)
    check.equal("and CI then runs again", (project.run(), "smoke_test" in project.calls), ((0, {"ci"}), True))
    project.run(program=".ci/run")
    check.equal("one flag repeats everything, and an experimental row may skip", project.run("--all", SKIPS="trial_test"), (0, every))
    check("also CI, which had passed on this commit", "smoke_test" in project.calls, project.calls)


def failures(check, project, samples):
    project.run("sampled", "--all", FAILS="old_test")
    failed = set(project.system_tests())
    project.commit({"CMakeLists.txt": PROJECT.replace("0.6.0", "0.7.0")})
    check.equal("a new version repeats what runs once", project.run("sampled", "planted"), (1, {"sampled", "planted"}))
    check("it draws new samples and a new seed", "seed=700" in project.calls and len(project.samples() - samples) > 10, project.calls)
    check("which do not hide a failure", {run for run in failed if "old_test" in run} < set(project.system_tests()), project.calls)
    project.run("sim", INTERRUPTS="leases 0")
    check("an interrupted stage resumes", "interrupted" in project.text and project.run("sim") and "sim: 2 of 4 steps" in project.text,
          project.text)
    project.commit({"test/system/runs.txt": RUNS.replace("=wheel", "=other")})
    project.run("--table")
    check("a stage without steps has not passed", re.search(r"\| wheel \|.*not run", project.text), project.text)
    project.commit({"test/suites/build": "#!/bin/sh\nexit 1\n"})
    project.run("system")
    check("a test that never ran has failed", "FAILED: build/gate/system.log" in project.text, project.text)
    for name, text, error in (("test/areas.txt", "src/*: typo\n", "names typo"),
                              ("script/release_evidence.txt", EVIDENCE.replace("=two", "=four"), "cites apps_test --user=four"),
                              ("script/release_evidence.txt", EVIDENCE.replace("Experimental", "Fine"), "has `[Fine] Two`")):
        project.commit({name: text})
        check(f"a mistake in {name} is refused at once", project.run() == (1, set()) and error in project.text, project.text)
    write(project.root / "new", "")
    check("uncommitted changes are refused", project.run() == (1, set()) and "uncommitted" in project.text, project.text)


def real_areas(check, binary):
    """This project's own test/areas.txt and script/release_evidence.txt."""
    os.chdir(cluster.ROOT)
    sys.path.insert(0, "script")
    import release_steps as steps

    listed = steps.listed(os.path.dirname(binary))
    steps.tests = lambda: listed
    check("every citation names a run", len(steps.cited()) > 50)
    page = " ".join(re.sub(r"\]\(.*?\)|[\[`]", "", pathlib.Path("doc/readiness.md").read_text()).split())
    check.equal("readiness.md gives each entry the status of its evidence",
                {name for status, name, _ in steps.evidence() if f"**{name}: {status}" not in page}, set())
    check("a test depends on the modules beside it and in lib/",
          {"test/system/faults/soak_test.py", "test/system/faults/soak_site.py", "test/system/lib/tls_setup.py"}
          <= listed["system.soak_test"].files)
    check("and on its package", "test/system/upgrade/interface/flags.py" in listed["system.interface_test"].files)
    sources = [str(path) for path in pathlib.Path("src").rglob("*.c")]

    def without(labels, paths):
        return [path for path in paths if not (steps.areas(path) >= labels or steps.EVERY_AREA in steps.areas(path))]
    core = [path for path in sources if re.match(r"src/(consensus|replica|journal|machine|service|store)/", path)]
    check.equal("the core repeats the simulator, the model checker, TSan and the upgrade test", without(CORE, core), [])
    threaded = [path for path in sources if re.search(r"pthread_|uv_thread|uv_mutex|uv_queue_work|atomic_", pathlib.Path(path).read_text())]
    check.equal("threaded code repeats TSan", without({"tsan"}, threaded), [])


def test(run):
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        cluster.skip("the gate can be green only as root on x86-64")
    project, check = Project(run), cluster.Checks()
    every, samples = from_nothing(check, project)
    after_changes(check, project, every, samples)
    failures(check, project, samples)
    real_areas(check, run.binary)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
