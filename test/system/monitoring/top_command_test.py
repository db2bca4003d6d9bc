#!/usr/bin/python3
"""`synod top`: a flood among 200 clients, silent members, hostile names, the live view in a terminal, and root."""
import base64
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time
import unicodedata

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from top_load import put, synod, top

from proxy import Proxy

HOSTILE = b"it's \x1b[2J\xe2\x80\xae\xff$(id)/"
WIDE = "設定設定/".encode()


def width(line):
    return sum(2 if unicodedata.east_asian_width(c) == "W" else 1 for c in line)


def bench(run, member, prefix, *flags):
    return run.spawn([run.binary, "bench", "put", "--endpoints", member.endpoint, "--prefix", prefix, "--keys", "10", "--quiet",
                      "--duration", "5m", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def hostile_names(run, check, made):
    first, second, _ = made.members
    for key in (HOSTILE, WIDE):
        for member in (first, second):
            put(member, key + b"k", os.urandom(20000))
    for flags in (["--by", "prefix"], ["--space", "--depth", "1"]):
        text = synod(run, first, "top", *flags).stdout
        check(f"{flags} escapes a hostile prefix",
              r"it's \x1b[2J\xe2\x80\xae\xff$(id)/" in text and text.replace("\n", "").isprintable(), text)
        check.equal("a wide prefix keeps the columns",
                    len({width(line.split("etcd")[0]) for line in text.splitlines() if " etcd " in line}), 1)
    for member in (first, second):
        put(member, HOSTILE + b"k")
    rows = [row for row in top(run, first)["prefixes"] if row.get("name_base64") == base64.b64encode(HOSTILE).decode()]
    check.equal("JSON has its bytes, in one row for both members", [sorted(row["members"]) for row in rows], [["m1", "m2"]])


def space(run, check, member):
    put(member, HOSTILE + b"large", os.urandom(200000))
    check("a nearly empty store needs no advice", "synod" not in synod(run, member, "top", "--space").stdout)
    rows = top(run, member, "--space", "設定")["rows"]
    check("a prefix selects its keys", len(rows) == 1 and rows[0]["keys"] == 1 and rows[0]["history_bytes"] >= 20000, rows)


def flood(run, check, made):
    first, second, third = made.members
    for i in range(200):
        put(made.members[i % 3], b"quiet%d/k" % i, host=f"127.0.1.{i + 1}")
    flooder = bench(run, third, "flood/", "--streams", "20", "--value-size", "100000", "--rate", "200")
    cluster.wait_until("the flood has begun", lambda: synod(run, third, "get", "flood/", "--prefix", "--keys-only").returncode == 0)
    report = top(run, first)
    client = report["clients"][0]
    check("the first report ranks the flood on another member first",
          (client["name"], report["prefixes"][0]["name"]) == ("127.0.0.1", "flood/") and "m3" in client["members"], report)

    def stalled():
        for number in (signal.SIGSTOP, signal.SIGCONT):
            for member in (first, second):
                member.send(number)
            time.sleep(0.3)
        report = top(run, first)
        return report if "suggestion" in report else None
    report = cluster.wait_until("requests are slow", stalled)
    check("slow requests lead to a limit",
          re.match(r"synod limit set --host 127\.0\.0\.1 --write-bytes \d+[KM]iB --endpoints", report["suggestion"]), report)
    check("and are listed", any(row["key"].startswith("flood/") and row["member"] == "m3" for row in report["slow"]), report["slow"])
    flooder.kill()
    check.equal("the suggested command works", subprocess.run([run.binary, *report["suggestion"].split()[1:]], check=False,
                                                              env=run.environment(), capture_output=True).returncode, 0)
    synod(run, first, "limit", "remove", "--host", "127.0.0.1")


class Terminal:
    def __init__(self, run, member):
        self.master, self.slave = os.openpty()
        self.modes = termios.tcgetattr(self.slave)
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
        self.process = run.spawn([run.binary, "top", "--endpoints", member.endpoint], stdin=self.slave, stdout=self.slave,
                                 env={**run.environment(), "TERM": "xterm"})
        self.output = b""

    def read(self):
        while select.select([self.master], [], [], 0)[0]:
            self.output += os.read(self.master, 65536)
        return self.output

    def shows(self, pattern, lines=24):
        """Returns the first new frame of that height that has the pattern."""
        def frame():
            frames = re.findall(r"(?s)\x1b\[H(.*?)\x1b\[J\x1b\[(\d+)H", self.read().decode(errors="replace"))
            return next((text.replace("\x1b[K", "") for text, last in frames if int(last) == lines and re.search(pattern, text)), None)
        self.output = b""
        return cluster.wait_until(f"the terminal shows {pattern}", frame)

    def restored(self):
        return self.read().endswith(b"\x1b[?25h\x1b[?1049l") and termios.tcgetattr(self.slave) == self.modes


def live(run, check, made):
    first, second, third = made.members
    writer = bench(run, third, "設定" * 15 + "/", "--key-size", "100", "--rate", "20")
    terminal = Terminal(run, first)
    terminal.shows(r"(?s)3 of 3.*CLIENT.*PREFIX.*設定")
    os.write(terminal.master, b"u")
    terminal.shows("No requests from authenticated users")
    os.write(terminal.master, b"p")
    fcntl.ioctl(terminal.master, termios.TIOCSWINSZ, struct.pack("HHHH", 12, 56, 0, 0))
    terminal.process.send_signal(signal.SIGWINCH)
    lines = terminal.shows("設定", 12).splitlines()
    table = next(i for i, line in enumerate(lines) if line.startswith("PREFIX"))
    check("the table fits a smaller window", len(lines) < 12 and width(lines[table]) == width(lines[table + 1]) <= 56, lines)
    second.send(signal.SIGSTOP)
    terminal.shows("m2 is not counted", 12)
    check.equal("a report names the frozen member", [m["name"] for m in top(run, first)["members"] if "error" in m], ["m2"])
    second.send(signal.SIGCONT)
    terminal.shows("3 of 3", 12)
    terminal.process.send_signal(signal.SIGTSTP)
    cluster.wait_until("a suspension restores the terminal", terminal.restored)
    cluster.wait_until("it stops", lambda: os.waitpid(terminal.process.pid, os.WUNTRACED | os.WNOHANG)[0])
    terminal.process.send_signal(signal.SIGCONT)
    first.kill()
    terminal.shows("(?s)2 of 3.*m1 is not counted", 12)
    os.write(terminal.master, b"q")
    check("q restores the terminal", terminal.process.wait(30) == 0 and terminal.restored())
    terminal = Terminal(run, second)
    terminal.shows("2 of 3")
    terminal.process.terminate()
    check("so does SIGTERM", terminal.process.wait(30) == 0 and terminal.restored())
    check.equal("a dead endpoint gives exit code 4", synod(run, first, "top").returncode, 4)
    writer.kill()


def limits_and_proxy(run, check):
    member, = run.cluster(1, ["--quota-backend-bytes", "16 MiB"], "limited").start().members
    check("a limit above the quota gets a warning",
          "quota" in synod(run, member, "limit", "set", "--prefix", "a", "--space", "1.5 GiB").stderr)
    check("a size is read as it is printed", "1.5 GiB of space" in synod(run, member, "limit", "list").stdout)
    through = Proxy(run, [member.endpoint]).start()
    check.equal("a proxy leads to the members", [m.get("error") for m in top(run, through)["members"]], [None])


def users(run, check, member):
    for line in ("user add root:r", "role add root", "user grant root root", "user add app:a", "auth enable"):
        cluster.wait_until(line, lambda line=line: synod(run, member, *line.split()).returncode == 0)
    for flags in ([], ["--user", "app:a"], ["--space"], ["--space", "--user", "app:a"]):
        done = synod(run, member, "top", *flags)
        check(f"{flags} needs root", (done.returncode, done.stdout) == (1, "") and "--user root" in done.stderr, done)
    synod(run, member, "put", "a", "1", "--user", "root:r")
    check("root sees the users", "root" in [row["name"] for row in top(run, member, "--user", "root:r")["users"]])


def test(run):
    check = cluster.Checks()
    made = run.cluster(extra=["--bcrypt-cost", "4"]).start()
    first = made.members[0]
    cluster.wait_until("all members are known", lambda: sum("error" not in m for m in top(run, first)["members"]) == 3)
    for flags in (["--by", "key"], ["--by", "user", "--slow"], ["a/"], ["--depth", "1"], ["--space", "--depth", "0"]):
        check.equal(f"{flags} is a usage error", synod(run, first, "top", *flags).returncode, 2)
    hostile_names(run, check, made)
    space(run, check, first)
    limits_and_proxy(run, check)
    flood(run, check, made)
    live(run, check, made)
    users(run, check, made.members[1])
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
