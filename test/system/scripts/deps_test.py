#!/usr/bin/python3
"""On distributions other than Debian, script/deps names what the build lacks, and succeeds once that is installed."""
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

# os-release; the end of the command that installs two missing libraries; whether it needs further repositories
RELEASES = [
    ("ID=fedora", "dnf install libuv-devel libgsasl-devel", False),
    ('ID="rocky"\nID_LIKE="rhel centos fedora"', "dnf install libuv-devel libgsasl-devel", True),
    ("ID=alpine", "apk add libuv-dev libgsasl-dev", True),
    ("ID=postmarketos\nID_LIKE='alpine'", "apk add libuv-dev libgsasl-dev", True),
    ("ID=arch", "pacman -S --needed libuv gsasl", False),
    ("ID=manjaro\nID_LIKE=arch", "pacman -S --needed libuv gsasl", False),
    ("ID=gentoo", "Fedora names them: libuv-devel libgsasl-devel", False),
    ("", "Fedora names them: libuv-devel libgsasl-devel", False),
]


def test(run):
    check = cluster.Checks()
    lacking, bare = os.path.join(run.folder, "lacking"), os.path.join(run.folder, "bare")
    os.mkdir(lacking)
    with open(f"{lacking}/pkg-config", "w", encoding="ascii") as file:
        file.write(f'#!/bin/sh\ncase "$2" in libuv | libgsasl) exit 1 ;; esac\nexec {shutil.which("pkg-config")} "$@"\n')
    os.chmod(f"{lacking}/pkg-config", 0o755)
    os.mkdir(bare)
    for name in "dirname", "sed", "tr", "id":
        os.symlink(shutil.which(name), f"{bare}/{name}")

    def deps(release, path=os.environ["PATH"], script="deps", argument="build"):
        with open(f"{run.folder}/os-release", "w", encoding="ascii") as file:
            file.write(f'NAME="Some Linux"\nVERSION_ID=1\n{release}\n')
        done = subprocess.run([f"{cluster.ROOT}/script/{script}", argument], text=True, capture_output=True, timeout=60, check=False,
                              env={"PATH": path, "SYNOD_OS_RELEASE": f"{run.folder}/os-release"})
        return done.returncode, done.stdout + done.stderr

    path = f"{lacking}:{os.environ['PATH']}"
    for release, command, repositories in RELEASES:
        status, text = deps(release, path)
        check(f"{release!r}: {command}", status == 1 and command + "\n" in text and ("repositor" in text) == repositories, text)
        check.equal("and nothing once they are installed", deps(release), (0, ""))
    status, text = deps("ID=arch", bare)
    words = text.partition("--needed")[2].split()
    check("a bare system is told every package once",
          status == 1 and {"cmake", "gcc", "lz4", "protobuf-c", "snappy", "zstd"} <= set(words) and len(set(words)) == len(words), text)
    check("the build needs no cmocka", "cmocka" not in text, text)
    check.equal("script/quickstart stops at the hint", deps("ID=fedora", path, "quickstart", "--once"), deps("ID=fedora", path))
    check.equal("script/test continues if the build is possible", deps("ID=fedora", argument="test"), (0, ""))
    check.equal("and otherwise stops at the hint", deps("ID=fedora", path, argument="test"), deps("ID=fedora", path))
    status, text = deps("ID=fedora", argument="full")
    check("the other sets name Debian's packages", status == 1 and "needs Debian" in text and "libcmocka-dev" in text, text)
    check.equal("a derivative of Debian asks dpkg", deps('ID=linuxmint\nID_LIKE="ubuntu debian"', path), (0, ""))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
