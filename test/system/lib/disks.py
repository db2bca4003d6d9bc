"""Runs file system tools, and fills a disk."""
import subprocess

import cluster


def do(*command, fails=False):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0 and not fails:
        raise cluster.Failure(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.returncode == 0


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
