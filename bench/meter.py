"""Measures the memory, disk space and disk writes of a cluster, and stops a run before it exhausts the machine."""
import contextlib
import glob
import os
import re
import shutil
import threading
import time

import cluster

SAMPLE_S = 0.25
PROGRESS_S = 10
RESERVE = 500 * 10**6  # of memory, and of disk space


def proc_number(path: str, field: str) -> int:
    """A field of a file in /proc, in bytes; 0 if the process has ended."""
    try:
        with open(f"/proc/{path}", encoding="ascii", errors="replace") as file:
            found = re.search(rf"(?m)^{field}:\s*(\d+)( kB)?", file.read())
    except OSError:
        return 0
    return int(found[1]) * (1024 if found[2] else 1) if found else 0


def pid_of(member: cluster.Member) -> int:
    """0 while it is stopped; /proc has no such entry."""
    return int(member.process.pid) if member.process is not None and member.alive() else 0


def shortage(folder: str, memory: float, disk: float) -> str | None:
    for what, needed, free in (("memory", memory, proc_number("meminfo", "MemAvailable")),
                               (f"disk space in {folder}", disk, shutil.disk_usage(folder).free)):
        if free < needed:
            return f"needs {needed / 1e9:.1f} GB of free {what}, but has {free / 1e9:.1f} GB; free some, or lower --megabytes"
    return None


def data_files(member: cluster.Member) -> list[str]:
    return [os.path.join(folder, name) for folder, _, names in os.walk(member.data) for name in names]


def disk_bytes(member: cluster.Member) -> int:
    """Includes deleted files that the member still has open."""
    paths = data_files(member)
    for link in glob.glob(f"/proc/{pid_of(member)}/fd/*"):
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith(member.data + os.sep):
                paths.append(link)
    blocks = {}
    for path in paths:
        with contextlib.suppress(OSError):
            status = os.stat(path)
            blocks[status.st_ino] = status.st_blocks
    return 512 * sum(blocks.values())


def drop_page_cache(member: cluster.Member) -> None:
    for path in data_files(member):
        with open(path, "rb") as file:
            os.fsync(file.fileno())  # dirty pages would stay
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def written_bytes(members: list[cluster.Member]) -> int:
    """What the members' current processes have written to storage."""
    return sum(proc_number(f"{pid_of(member)}/io", "write_bytes") for member in members)


def peak_resident(member: cluster.Member) -> int:
    """Of its current process, including mapped files."""
    return proc_number(f"{pid_of(member)}/status", "VmHWM")


class Meter(threading.Thread):
    """Keeps each member's peaks across restarts, and prints progress. Kills the members if the machine runs short."""

    def __init__(self, members: list[cluster.Member]) -> None:
        super().__init__(daemon=True)
        self.members = members
        self.resident = dict.fromkeys(members, 0)
        self.anonymous = dict.fromkeys(members, 0)
        self.disk = dict.fromkeys(members, 0)
        self.phase = "starting"
        self.began = time.monotonic()
        self.ended = threading.Event()
        self.lock = threading.Lock()

    def enter(self, phase: str) -> None:
        self.sample()
        self.phase = phase
        cluster.say(f"  {time.monotonic() - self.began:4.0f} s  {phase}")

    def sample(self) -> None:
        with self.lock:
            for member in self.members:
                for peaks, now in ((self.resident, peak_resident(member)), (self.disk, disk_bytes(member)),
                                   (self.anonymous, proc_number(f"{pid_of(member)}/status", "RssAnon"))):
                    peaks[member] = max(peaks[member], now)

    def run(self) -> None:
        shown = self.began
        while not self.ended.wait(SAMPLE_S):
            self.sample()
            if why := shortage(self.members[0].cluster.folder, RESERVE, RESERVE):
                cluster.say(f"  stopping the members: the run {why}")
                for member in self.members:
                    member.kill()
                return
            if time.monotonic() > shown + PROGRESS_S:
                shown = time.monotonic()
                status = self.members[0].status()
                cluster.say(f"  {shown - self.began:4.0f} s  {self.phase}: revision {status.header.revision if status else '?'}, "
                            f"peak memory {max(self.resident.values()) / 1e6:,.0f} MB, "
                            f"peak disk {max(self.disk.values()) / 1e6:,.0f} MB")
