"""Runs file system tools, and fills a disk."""
import os
import pathlib
import subprocess

import cluster


def do(*command, fails=False):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0 and not fails:
        raise cluster.Failure(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.returncode == 0


def start_nearly_full(made):
    """Starts a cluster of one member on a small disk. Returns the file that fills it, or None if that part is skipped."""
    member = made.members[0]
    os.mkdir(member.data)
    mounted = ["unshare", "-rm", "sh", "-c", 'mount -n -t tmpfs -o size=128m,mode=700 none "$0" && exec "$@"', member.data]
    if not do(*mounted, "true", fails=True):
        cluster.skip_part("a nearly full disk needs a mount namespace")
        return None
    made.server = [*mounted, *made.run.server]
    made.start()
    filler = pathlib.Path(f"/proc/{member.process.pid}/root{member.data}/filler")
    filler.write_bytes(bytes(70 << 20))
    return filler


def fill(path):
    """A file that takes all the space that there is."""
    with open(path, "ab", buffering=0) as file:
        for size in (1 << 20, 1 << 12, 512):
            try:
                while file.write(b"\xaa" * size) == size:
                    pass
            except OSError:
                pass


FULL = "this member refuses writes until there is free space"
