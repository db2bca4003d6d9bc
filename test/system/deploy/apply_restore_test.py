#!/usr/bin/python3
"""The order, the record and the refusals of `synod apply --ssh --restore`.

Stand-ins for ssh and scp record their calls and change nothing, so the members keep running. deploy_test.py restores real hosts.
"""
import os
import pathlib
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from apply_site import Site, host, says

# A call fails if it matches the pattern in the file "fail". All hosts share one record, which each script replaces.
STAND_IN = """#!/bin/sh
cd "$(dirname "$0")"
call=$(printf %s "${0##*/} $*" | tr '\\n' ' ')
printf '%s %s\\n' "$(grep -c '^restore [0-9]* 0 ' record)" "$call" >>calls
! printf '%s\\n' "$call" | grep -qEf fail || exit 255
case $call in
*synod-lock=*) printf '\\nsynod-lock=free\\n' && cat record && printf '\\nsynod-holds\\n' && exec cat ;;
*--check-restore*) ;;
*/folder/install*) cp "../$(printf %s "$call" | sed -E 's|.*/(m.)\\.[0-9a-f]*/folder/install.*|\\1|')/applied" record ;;
esac
"""
STOP, RESTORE, START = ([f"{verb} m{number}" for number in (1, 2, 3)] for verb in ("stop", "restore", "start"))


class Restores:
    def __init__(self, run: cluster.Run, site: Site) -> None:
        self.run, self.site, self.tools = run, site, pathlib.Path(site.path("tools"))
        self.file = site.path("a backup.db")
        self.calls: list[str] = []
        self.tools.mkdir()
        (self.tools / "record").touch()
        for name in ("ssh", "scp"):
            (self.tools / name).write_text(STAND_IN, encoding="utf-8")
            (self.tools / name).chmod(0o755)
        os.environ["PATH"] = f"{self.tools}:{os.environ['PATH']}"

    def apply(self, *flags: str, fail: str = "", file: str = "") -> tuple[int, str]:
        (self.tools / "fail").write_text(fail, encoding="utf-8")
        (self.tools / "calls").write_text("", encoding="utf-8")
        code, output = self.site.apply("--ssh", "--restore", file or self.file, *flags)
        self.calls = (self.tools / "calls").read_text(encoding="utf-8").splitlines()
        return code, output

    def scripts(self) -> list[str]:
        return [call for call in self.calls if "/folder/install" in call and "--check-restore" not in call]

    def steps(self) -> list[str]:
        return [("stop" if "--stop" in call else "restore" if "--restore" in call else "start") + " " + re.findall(r"/(m\d)\.", call)[0]
                for call in self.scripts()]


def refusals(check: cluster.Checks, r: Restores) -> None:
    def unchanged(name: str, result: tuple[int, str], code: int, *words: str) -> None:
        says(check, name, result, code, *words)
        check.equal("it runs no script, and records nothing", (r.steps(), (r.tools / "record").read_text(encoding="utf-8")), ([], ""))

    short = pathlib.Path(r.site.path("short.db"))
    short.write_bytes(pathlib.Path(r.file).read_bytes()[:-32])
    unchanged("a file without its checksum", r.apply("--yes", file=str(short)), 1, "short.db", "truncated")
    unchanged("a missing file", r.apply("--yes", file=r.site.path("missing.db")), 1, "No such file")
    unchanged("no confirmation", r.apply(), 1, "add --yes")
    unchanged("a dry run", r.apply("--dry-run"), 0, "stops m1, m2, m3", "keeps its users", "--old-users")
    unchanged("one with the snapshot's users", r.apply("--dry-run", "--old-users"), 0, "The backup has these users: ", "agents")
    unreachable = r.apply("--yes", fail=host(3))
    unchanged("a host that ssh cannot reach", unreachable, 1, "without m3", "No host was changed")
    check("is not taken for lost while its member answers", "--gone" not in unreachable[1], unreachable)
    unchanged("no host is left", r.apply("--yes", "--gone=m1,m2,m3"), 1, "all members")
    r.site.describe([1, 2])
    unchanged("a running member that is not listed", r.apply("--yes"), 1, "m3", "does not list it")
    r.site.describe([1, 2, 3])


def restores(check: cluster.Checks, r: Restores) -> None:
    """The file has revision 2, and the cluster 4."""
    says(check, "a restore that has changed no data fails", r.apply("--yes"), 1, "m1 has revision 4 instead of")
    check.equal("stops all, restores all, and starts all", r.steps(), STOP + RESTORE + START)
    check("it is recorded before data is moved", all(call.startswith("1 ") for call in r.scripts() if "--restore" in call), r.scripts())
    says(check, "a failed restore", r.apply("--yes", "--bump-revision=5", fail=f"{host(2)}.*--restore"), 1, "run this command again")
    check.equal("starts no member", r.steps(), STOP + RESTORE[:2])
    says(check, "a plain run does not start the old cluster", r.site.apply("--ssh"), 1, "a restore was interrupted", "--overwrite")
    says(check, "a host that cannot restore", r.apply("--yes", fail=f"{host(3)}.*--check-restore"), 1, "No host was changed")
    check.equal("stops no member", r.steps(), [])
    says(check, "a failed stop", r.apply("--yes", fail=f"{host(3)}.*--stop"), 1, "no data was moved")
    check.equal("starts the others again", r.steps(), STOP + START[:2])
    says(check, "a gone host", r.apply("--yes", "--gone=m2"), 1, "m2 is declared gone, but answers")
    check("is not contacted", not any(host(2) in call for call in r.calls), r.calls)
    check.equal("and is left out", [call.endswith("--without m2") for call in r.scripts() if "--restore" in call], [True, True])
    says(check, "a finished restore lifts that guard", r.site.apply("--ssh", "--dry-run"), 0)
    r.apply("--yes", fail="--restore")
    (r.tools / "fail").write_text("", encoding="utf-8")
    for flags in ["--overwrite"], []:
        says(check, "and so does --overwrite", r.site.apply("--ssh", *flags), 0)

    r.site.kill(1, 2, 3)
    says(check, "a silent host may be lost", r.apply("--yes", fail=host(3)), 1, "--gone m3")


def test(run: cluster.Run) -> None:
    check = cluster.Checks()
    site = Site(run, "prod", [1, 2, 3])
    r = Restores(run, site)
    site.start(1, 2, 3)
    says(check, "bootstrap", site.apply("--bootstrap"), 0)
    for words in (["put", "a", "1"], ["snapshot", "save", r.file], ["put", "a", "2"], ["put", "a", "3"]):
        says(check, words[0], site.client(*words), 0)
    refusals(check, r)
    restores(check, r)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
