"""The servers and commands of bystander_test.py."""
import dataclasses
import pathlib
import subprocess
from collections.abc import Sequence
from typing import Any

import bystander
import cluster
import consul_cluster
import etcd_api as api
import production
from bystander import Addresses

from proxy import Proxy


class Member(consul_cluster.Member):
    def __init__(self, made: "Synod", index: int) -> None:
        super().__init__(made, index, dns=False)
        self.zookeeper_address, self.redis_address = (f"127.0.0.1:{port}" for port in made.run.take_ports(2))

    def flags(self) -> list[str]:
        secure = "s" if self.cluster.profile else ""
        return [*super().flags(), "--listen-zookeeper-urls", f"zk{secure}://{self.zookeeper_address}",
                "--listen-redis-urls", f"redis{secure}://{self.redis_address}"]


class Synod(consul_cluster.Synod):
    """A cluster that serves all protocols."""

    def __init__(self, run: cluster.Run, name: str, size: int = 1, plain: bool = False) -> None:
        super().__init__(run, 0, ttl_min="1s", name=name, plain=plain)
        self.founders = self.members = self.machines = [Member(self, index) for index in range(size)]

    def start_restored(self) -> None:
        if self.access:
            self.access.root = self.access.app = ()  # a restore ends all logins
        self.start()

    @property
    def addresses(self) -> Addresses:
        return Addresses(self.endpoints, [member.zookeeper_address for member in self.members],
                         [member.consul_address for member in self.members], [member.redis_address for member in self.members],
                         self.profile.ca if self.profile else None)


@dataclasses.dataclass
class Result:
    status: int
    output: str

    def __str__(self) -> str:
        return f"exit status {self.status}: {self.output}"


class Rig:
    """One scenario: its application, and what it starts beside it."""

    def __init__(self, run: cluster.Run, check: cluster.Checks, name: str) -> None:
        self.run, self.check, self.name = run, check, name
        self.app = bystander.Bystander()

    def path(self, name: str) -> str:
        return f"{self.run.folder}/{self.name}-{name}"

    def cluster(self, name: str, size: int = 1, plain: bool = False) -> Synod:
        return Synod(self.run, f"{self.name}-{name}", size, plain)

    def etcd(self) -> tuple[Any, Addresses]:
        """Starts a real etcd, with the certificate and the users of the run's profile."""
        profile = self.run.profile
        made = self.run.cluster(1, name=f"{self.name}-etcd", server=[cluster.need_program(cluster.DEBIAN_ETCD)])
        member = made.members[0]
        if profile:
            member.client_url = f"https://{member.endpoint}"
            access = api.SECURED[member.endpoint] = api.Access(profile.ca)
            member.api = api.Api(member.endpoint, credentials=access.credentials)
            made.extra = [*profile.server_flags(), "--bcrypt-cost=4"]
        made.start()
        if profile:
            for words in [["role", "add", "root"], *production.user_commands()]:
                made.as_root(*words, f"--cacert={profile.ca}")
        return member, Addresses([member.endpoint], ca=profile.ca if profile else None)

    def proxy(self, made: Synod, *flags: str) -> Addresses:
        front = Proxy(self.run, made.endpoints, *flags, name=f"{self.name}-proxy").start()
        return dataclasses.replace(made.addresses, etcd=[front.endpoint])

    def words(self, made: Synod, words: Sequence[str]) -> list[str]:
        return [*words, "--endpoints", urls(made), "--timeout=60s", *made.client_flags(production.ROOT)]

    def tool(self, made: Synod, *words: str) -> Result:
        """Runs a command as root, as a script would: without a terminal."""
        done = subprocess.run([self.run.binary, *self.words(made, words)], env=self.run.environment(), cwd=self.run.folder, timeout=300,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        with pathlib.Path(self.path("commands.log")).open("a", encoding="utf-8") as log:
            print(f"$ synod {' '.join(words)}\n{done.stdout}exit status {done.returncode}\n", file=log)
        return Result(done.returncode, done.stdout)

    def succeeds(self, what: str, result: Result) -> None:
        if not self.check(what, result.status == 0, str(result)):
            raise cluster.Failure(f"the scenario cannot go on without this step: {what}")

    def refuses(self, what: str, result: Result, *words: str) -> bool:
        """Returns whether the tool has refused. If it has not, the scenario shows what that does to the application."""
        self.check(what, result.status == 1 and all(word in result.output for word in words), str(result))
        return result.status != 0

    def verify(self, when: str, **options: Any) -> None:
        self.app.verify(self.check, when, **options)


def urls(made: Synod) -> str:
    return ",".join(member.client_url for member in made.members)


def login_at(side: str, run: cluster.Run) -> list[str]:
    """The flags with which a command logs in at its second cluster, the "source" or the "dest"."""
    return [f"--{side}-cacert={run.profile.ca}", f"--{side}-user={production.ROOT.login}"] if run.profile else []
