#!/usr/bin/python3
"""The arm64 build, run by qemu-user beside the x86-64 build that --binary names.

  package   what `script/package --arch arm64` makes has the right architecture, dependencies and man pages
  demo      the demo passes, also with the static program and with pages of 16 and 64 KiB
  sim       a seed gives the same trace on both architectures
  data      each opens the other's data directory and backup
  mixed     members of both architectures form one cluster, on every engine
  unit      the unit tests pass, with their shortest random campaigns; in the release gate, only those of GATE_MODULES

qemu-user is always named explicitly, so no binfmt_misc handler is needed. It does not reorder memory accesses as
arm64 hardware does.
"""
import glob
import os
import platform
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import compressed_values as values
import shell_commands

BUILD = os.path.join(cluster.ROOT, "build/arm64")
QEMU = ["qemu-aarch64", "-L", os.path.join(cluster.ROOT, "build/arm64-sysroot")]
ARM = [*QEMU, f"{BUILD}/synod"]
FLAGS = [*values.SNAPSHOTS, "--election-timeout", "3000"]
EDITIONS = 6
# They compute checksums, lay out bytes on disk, or call the kernel. The part `sim` covers the engines and the replica.
GATE_MODULES = "base", "bolt", "journal", "net", "store", "world"


def output(run, *command, seconds=900):
    done = subprocess.run(command, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          cwd=run.folder, env=run.environment(), timeout=seconds, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"{' '.join(command)}: exit status {done.returncode}\n{done.stdout[-4000:]}")
    return done.stdout


def programs(run):
    return {"x86-64": [run.binary], "arm64": ARM}


def package(run, check):
    [path] = glob.glob(f"{run.folder}/package/synod_*_arm64.deb")
    tree = f"{run.folder}/tree"
    output(run, "dpkg-deb", "--extract", path, tree)
    check.equal("the package is for arm64", output(run, "dpkg-deb", "--field", path, "Architecture"), "arm64\n")
    files = [*glob.glob(f"{tree}/usr/bin/*"), f"{tree}/usr/lib/libsynod.so", f"{run.folder}/package/image/synod"]
    for file in files:
        headers = output(run, "readelf", "-hlSW", file)
        alignments = set(re.findall(r"(?m)^ +LOAD .* (\w+)$", headers))
        check(f"{os.path.relpath(file, run.folder)} is stripped arm64 code, aligned for pages of 64 KiB",
              "AArch64" in headers and ".symtab" not in headers and alignments == {"0x10000"}, headers)
    needed = set(re.findall(r"Shared library: \[(lib.*)\]", output(run, "readelf", "-d", *files)))
    owners = {output(run, "dpkg-query", "--search", f"*/x86_64-linux-gnu/{name}").split(":")[0] for name in needed}
    depends = output(run, "dpkg-deb", "--field", path, "Depends")
    check.equal("it depends on the packages of its libraries", {one.split()[0] for one in depends.split(",")}, owners | {"passwd"})
    check("with their versions", "libc6 (>= 2." in depends, depends)

    output(run, sys.executable, f"{cluster.ROOT}/packaging/manual.py", run.binary, "native")
    pages = sorted(os.listdir(f"{run.folder}/native/man/man1"))
    differing = [page for page in pages if output(run, "zcat", f"{tree}/usr/share/man/man1/{page}.gz").split("\n")[1:]
                 != output(run, "cat", f"native/man/man1/{page}").split("\n")[1:]]  # the first line has the date
    check(f"its {len(pages)} man pages are those of x86-64", len(pages) > 30 and not differing, differing)
    check("its synod finds its synod-lab", "--seeds" in output(run, *QEMU, f"{tree}/usr/bin/synod", "help", "sim"))


def demo(run, check):
    static = f"{run.folder}/package/image/synod"
    for name, program in (("the program", ARM), ("the static program", [QEMU[0], static]),
                          ("pages of 16 KiB", [QEMU[0], "-p", "16384", static]), ("pages of 64 KiB", [QEMU[0], "-p", "65536", static])):
        report = output(run, *program, "demo", "--once", "--json", "--port", shell_commands.ports_in_a_row(run, 18))
        check(f"the demo passes with {name}", report.startswith("{"), report)


def sim(run, check):
    for move, seeds in ("none", run.arguments.seeds), ("split", 3), ("etcd", 3):
        flags = ["--move", move, "--first", str(run.arguments.seed), "--seeds", str(seeds), "--hash"]
        native, emulated = (sorted(output(run, *program, "sim", *flags).splitlines()) for program in programs(run).values())
        check(f"{len(native)} traces are equal with --move {move}", native == emulated and len(native) >= seeds,
              sorted(set(native) ^ set(emulated)))
    output(run, *QEMU, "-d", "in_asm", "-D", "instructions", f"{BUILD}/synod-lab", "sim", "--engine", "raft", "--seed", "1", "--jobs", "1")
    check("checksums use the CPU's instruction", "crc32cx" in output(run, "grep", "-m1", "crc32cx", "instructions"))


def has_history(member, revisions):
    return all(values.has_edition(member, edition, at) for edition, at in enumerate(revisions))


def data(run, check):
    both = list(programs(run).items())
    for (origin, writer), (target, reader) in (both, both[::-1]):
        made = run.cluster(size=1, name=f"from-{origin}", extra=FLAGS, server=[*writer, "serve"]).start()
        [member] = made.members
        revisions = values.write(member, range(EDITIONS))
        check(f"{origin} compresses its values", values.ratio(member) > 3)
        cluster.wait_until("a snapshot", lambda one=member: os.listdir(f"{one.data}/snap"))
        digest = values.call(member, "HashKV", revision=revisions[-1]).hash
        output(run, *writer, "snapshot", "save", f"{origin}.db", "--endpoints", member.endpoint)
        member.kill()

        made.server = [*reader, "serve"]
        copy = run.cluster(size=1, name=f"restored-on-{target}", extra=FLAGS, server=made.server)
        [restored] = copy.members
        output(run, *reader, "snapshot", "restore", f"{origin}.db", "--data-dir", restored.data, "--name", restored.name,
               "--initial-cluster", f"{restored.name}={restored.advertised}", "--initial-advertise-peer-urls", restored.advertised,
               "--initial-cluster-token", copy.token, "--value-compression", "on", "--keep-revisions")
        for what, one in ("data directory", member), ("backup", restored):
            one.cluster.start()
            check(f"{target} reads the {what} of {origin}", has_history(one, revisions))
            check.equal("with the same hash", values.call(one, "HashKV", revision=revisions[-1]).hash, digest)
            check("and writes to it", values.write(one, [EDITIONS]) > revisions[-1:] and values.has_edition(one, EDITIONS))
            one.kill()


def mixed(run, check):
    for engine in [run.engine] if run.engine else cluster.ENGINES:
        made = run.cluster(name=f"mixed-{engine}", extra=[*FLAGS, "--engine", engine, "--front-threads", "2"], spare=1)
        native, emulated, third, joiner = made.machines
        for member, program in (native, [run.binary]), (emulated, ARM), (third, [run.binary]):
            made.server = [*program, "serve"]
            member.start()
        made.wait_ready(120)
        made.make_leader(native)
        revisions = values.write(emulated, range(EDITIONS // 2))
        made.make_leader(emulated)
        revisions += values.write(native, range(EDITIONS // 2, EDITIONS))
        made.server = [*ARM, "serve"]
        made.join(joiner)
        native.kill()  # every quorum now needs both architectures
        made.leader()
        cluster.wait_until("health", lambda made=made: all(member.healthy() for member in made.living()))
        check(f"{engine}: both architectures have every write", all(has_history(member, revisions) for member in made.living()))
        check.equal("and one hash", len({values.call(member, "HashKV", revision=revisions[-1]).hash for member in made.living()}), 1)
        made.stop()


def unit(run, check):
    targets, tests = ["all"], r"^unit\."
    if "SYNOD_TEST_ONCE" in os.environ:
        targets = [f"{module}_{name.removesuffix('.c')}" for module in GATE_MODULES
                   for name in glob.glob("*_test.c", root_dir=f"{cluster.ROOT}/test/unit/{module}")]
        tests += rf"({'|'.join(GATE_MODULES)})\."
    with cluster.exclusively("arm64"):
        output(run, "cmake", "--build", BUILD, "-j2", "--target", *targets, seconds=7200)
    report = output(run, "env", "SYNOD_TEST_LEVEL=quick", f"SYNOD_TEST_LOGS={BUILD}/test-logs",
                    "ctest", "--test-dir", BUILD, "-j2", "-R", tests,
                    "--timeout", "3000", "--output-on-failure", "--no-tests=error", "--output-log", "ctest.log", seconds=7200)
    check(re.search(r".*tests passed.*", report)[0], "100% tests passed" in report)


PARTS = {part.__name__: part for part in (package, demo, sim, data, mixed, unit)}


def test(run):
    if platform.machine() != "x86_64":
        cluster.skip("it compares arm64 with an x86-64 machine")
    if not (shutil.which(QEMU[0]) and shutil.which("aarch64-linux-gnu-gcc")):
        cluster.skip("it needs qemu-user and a cross compiler: run script/deps arm64")
    check = cluster.Checks()
    with cluster.exclusively("arm64"):
        output(run, f"{cluster.ROOT}/script/package", "--arch", "arm64", "--output", "package", seconds=7200)
    for name in run.arguments.part or PARTS:
        PARTS[name](run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part; may be repeated")
    parser.add_argument("--seeds", type=int, default=10, help="simulator seeds for each engine")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
