#!/usr/bin/python3
"""script/lint fails on a bad new script, a misplaced or imported system test, and a cycle between modules.

It runs in a copy without git history."""

import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

UNUSED = "import os\n"
UNTYPED = "def twice(x):\n    return 2 * x\n"
UNQUOTED = "#!/bin/sh\nrm $1\n"
FILES = {
    "bench/new.py": UNUSED + UNTYPED,
    "bench/tool": "#!/usr/bin/env python3\n" + UNUSED + UNTYPED,
    "test/new.py": UNUSED + UNTYPED,
    "test/tool": UNQUOTED,
    "bench/new.sh": "rm $1\n",
    "bench/old.py": UNUSED + UNTYPED,
    "bench/old.sh": UNQUOTED,
    "bench/good.py": "import old\n\nprint(old.twice(1))\n",
    "test/system/runs.txt": "[redis etcd]\nci good_test\nci compare\nci importer_test --flag\nci misplaced_test\n",
    "test/system/redis/good_test.py": "import shared\n\nprint(shared)\n",
    "test/system/redis/compare.py": "",
    "test/system/redis/importer_test.py": "def late():\n    import good_test\n    return good_test\n",
    "test/system/redis/unlisted_test.py": "",
    "test/system/etcd/misplaced_test.py": "",
    "test/system/lib/shared.py": "from compare import one\n\nprint(one)\n",
}
WANTED = {
    "ruff": {"bench/new.py", "bench/tool", "test/new.py"},
    "mypy": {"bench/new.py", "bench/tool"},
    "shellcheck": {"bench/new.sh", "test/tool"},
}
LINT = ["script/lint", "script/lint_cycles.py", "script/lint_go.py", "script/lint_scripts.py", "script/planted_catalogue.py"]
# Every include is allowed, so only a cycle or a use of src/cli is a finding.
LAYERS = "".join(f"{module} : *\n" for module in ("a", "b", "c", "b/inner", "service/*", "replica", "cli", "lab"))
# The folders that a folder includes, and the findings.
INCLUDES = {
    "an order": ({"src/a": "b c", "src/b": "c", "src/c": "", "src/cli": "a"}, []),
    "two modules": ({"src/a": "b", "src/b": "a"}, ["cycle between modules"]),
    "three modules": ({"src/a": "b", "src/b": "c", "src/c": "a"}, ["cycle between modules"]),
    "a module and one inside it": ({"src/b": "b/inner", "src/b/inner": "b"}, ["cycle between modules"]),
    "two services of one row": ({"src/service/x": "service/y", "src/service/y": "service/x"}, ["cycle between modules"]),
    "a module that uses the command line": ({"src/a": "cli", "src/cli": ""}, ["a may not include cli/it.h"]),
    "the lab uses the command line": ({"lab": "cli", "src/cli": ""}, ["lab may not include cli/it.h"]),
}


def write(root, files):
    for path, text in files.items():
        os.makedirs(os.path.dirname(f"{root}/{path}"), exist_ok=True)
        with open(f"{root}/{path}", "w", encoding="utf-8") as file:
            file.write(text)


def small_project(root, files):
    write(root, {"script/layers.txt": LAYERS, "src/replica/internal.h": "", **files})
    for path in LINT:
        shutil.copy(f"{cluster.ROOT}/{path}", f"{root}/{path}")


def findings(root, step):
    done = subprocess.run([f"{root}/script/lint", step], env={**os.environ, "SYNOD_LINT_BUILD": "build"},
                          capture_output=True, text=True, check=False)
    return done.returncode, done.stderr, re.findall(rf"(?m)^\S+:\d+: {step}: ([^:\n]+)", done.stdout)


def module_cycles(folder, check):
    for number, (name, (includes, wanted)) in enumerate(INCLUDES.items()):
        root = f"{folder}/includes{number}"
        small_project(root, {f"{module}/it.h": "".join(f'#include "{used}/it.h"\n' for used in uses.split())
                             for module, uses in includes.items()})
        check.equal(f"includes: {name}", findings(root, "layers"), (len(wanted), "", wanted))
    for symbol, wanted in (("services", []), ("other", ["call cycle between modules"])):
        root = f"{folder}/{symbol}"
        small_project(root, {"src/a/it.c": f"extern int {symbol}; int a(void) {{ return {symbol}; }}",
                             "src/b/it.c": f"int {symbol}, a(void); int b(void) {{ return a(); }}"})
        for module in "ab":
            built = f"{root}/build/CMakeFiles/synod_{module}.dir/src/{module}"
            os.makedirs(built)
            subprocess.run(["gcc", "-c", f"{root}/src/{module}/it.c", "-o", f"{built}/it.c.o"], check=True)
        check.equal(f"a cycle at link time through {symbol}", findings(root, "cycles"), (len(wanted), "", wanted))


def purity(root, check):
    small_project(root, {"script/layers.txt": "a pure :\n", "src/a/it.c": "#include <stdlib.h>\nvoid *a(void) { return malloc(1); }"})
    for flags in "", "-flto -ffat-lto-objects":
        subprocess.run(f"mkdir -p build && gcc -O2 {flags} -c src/a/it.c -o it.c.o && ar r build/libsynod_a.a it.c.o",
                       shell=True, cwd=root, capture_output=True, check=True)
        check.equal(f"a pure module cannot call malloc {flags}", findings(root, "purity"), (1, "", ["a is pure, but needs malloc"]))


def tree(root):
    return sorted(os.path.join(folder, name) for folder, folders, names in os.walk(root) for name in folders + names)


def test(run):
    root, check = os.path.join(run.folder, "project"), cluster.Checks()
    ruff = shutil.which(f"{cluster.ROOT}/build/ruff/bin/ruff") or shutil.which("ruff")
    if not (ruff and shutil.which("/usr/bin/mypy") and shutil.which("/usr/bin/shellcheck")):
        cluster.skip("ruff, mypy or shellcheck is not installed (script/deps lint)")
    copied = ["ruff.toml", "mypy.ini", *LINT]
    listed = "".join(f"{path}\n" for path in ["bench/gone.py", "bench/old.py", "bench/old.sh", *copied])
    write(root, {**FILES, "script/lint_exempt.txt": listed})
    for path in copied:
        shutil.copy(f"{cluster.ROOT}/{path}", f"{root}/{path}")
    before = tree(root)
    environment = {**os.environ, "PATH": f"{os.path.dirname(ruff)}:{os.environ['PATH']}"}
    for step, wanted in WANTED.items():
        done = subprocess.run([f"{root}/script/lint", step], env=environment, capture_output=True, text=True, check=False)
        named = {line.split(":")[0] for line in done.stdout.splitlines()[:-1]}
        check.equal(f"{step} names the bad new files and the stale exemption", (done.returncode, named),
                    (1, wanted | {"script/lint_exempt.txt"}))
    done = subprocess.run([f"{root}/script/lint", "text"], capture_output=True, text=True, check=False)
    check.equal("a system test is in its area's folder and in runs.txt, and nothing imports it",
                sorted(line.split(": ")[0].removeprefix("test/system/") for line in done.stdout.splitlines()[:-1]),
                ["etcd/misplaced_test.py:1", "lib/shared.py:1", "redis/importer_test.py:2", "redis/unlisted_test.py:1"])
    check.equal("the steps leave no files", tree(root), before)
    module_cycles(run.folder, check)
    purity(f"{run.folder}/purity", check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
