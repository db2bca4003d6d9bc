#!/usr/bin/python3
"""`synod limit`: what it accepts, how a change reaches the members and survives restarts, and how
members that differ are reported and repaired. It works under NOSPACE and without a quorum."""
import base64
import functools
import json
import os
import pathlib
import subprocess
import sys
import time
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
from peer_link import checked

MALFORMED = [
    ("set --host 10.0.0.1", "needs --writes"),
    ("set --writes 5", "exactly one subject"),
    ("set --user a --host 10.0.0.1 --writes 5", "exactly one subject"),
    ("set --host 10.0.0.1 --host 10.0.0.2 --writes 5", "exactly one subject"),
    ("set --user a --user b --writes 5", "exactly one subject"),
    ("set --user root:secret --writes 5", "only logs in"),
    ("set --host 10.0.0.1 --writes 0", "must be between 1 and"),
    ("set --host 10.0.0.1 --writes -1", "must be between 1 and"),
    ("set --host 10.0.0.1 --read-bytes 5XB", "such as 1048576 or 8MiB"),
    ("set --prefix p/ --space 99999999999TiB", "must be a size"),
    ("set --user a --space 1GiB", "--space applies only"),
    ("set --prefix p/ --space 1GiB --writes 5", "rates apply only"),
    ("set --prefix= --space 1GiB", "1 to 512 bytes"),
    (f"set --prefix {'p' * 513} --space 1GiB", "1 to 512 bytes"),
    ("set --prefix app/sub/ --space 1GiB", '"app/" contains "app/sub/"'),
    ("set --prefix a --space 1GiB", '"a" contains "app/"'),
    *((f"set --host {host} --writes 5", "IP address") for host in ("localhost", "10.0.0.1:80", "10.0.0.0/8", "0.0.0.0")),
    ("remove --host localhost", "IP address"),
    ("remove --prefix app/ --space 1GiB", "does not apply"),
    ("sync", "needs --from"),
    ("sync --from m9", "no member"),
    ("show", "unknown subcommand"),
]


class Test:
    def __init__(self, run):
        self.run, self.check = run, cluster.Checks()
        self.made = run.cluster(extra=["--quota-backend-bytes=1048576", "--audit-log=admin"]).start()

    def synod(self, line, stdin=""):
        done = subprocess.run([self.run.binary, *line.split(" "), "--endpoints", self.made.members[0].endpoint],
                              input=stdin, capture_output=True, text=True, env=self.run.environment(), check=False)
        return done.returncode, done.stdout + done.stderr

    def expect(self, line, code, *texts):
        got, output = self.synod(line)
        self.check(f"{line[:70]!r} exits {code}", got == code and all(text in output for text in texts), f"{got}: {output}")

    def limits(self):
        return json.loads(self.synod("limit list --json")[1].splitlines()[0])["limits"]

    def post(self, route, request, member=None):
        url = f"{(member or self.made.members[0]).client_url}/synod/v1/limits/{route}"
        try:
            with urllib.request.urlopen(url, json.dumps(request).encode()) as reply:
                return reply.status, reply.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def await_notice(self, text):
        cluster.wait_until(f"the status says {text}", lambda: text in self.synod("status --json")[1], pause=0.1)

    def restart(self, member):
        member.kill()
        member.start()
        self.made.wait_healthy()

    def changes(self):
        self.expect("limit list", 0, "no limits")
        self.expect("limit set --user app --writes 500", 0, "authentication is disabled")
        self.expect("limit set --user app --read-bytes 5MiB", 0, "limited user app: 500 writes/s, 5.0 MiB/s read")
        self.expect("limit set --user app --writes 7 --replace --warn-only", 0, "app: 7 writes/s, warn only")
        self.expect("limit set --prefix app/ --space 1GiB", 0)
        for given, name in (("::FFFF:10.0.0.7", "10.0.0.7"), ("[2001:DB8:0::1]", "2001:db8::1"), ("unix", "a local socket")):
            self.expect(f"limit set --host {given} --writes 1", 0, f"host {name}:")
            self.expect(f"limit remove --host {given}", 0, f"removed the limit of host {name}:")
        self.expect("limit remove --host unix", 0, "no such limit")
        self.expect("limit set --prefix \x1b[2J --space 1", 0, "prefix \\x1b[2J")
        self.expect("limit list", 0, "\\x1b[2J")
        self.expect("limit remove --prefix \x1b[2J", 0)
        self.check("the change is audited", '"limited_user":"app","writes":500' in self.made.members[2].log_tail(100))

    def malformed(self):
        before = self.limits()
        for line, text in MALFORMED:
            self.expect(f"limit {line}", 2, text)
        many = [{"name": base64.b64encode(b"%d" % i).decode(), "writes": 1} for i in range(257)]
        for route, request, text in (("replace", {"limits": many}, "at most 256 users"), ("replace", {"limits": many[:1] * 2}, "twice"),
                                     ("set", {}, "1 to 512"), ("set", {"limit": {**many[0], "subject": 7}}, "USER, HOST or PREFIX"),
                                     ("set", {"limit": {**many[0], "space": 1}}, "takes no space"),
                                     ("set", {"limit": {**many[0], "writes": str(1 << 63)}}, "at most")):
            status, body = self.post(route, request)
            self.check(f"the API refuses with {text!r}", status == 400 and text in body, body)
        self.check.equal("none of them has changed a limit", self.limits(), before)

    def missed_member(self):
        three = self.made.members[2]
        three.kill()
        self.expect("limit remove --user app", 1, "missed m3", "2 of 3 members")
        self.restart(three)
        self.await_notice("the limits on m3 differ from those on m1 and m2")
        self.check.equal("a restarted member has its saved limits", [(one["name"], one["members"]) for one in self.limits()],
                         [("app", ["m3"]), ("app/", ["m1", "m2", "m3"])])
        self.expect("limit sync --from m1", 0, "m3: removing user app")
        cluster.wait_until("the warning ends", lambda: "limits differ" not in self.synod("status --json")[1])

    def concurrent(self):
        """A change that is saved succeeds, even if the next one is being written when it responds."""
        def repeat():
            return [text for code, text in (self.synod("limit remove --host 10.0.0.8") for _ in range(40)) if code != 0]
        errors = [text for one in cluster.side_by_side([repeat] * 6, seconds=300) for text in one]
        self.check.equal("concurrent changes are reported as saved", errors[:1], [])

    def overlapping(self):
        """On a slow disk, a new change arrives during every write. Each change waits only for the write that holds it."""
        slow = archives.start_member(self.run, archives.bad_machine(self.run, BAD_DISK=self.run.folder), name="slow-disk").members[0]
        file = pathlib.Path(slow.data, "limits")

        def change(number):
            time.sleep(number / 10)
            host = f"10.0.0.{100 + number}".encode()
            status, text = self.post("set", {"limit": {"subject": "HOST", "name": base64.b64encode(host).decode(), "writes": 5}}, slow)
            return status, json.loads(text).get("file_error", ""), file.exists() and host in file.read_bytes()
        outcomes = cluster.side_by_side([functools.partial(change, number) for number in range(50)])
        self.check.equal("overlapping changes are saved, and reported as saved", set(outcomes), {(200, "", True)})
        slow.kill()

    def bad_file(self):
        two = self.made.members[1]
        path = os.path.join(two.data, "limits")
        os.mkdir(path + ".tmp")
        self.expect("limit set --host 10.0.0.7 --writes 9", 1, "the limits of m2 are in effect but not saved", "and saved on 2.")
        self.check.equal("an unsaved limit is in effect", self.limits()[0]["members"], ["m1", "m2", "m3"])
        os.rmdir(path + ".tmp")
        self.expect("limit set --host 10.0.0.7 --writes 9", 0)
        with open(path, "r+b") as file:
            file.seek(20)
            file.write(b"9")
        self.restart(two)
        self.check("a damaged file is logged", "starting without limits" in two.log_tail(100))
        self.expect("limit list", 0, "damaged", "limits differ")
        self.expect("limit sync --from m3", 0, "m2: adding prefix app/")
        self.restart(two)
        self.check.equal("sync has repaired it", [len(one["members"]) for one in self.limits()], [3, 3])

    def damaged_files(self):
        def entry(subject, name, amounts=b"\1\0\0\0"):
            return bytes([subject, len(name)]) + name + amounts + b"\0"

        member, = self.run.cluster(1, name="alone").start().members
        magic, user, space = b"synod-limits-1\n", entry(0, b"app"), b"\0\0\0\1"
        invalid = {"a cut entry": user[:-2], "an unknown subject": entry(255, b"a"), "an empty name": entry(0, b""),
                   "a name beyond the end": b"\0" + b"\xff" * 9 + b"\1", "a host that is no address": entry(1, b"\0" * 100),
                   "a huge rate": entry(0, b"a", b"\xff" * 9 + b"\1\0\0\0"), "a duplicate": user * 2,
                   "overlapping prefixes": entry(2, b"a/b", space) + entry(2, b"a/", space),
                   **{f"{count} prefixes": b"".join(entry(2, b"%04d" % i, space) for i in range(count)) for count in (257, 769)}}
        files = {"no bytes": b"", "1 MiB of zeros": bytes(1 << 20), "another magic": checked(b"synod-limits-2\n" + user),
                 **{name: checked(magic + body) for name, body in invalid.items()}, "no damage": checked(magic + user)}
        for name, contents in files.items():
            member.kill()
            with open(os.path.join(member.data, "limits"), "wb") as file:
                file.write(contents)
            member.start()
            cluster.wait_until("it listens", lambda: member.status(5, patient=True))
            _, body = self.post("list", {}, member)
            self.check.equal(f"a member starts on a file with {name}", ("damaged" in body, '"limits"' in body),
                             (name != "no damage", name == "no damage"))
        member.kill()

    def enforced(self):
        self.expect("limit set --prefix small/ --space 1000", 0)
        self.expect("put small/a " + "x" * 600, 0)
        self.expect("limit set --host 127.0.0.1 --write-bytes 1", 0)
        self.restart(self.made.members[0])
        self.expect("put first " + "x" * 600, 0)  # takes the bucket into debt
        self.expect("put second x --timeout 1s", 1, "limit")
        self.check("a refusal is counted", self.limits()[1]["exceeded"] > 0)
        self.expect("limit remove --host 127.0.0.1", 0)
        self.expect("put small/b " + "x" * 600, 1, "limit")
        self.check.equal("a prefix's usage is listed", [(one["used"], one["exceeded"]) for one in self.limits()][-1], (607, 1))

    def incidents(self):
        _, two, three = self.made.members
        for line in ("user add root:secret", "role add root", "user grant root root", "user add app:secret"):
            self.expect(line, 0)
        cluster.wait_until("NOSPACE", lambda: "space exceeded" in self.synod("put big", os.urandom(150000).hex())[1])
        self.await_notice("synod top --space")
        self.expect("auth enable", 0)
        self.expect("limit set --user app:secret --user app --writes 5", 1, "permission denied")
        self.expect("limit list", 1, "log in with --user root")
        self.expect("limit set --user root:secret --user app --writes 5", 0, "limited user app")
        self.expect("limit set --user root --password secret --for-user ap --writes 5", 0, "does not exist")
        self.expect("limit set --user root:secret --host 127.0.0.1 --writes 1 --write-bytes 1 --read-bytes 1", 0)
        cluster.wait_until("reads are refused", lambda: "rate limit" in self.synod("get first --user root:secret --timeout 1s")[1])
        self.expect("limit remove --user root:secret --host 127.0.0.1", 0)  # an operator cannot lock themselves out
        self.expect("auth disable --user root:secret", 0)
        self.made.settle()
        two.kill()
        three.kill()
        self.expect("limit set --host 10.0.0.8 --writes 5", 1, "limited host 10.0.0.8", "missed m2", "missed m3")
        self.expect("limit list --user root:secret --timeout 500ms", 4, "needs a quorum")


def test(run):
    made = Test(run)
    for part in (made.changes, made.malformed, made.concurrent, made.overlapping, made.missed_member, made.bad_file, made.damaged_files,
                 made.enforced, made.incidents):
        part()
    made.check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
