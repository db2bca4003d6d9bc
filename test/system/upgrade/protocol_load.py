"""A Redis client and a ZooKeeper client that write while members restart, and then check everything that was acknowledged."""
import contextlib
import random
import threading
import time
from typing import Any

import cluster
import jute
import resp

REQUESTS_PER_CONNECTION = 10


class Load(threading.Thread):
    """Moves from member to member. `acknowledged` maps each acknowledged write's name to its content."""

    def __init__(self, members: list[cluster.Member], seed: int) -> None:
        super().__init__(daemon=True)
        self.members, self.random = members, random.Random(seed)
        self.acknowledged: dict[Any, Any] = {}
        self.attempts = 0
        self.problem: str | None = None
        self.running = True

    def connect(self, member: cluster.Member) -> Any:
        raise NotImplementedError

    def write(self, client: Any) -> None:
        raise NotImplementedError

    def faults(self, client: Any) -> list[str]:
        raise NotImplementedError

    def run(self) -> None:
        while self.running:
            with contextlib.suppress(OSError), contextlib.closing(self.connect(self.random.choice(self.members))) as client:
                for _ in range(REQUESTS_PER_CONNECTION):
                    self.attempts += 1
                    self.write(client)
                    time.sleep(0.01)
            time.sleep(0.02)

    def await_progress(self) -> None:
        goal = len(self.acknowledged) + 2 * REQUESTS_PER_CONNECTION
        cluster.wait_until(f"{type(self).__name__} makes progress", lambda: self.problem or len(self.acknowledged) >= goal)
        if self.problem:
            raise cluster.Failure(self.problem)

    def verify(self) -> None:
        """Call it after the thread has ended."""
        for member in self.members:
            with contextlib.closing(self.connect(member)) as client:
                if faults := [self.problem] if self.problem else self.faults(client):
                    raise cluster.Failure(f"{type(self).__name__} at {member.name}: {len(faults)} faults, first: {faults[0]}")
        cluster.say(f"  {type(self).__name__}: all {len(self.acknowledged)} acknowledged writes are at every member")


class StreamLoad(Load):
    """Adds entries and consumes them in a group. It acknowledges every second delivery, and leaves the others pending."""

    def __init__(self, members: list[cluster.Member], seed: int) -> None:
        super().__init__(members, seed)
        self.delivered: set[str] = set()
        self.held: set[str] = set()
        self.settled: set[str] = set()
        with contextlib.closing(self.connect(members[0])) as client:
            if (answer := client("XGROUP CREATE load workers 0 MKSTREAM")) != "+OK":
                raise cluster.Failure(f"XGROUP CREATE: {answer}")

    def connect(self, member: cluster.Member) -> resp.Client:
        return resp.Client(member.client_port)

    def write(self, client: resp.Client) -> None:
        if isinstance(added := client(f"XADD load * number {self.attempts}"), str):
            self.acknowledged[added] = ["number", str(self.attempts)]
        if not isinstance(taken := client("XREADGROUP GROUP workers one COUNT 1 STREAMS load >"), list):
            return
        entry = taken[0][1][0][0]
        if entry in self.delivered:
            self.problem = f"stream entry {entry} was delivered as new twice"
        self.delivered.add(entry)
        if len(self.delivered) % 2:
            self.held.add(entry)
        elif client(f"XACK load workers {entry}") == 1:
            self.settled.add(entry)

    def faults(self, client: resp.Client) -> list[str]:
        entries = dict(client("XRANGE load - +"))
        pending = {entry for entry, *_ in client(f"XPENDING load workers - + {self.attempts}")}
        return [*(f"entry {entry} is lost or changed" for entry, fields in self.acknowledged.items() if entries.get(entry) != fields),
                *(f"the delivery of {entry} is lost" for entry in self.held - pending),
                *(f"the XACK of {entry} is lost" for entry in self.settled & pending),
                *(["an entry was added twice"] if len({fields[1] for fields in entries.values()}) < len(entries) else [])]


class ZnodeLoad(Load):
    """Creates sequential znodes in one session, which must survive with its ephemeral node."""

    def __init__(self, members: list[cluster.Member], seed: int) -> None:
        super().__init__(members, seed)
        self.session = jute.Connection(members[0].zk_port)
        with contextlib.closing(self.session) as client:
            for path, mode in (("/load", 0), ("/owner", 1)):
                if (answer := client("create", path, b"", jute.OPEN, mode)) is None or answer.error:
                    raise cluster.Failure(f"create {path}: {answer}")

    def connect(self, member: cluster.Member) -> jute.Connection:
        client = jute.Connection(member.zk_port, of=self.session)
        if client.session == 0:
            self.problem = f"{member.name} says that the ZooKeeper session has expired"
        return client

    def write(self, client: jute.Connection) -> None:
        data = b"%d" % self.attempts
        answer = client("create2", "/load/n-", data, jute.OPEN, 2) if client.session else None
        if answer is None:
            raise ConnectionResetError
        if answer.error or answer.fields[0] in self.acknowledged:
            self.problem = f"a sequential create failed or reused a name: {answer}"
        else:
            self.acknowledged[answer.fields[0]] = [data, answer.fields[1]]

    def faults(self, client: jute.Connection) -> list[str]:
        client("sync", "/")
        found = [f"{path.decode()} is lost or changed" for path, content in self.acknowledged.items()
                 if client("getData", path, False).fields != content]
        return found if client("getEphemerals", "/").fields == [[b"/owner"]] else [*found, "the ephemeral node is lost"]
