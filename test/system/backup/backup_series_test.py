#!/usr/bin/python3
"""Two clusters that share a directory for `synod backup` never replace or prune each other's files."""
import fcntl
import os
import re
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import resp


def test(run):
    check = cluster.Checks()
    first, second = (run.cluster(1, name=name).start() for name in ("keys", "streams"))
    keys, streams = first.members[0], second.members[0]
    keys.api.Put(api.PutRequest(key=b"k", value=b"only-in-keys"), timeout=30)
    resp.Client(streams.client_port)("XADD jobs * f only-in-streams")
    directory = os.path.join(run.folder, "backups")

    def begin(member):
        return subprocess.Popen([run.binary, "backup", directory, "--keep=2", "--endpoints", member.endpoint, "--timeout=30s"], text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=run.environment())

    def in_one_second(*members):
        time.sleep(1.01 - time.time() % 1)
        runs = [begin(member) for member in members]
        outputs = [one.communicate()[0] for one in runs]
        check.equal("the backups succeed", [one.returncode for one in runs], [0] * len(runs))
        return outputs

    def files_with(value):
        found = []
        for name in sorted(os.listdir(directory)):
            with open(os.path.join(directory, name), "rb") as file:
                found += [name] if value in file.read() else []
        return found

    [alone] = in_one_second(streams)
    check("a backup of streams counts them", alone.endswith(", revision 1, 1 stream\n"), alone)
    check("a name that does not collide is the plain one", re.fullmatch(r"synod-\d{8}T\d{6}Z\.db", os.listdir(directory)[0]))
    for _ in range(3):
        outputs = in_one_second(keys, streams)
    check("the other cluster's files are pointed out", all("of another, a former" in output for output in outputs), outputs)
    theirs = files_with(b"only-in-streams")
    check.equal("each cluster keeps its newest two", (len(files_with(b"only-in-keys")), len(theirs), len(os.listdir(directory))), (2, 2, 4))
    for _ in range(2):
        in_one_second(keys)
    check.equal("one cluster's backups prune only its own", (files_with(b"only-in-streams"), len(os.listdir(directory))), (theirs, 4))
    guard = os.open(directory, os.O_RDONLY)
    fcntl.flock(guard, fcntl.LOCK_EX)
    check.equal("a backup ends under `flock DIR`", begin(keys).wait(30), 0)

    full = files_with(b"only-in-keys")[-1]
    os.close(guard)
    keys.kill()
    shutil.rmtree(keys.data)
    keys.start()
    first.wait_ready()
    outputs = [in_one_second(keys)[0] for _ in range(2)]
    check("a wiped member keeps its full backup", full in os.listdir(directory), outputs)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
