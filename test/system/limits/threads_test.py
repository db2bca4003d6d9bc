#!/usr/bin/python3
"""A member chooses its connection threads from its CPUs, memory and open files, unless --front-threads is given.

many_cpus.c gives it a made-up affinity mask and made-up cgroups.
"""
import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api

MIB = 1 << 20
V1 = "4:cpuset:/other\n3:cpuacct,cpu:/a/b\n0::/\n"


def v1_quota(group, quota):
    return {f"cpu/{group}/cpu.cfs_quota_us": quota, f"cpu/{group}/cpu.cfs_period_us": 50000}


def test(run):
    check = cluster.Checks()
    library = os.path.join(run.folder, "many_cpus.so")
    subprocess.run(["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", library, f"{os.path.dirname(__file__)}/many_cpus.c"], check=True)
    run.pinned, run.settings = [], []

    def expect(story, affinity, wanted, files=None, groups="0::/a/b\n", flags=(), variables=(), descriptors=1024, in_file=None):
        """`wanted` is the threads, the CPUs and the cause in the log. Returns the member's descriptors and resident bytes."""
        made = run.cluster(1, flags, name=f"case{len(run.clusters)}")
        member, root = made.members[0], pathlib.Path(made.folder)
        tree = {f"sys/fs/cgroup/{name}": text for name, text in (files or {}).items()}
        for name, text in {"proc/self/cgroup": groups, **tree}.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f"{text}\n")
        made.server = ["prlimit", f"--nofile={descriptors}", "env", f"LD_PRELOAD={library}", f"MANY_CPUS={affinity}",
                       f"MANY_CPUS_GROUPS={root}", f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0",
                       *variables, *run.server]
        if in_file is not None:
            words = member.flags()
            (root / "member.yml").write_text(json.dumps({**{k[2:]: v for k, v in zip(words[::2], words[1::2])}, **in_file}))
            made.extra = [f"--config-file={root}/member.yml"]
        made.start()
        member.api.Put(api.PutRequest(key=b"k", value=b"v"), timeout=30)
        process = pathlib.Path(f"/proc/{member.process.pid}")

        def threads():
            return sum(path.read_text() == "synod-front\n" for path in process.glob("task/*/comm"))

        logged = [(line["front-threads"], line["cpus"], line["chosen-by"])
                  for line in map(json.loads, member.log_tail(1000).splitlines()) if "chosen-by" in line]
        check.equal(story, logged, [wanted])
        cluster.wait_until(f"{wanted[0]} threads run", lambda: threads() == wanted[0])
        used = len(os.listdir(process / "fd")), cluster.resident_bytes(member.process.pid)
        made.stop()
        return used

    without = expect("3 CPUs", 3, (0, 3, "cpus"))
    expect("4 CPUs", 4, (2, 4, "cpus"), {"a/b/cpu.max": "max 100000"})
    with_four = expect("64 CPUs", 64, (4, 64, "cpus"))
    check("an idle thread takes at most 8 descriptors and 2 MiB",
          with_four[0] - without[0] <= 4 * 8 and with_four[1] - without[1] <= 4 * 2 * MIB, f"{without}, {with_four}")
    expect("a quota is rounded down", 64, (0, 3, "cpus"), {"a/b/cpu.max": "390000 100000"})
    expect("a quota of half a CPU, at the top of a container", 64, (0, 1, "cpus"), {"cpu.max": "50000 100000"})
    expect("a parent's lower quota", 64, (3, 6, "cpus"), {"a/b/cpu.max": "900000 100000", "a/cpu.max": "60000 10000"})
    expect("a quota above the affinity", 2, (0, 2, "cpus"), {"a/b/cpu.max": "800000 100000"})
    expect("cgroup version 1", 64, (2, 5, "cpus"), {**v1_quota("a/b", -1), **v1_quota("a", 250000), **v1_quota("other", 50000)}, V1)
    expect("little memory", 64, (1, 64, "memory"), {"a/memory.max": 300 * MIB})
    expect("few open files", 64, (0, 64, "open-files"), descriptors=200)
    expect("the flag says 0", 64, (0, 64, "setting"), flags=["--front-threads=0"])
    expect("the variable says 0", 64, (0, 64, "setting"), variables=["ETCD_FRONT_THREADS=0"])
    expect("the file says 0", 64, (0, 64, "setting"), in_file={"front-threads": 0})
    expect("the file does not say", 4, (2, 4, "cpus"), in_file={})
    expect("the flag asks for threads on 1 CPU", 1, (5, 1, "setting"), flags=["--front-threads=5"])
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
