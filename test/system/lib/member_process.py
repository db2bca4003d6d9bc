"""Reads a member's memory use from /proc, and searches its log."""
import pathlib
import re

MIB = 1 << 20


def is_sanitized(pid):
    with open(f"/proc/{pid}/maps", encoding="utf-8") as file:
        return any(name in line for line in file for name in ("libasan", "libtsan"))


def logged(member, text):
    with open(member.log_path, encoding="utf-8") as log:
        return log.read().count(text)


def figure(member, file, name):
    with open(f"/proc/{member.process.pid}/{file}", encoding="ascii") as lines:
        return next(int(line.split()[1]) for line in lines if line.startswith(name))


def sanitized(member):
    """A sanitizer has an allocator of its own, and reserves terabytes of addresses."""
    return figure(member, "status", "VmSize") > 1 << 30


def says(member, words):
    return words in member.log_tail(400)


def peak_resident(member):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{member.process.pid}/status").read_text())[1]) * 1024
