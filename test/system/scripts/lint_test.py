#!/usr/bin/python3
"""script/lint fails on a bad new script and on a misplaced or imported system test, in a copy without git history."""

import os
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


def tree(root):
    return sorted(os.path.join(folder, name) for folder, folders, names in os.walk(root) for name in folders + names)


def test(run):
    root, check = os.path.join(run.folder, "project"), cluster.Checks()
    ruff = shutil.which(f"{cluster.ROOT}/build/ruff/bin/ruff") or shutil.which("ruff")
    if not (ruff and shutil.which("/usr/bin/mypy") and shutil.which("/usr/bin/shellcheck")):
        cluster.skip("ruff, mypy or shellcheck is not installed (script/deps lint)")
    copied = ["ruff.toml", "mypy.ini", "script/lint", "script/lint_cycles.py", "script/lint_scripts.py", "script/planted_catalogue.py"]
    listed = "".join(f"{path}\n" for path in ["bench/gone.py", "bench/old.py", "bench/old.sh", *copied])
    for path, text in {**FILES, "script/lint_exempt.txt": listed}.items():
        os.makedirs(os.path.dirname(f"{root}/{path}"), exist_ok=True)
        with open(f"{root}/{path}", "w", encoding="utf-8") as file:
            file.write(text)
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
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
