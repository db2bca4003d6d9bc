#!/usr/bin/python3
"""What `cmake --install` installs works: every command and flag has its man page, the three shells
complete, systemd finds the unit sound and hardened, and a member tells it what it waits to hear.
Programs in C and Python find libsynod (by pkg-config and by CMake), and no name in it but those of its header.
"""
import glob
import os
import re
import socket
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

# What is typed before the tab key; one thing that has to be offered, and one that must not be.
TYPED = [("synod se", "serve", "put"), ("synod member ", "promote", "grant"),
         ("synod get k --pre", "--prefix", "--prev-kv"), ("synod serve --engine ", "raft", "a-file"),
         ("synod serve --read-mode=", "lease", "raft"), ("synod snapshot restore ", "a-file", "verify"),
         ("synod sim --see", "--seeds", "--engine"), ("synod help ", "watch", "a-file")]

BASH = """source "$1/bash-completion/completions/synod"; compopt() { compgen -f; }
read -ra COMP_WORDS <<<"${2//=/ = }"; [[ $2 != *' ' ]] || COMP_WORDS+=('')
COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _synod; echo "${COMPREPLY[@]}" """
FISH = "source $argv[1]/fish/vendor_completions.d/synod.fish; complete -C $argv[2] | cut -f1"
# It completes only at a terminal. What that shows is kept, up to the output of the next command.
ZSH = r"""zmodload zsh/zpty; zpty shell zsh -fi
zpty -w shell "fpath+=($1/zsh/site-functions); autoload compinit; compinit -u -C -d ~/.zcompdump;" \
    'bindkey "^I" list-choices; PS1=ready$((1))'
zpty -r shell seen '*ready1*'; zpty -n -w shell "$2"$'\t'; zpty -r shell seen "*$3*"; print -r -- $seen
zpty -w shell $'\C-u''echo over$((1))'; zpty -r shell seen '*over1*'; print -r -- $seen"""


def dead_links(folder):
    """The number of relative links in the Markdown files below `folder`, and those that lead to no file there."""
    links = []
    for page in glob.glob(f"{folder}/**/*.md", recursive=True):
        with open(page, encoding="utf-8") as file:
            targets = re.findall(r"\]\((?![a-z]+:|#)([^)\s#]+)[^)\s]*\)", re.sub(r"`[^`\n]*`", "", file.read()))
        links += [(page, os.path.normpath(os.path.join(os.path.dirname(page), target))) for target in targets]
    return len(links), [(page, target) for page, target in links if not (target.startswith(folder) and os.path.exists(target))]


def test(run):
    check = cluster.Checks()
    prefix = os.path.join(run.folder, "usr")
    share, synod = f"{prefix}/share", f"{prefix}/bin/synod"

    def output(*command):
        environment = {**run.environment(), "HOME": run.folder, "TERM": "dumb", "PATH": f"{prefix}/bin:{os.environ['PATH']}"}
        return subprocess.run(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60,
                              stdin=subprocess.DEVNULL, cwd=run.folder, env=environment, check=False).stdout

    subprocess.run(["cmake", "--install", os.path.dirname(run.binary), "--prefix", prefix], check=True,
                   stdout=subprocess.DEVNULL)
    named = output("grep", "-hom1", "-P", r"(^## |synod:)\K[\d.]+$", f"{share}/doc/synod/CHANGELOG.md",
                   *glob.glob(f"{share}/synod/container/*.yaml"), *glob.glob(f"{share}/doc/synod/examples/kubernetes/*.yaml"))
    check.equal("the changelog and the images have the program's version", named.split(), 5 * output(synod, "version").split()[1:])
    count, dead = dead_links(f"{share}/doc/synod")
    check(f"all {count} links of the installed manual work", count > 300 and not dead, dead)
    protos = sorted(glob.glob("*.proto", root_dir=f"{cluster.ROOT}/proto"))
    check.equal(f"protoc compiles all {len(protos)} installed .proto files",
                output("protoc", "-I", f"{share}/doc/synod/proto", "--python_out=.", *protos), "")
    check.equal("mandoc has no complaint", output("mandoc", "-Tlint", "-Wwarning", *(
        page for page in glob.glob(f"{share}/man/man1/*") if not page.endswith("-lab.1"))), "")
    names = re.findall(r"(?m)^  ([a-z-]+)  ", output(synod, "help")) + ["sim", "bench engines"]
    missing = []
    for name in names:
        page = re.sub(".\b", "", output("mandoc", f"{share}/man/man1/synod-{name.replace(' ', '-')}.1"))
        flags = re.findall(r"(?m)^  (--[a-z-]+)", output(synod, *name.split(), "--help"))
        missing += [(name, word) for word in ["SYNOPSIS", *flags] if word not in page]
    check(f"{len(names)} commands have a page, with every flag", len(names) > 20 and not missing, missing)

    output("touch", "a-file")
    for shell in (["bash", "-c", BASH, "-"], ["zsh", "-fc", ZSH, "-"], ["fish", "--no-config", "-c", FISH, "--"]):
        for typed, wanted, unwanted in TYPED:
            offered = re.findall(r"[a-z-]+", output(*shell, share, typed, wanted))
            check(f"{shell[0]}: {typed}<tab>", wanted in offered and unwanted not in offered, offered)

    units(check, prefix, output)
    library(run, check, prefix, output)
    notifies(run, check)
    check.finish()


def units(check, prefix, output):
    paths = [f"{prefix}/lib/systemd/system/{name}.service" for name in ("synod", "synod-proxy", "synod-archive", "synod-agent")]
    output("sed", "-i", f"s|^ExecStart=|&{prefix}/bin/|", *paths)  # it is not where systemd looks
    for unit in paths:
        name = os.path.basename(unit)
        check.equal(f"systemd accepts {name}", re.findall(".*synod.*", output("systemd-analyze", "verify", "--man=no", unit)), [])
        exposure = re.search(r"exposure level .*: ([\d.]+)", output("systemd-analyze", "security", "--offline=yes", unit))[1]
        check(f"its exposure is {exposure} of 10", float(exposure) < 2)
    for command in "proxy", "agent":
        variables = output("grep", "-oP", r"^#?SYNOD_\K\w+(?==)", f"{prefix}/share/doc/synod/synod-{command}.default").split()
        flags = re.findall(r"(?m)^  --([a-z-]+)", output("synod", command, "--help"))
        check(f"each setting in synod-{command}.default is a flag of the {command}",
              variables and {name.lower().replace("_", "-") for name in variables} <= set(flags), variables)
    variables = output("grep", "-oP", r"^#?SYNOD_(ARCHIVE_)?+\K(?!ARCHIVE)\w+(?==)", f"{prefix}/share/doc/synod/synod-archive.default").split()
    used = output("grep", "-oP", r" - --\K[a-z0-9-]+", f"{prefix}/share/doc/synod/examples/kubernetes/archive.yaml").split()
    flags = re.findall(r"(?m)^  --([a-z0-9-]+)", output("synod", "archive", "run", "--help"))
    check("each setting in synod-archive.default and archive.yaml is a flag of the archiver",
          variables and used and {name.lower().replace("_", "-") for name in variables + used} <= set(flags), variables + used)


PYTHON = """import synod
with synod.Client(timeout_ms=60000) as db, db.lock("l", value="me", ttl_s=100) as lock:
    assert db.proclaim(lock.wait(), "you").wait().succeeded and lock.held_ms() > 0
    assert db.put("plain", "no lease").finish() == synod.lib.SYNOD_OK
    db.txn(then=[{"verb": synod.lib.SYNOD_PUT, "keys": "config/a", "value": "stop"}]).wait()
    print(next(iter(db.watch({"key": "l/", "prefix": True}, existing=True))).pairs[0].value)
    try:
        db.lock("l", no_wait=True).wait()
    except synod.Error as error:
        print(error.status)
"""


def library(run, check, prefix, output):
    folder = os.path.dirname(glob.glob(f"{prefix}/**/libsynod.a", recursive=True)[0])
    declared = sorted(output("grep", "-oP", r"^\w.*?\Ksynod_\w+(?=\()", f"{prefix}/include/synod.h").split())
    for flag, name in ("-D", "libsynod.so"), ("-g", "libsynod.a"):
        check.equal(f"{name} has the header's names", sorted(output("nm", flag, "--defined-only", "-j", f"{folder}/{name}").split()), declared)
    pages = f"{prefix}/share/man/man3"
    check.equal("each has a page", [name for name in declared if not os.path.exists(f"{pages}/{name}.3")], [])
    check.equal("that mandoc likes", output("mandoc", "-Tlint", "-Wwarning", *glob.glob(f"{pages}/libsynod*")), "")
    member = run.cluster(size=1, name="library").start().members[0]
    env = ["env", f"SYNOD_ENDPOINTS={member.endpoint}", "SYNOD_TIMEOUT=60s", f"PKG_CONFIG_PATH={folder}/pkgconfig",
           f"PYTHONPATH={prefix}/lib/python3/dist-packages"]
    check.equal("Python", output(*env, sys.executable, "-c", PYTHON), "b'you'\nSYNOD_BUSY\n")
    build = f"cc -std=c99 -Wall -Wpedantic {prefix}/share/doc/synod/examples/c/reloader.c $(pkg-config --cflags --libs synod"
    for rest in (f") && LD_LIBRARY_PATH={folder} ./a.out", " --static | sed s/-lsynod/-l:libsynod.a/) && ./a.out"):
        check.equal("an example is built by pkg-config", output(*env, "sh", "-c", build + rest), "config/a = stop\n")
    cmake_package(run, check, prefix, lambda *command: output(*env, *command))
    member.kill()


CONSUMER = """cmake_minimum_required(VERSION 3.16)
project(consumer C)
find_package(synod ${version} REQUIRED ${components})
find_package(synod REQUIRED)
foreach(kind synod static)
    add_executable(with_${kind} ${source})
    target_link_libraries(with_${kind} PRIVATE synod::${kind})
endforeach()
"""


def cmake_package(run, check, prefix, output):
    moved = os.path.join(run.folder, "moved elsewhere")
    os.rename(prefix, moved)
    with open(os.path.join(run.folder, "CMakeLists.txt"), "w", encoding="ascii") as file:
        file.write(CONSUMER)

    def configure(version="0.2", components="shared;static", *more):
        return output("cmake", "-S.", "-Bconsumer", "-GNinja", f"-DCMAKE_PREFIX_PATH={moved}", f"-Dversion={version}",
                      f"-Dcomponents={components}", f"-Dsource={moved}/share/doc/synod/examples/c/reloader.c", *more)
    log = configure() + output("cmake", "--build", "consumer")
    for kind in "synod", "static":
        program = f"consumer/with_{kind}"
        check(f"find_package gives synod::{kind} in a moved prefix", output(program) == "config/a = stop\n", log)
        check.equal("and only the shared one is loaded", f"{moved}/" in output("ldd", program), kind == "synod")
    check("it rejects a newer version", 'requested version "99"' in " ".join(configure("99").split()))
    check("and an unknown component", "no component other" in configure("0.2", "other"))
    log = configure("0.2", "static", f"-DCMAKE_FIND_ROOT_PATH={moved}", "-DCMAKE_FIND_ROOT_PATH_MODE_LIBRARY=ONLY", "-Usynod_ssl_LIBRARY")
    check("and names what the static library lacks", "development files of: libssl" in log, log)
    os.rename(moved, prefix)


def notifies(run, check):
    name = f"synod-test-{os.getpid()}"
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    manager.bind("\0" + name)
    manager.settimeout(60)

    def heard_until(word, times=1):
        heard = ""

        def hears():
            nonlocal heard
            heard += manager.recv(256).decode() + "\n"
            return heard.count(word) >= times
        cluster.wait_until(word, hears, pause=0)
        return heard

    first, *others = run.cluster().members
    process = run.spawn(["env", f"NOTIFY_SOCKET=@{name}", "WATCHDOG_USEC=400000", *run.server, *first.flags()],
                        stderr=subprocess.DEVNULL)
    heard = heard_until("WATCHDOG=1", 3)
    check("alone, a member lives and is not ready", "STATUS=waiting" in heard and "READY" not in heard, heard)
    for member in others:
        member.start()
    heard_until("READY=1")
    # /health reports no leader for a moment, when a new cluster raises its version after the last member has started.
    check.equal("when it says that it is ready, it serves", cluster.http_get(first.client_url + "/readyz", 30)[0], 200)
    process.terminate()
    heard_until("STOPPING=1")


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
