"""A directory from `synod init` whose members run on loopback addresses, for tests of `synod apply`."""
import contextlib
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import threading

import cluster
import etcd_api as api
import grpc

USERS = "  app: {readwrite: [app/], read: [shared/]}\n"
AWAITS_BOOTSTRAP, REQUESTED, AWAITS_ADD, MEMBER, REMOVED = 1, 2, 3, 4, 5


def host(number):
    return f"127.0.85.{number}"


class Site:
    """A directory, and the hosts m1, m2, ... that run from it."""

    def __init__(self, run, name, numbers):
        self.run, self.folder, self.processes, self.apis = run, os.path.join(run.folder, name), {}, {}
        self.ports = run.take_ports(3)
        os.makedirs(self.folder)
        self.describe(numbers)
        self.trust = grpc.ssl_channel_credentials(self.read("secrets/client-ca.crt").encode())

    def path(self, name):
        return os.path.join(self.folder, name)

    def read(self, name):
        with open(self.path(name), encoding="utf-8") as file:
            return file.read()

    def write(self, name, text):
        with open(self.path(name), "w", encoding="utf-8") as file:
            file.write(text)

    def describe(self, numbers, users=USERS, init=True):
        """Replaces the members and users, and keeps what init has recorded."""
        rest = "client-port: {}\npeer-port: {}\nmetrics-port: {}\n".format(*self.ports)
        rest += "settings:\n  front-threads: 2\n"
        if os.path.exists(self.path("cluster.yaml")):
            text = self.read("cluster.yaml")
            rest = text[text.index("client-port"):]
        self.write("cluster.yaml", "members:\n" + "".join(f"  m{n}: {host(n)}\n" for n in numbers) + f"users:\n{users}{rest}")
        if init:
            code, output = self.command("init", self.folder)
            assert code == 0, output

    def start(self, *numbers, more=(), server=None):
        for number in numbers:
            settings = self.read(f"m{number}/synod.default").replace("/etc/synod", self.path(f"m{number}"))
            variables = dict(word.split("=", 1) for word in shlex.split(settings, comments=True))
            variables["ETCD_DATA_DIR"] = self.data(number)
            with open(f"{self.data(number)}.log", "ab") as log:
                self.processes[number] = self.run.spawn(server or self.run.server, stdout=log, stderr=log,
                                                        env={**self.run.environment(), **variables, **dict(more)})

    def data(self, number):
        return f"{self.folder}-m{number}"

    def kill(self, *numbers, erase=False):
        for number in numbers:
            self.processes[number].kill()
            self.processes[number].wait()
            if erase:
                shutil.rmtree(self.data(number))

    def api(self, number):
        if number not in self.apis:
            self.apis[number] = api.Api(f"{host(number)}:{self.ports[0]}", credentials=self.trust)
        return self.apis[number]

    def state(self, number, method="State", request=b""):
        try:
            return self.api(number).channel.unary_unary(f"/synod.Cluster/{method}")(request, timeout=2, wait_for_ready=True)[1]
        except grpc.RpcError:
            return None

    def request_bootstrap(self, number):
        password = self.password("root").encode()
        cluster.wait_until("the request arrives", lambda: self.state(number, "Bootstrap", bytes([10, len(password)]) + password))

    def wait_state(self, state, *numbers):
        cluster.wait_until(f"{numbers} are in state {state}", lambda: all(self.state(n) == state for n in numbers), pause=0.002)

    def password(self, user):
        return self.read(f"secrets/{user}.password").strip()

    def spawn(self, *words):
        """With an application's login in the environment, which apply must ignore."""
        env = {**self.run.environment(), "SYNOD_USER": "app:wrong", "SYNOD_ENDPOINTS": f"{host(99)}:{self.ports[0]}"}
        return self.run.spawn([self.run.binary, *words], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def command(self, *words):
        process = self.spawn(*words)
        output = process.communicate(timeout=180)[0]
        return process.returncode, output

    def apply(self, *flags):
        return self.command("apply", self.folder, *flags)

    def client(self, *words, user="root", password=None, at=1):
        return self.command(*words, "--endpoints", f"https://{host(at)}:{self.ports[0]}", "--cacert", self.path("secrets/client-ca.crt"),
                            "--user", f"{user}:{password or self.password(user)}", "--timeout", "30s")

    def members(self, at=1):
        """Their numbers."""
        code, output = self.client("member", "list", "--json", at=at)
        assert code == 0, output
        return sorted(int(re.search(r"(\d+):\d+$", one["peer_urls"][0])[1]) for one in json.loads(output))

    def settle(self):
        def settled():
            code, output = self.apply("--json")
            return code == 0 and json.loads(output.splitlines()[-1])["notes"] == []
        cluster.wait_until("all listed members vote", settled)


@contextlib.contextmanager
def meanwhile(step):
    """Repeats step(count) in a thread."""
    over = threading.Event()

    def repeat():
        for count in itertools.count():
            if over.wait(0.005):
                return
            step(count)
    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def says(check, name, result, code, *words):
    check(name, result[0] == code and all(word in result[1] for word in words), f"exit {result[0]}: {result[1]}")
