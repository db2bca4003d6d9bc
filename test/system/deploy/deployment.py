"""What deploy_test.py knows about a cluster from `synod init`, and the clients that use it during the test."""
import collections
import contextlib
import http.client
import itertools
import json
import re
import socket
import ssl
import threading
import time

import cluster
import etcd_api as api
import grpc
import resp

PATIENCE = 1  # seconds for which the client without a login waits for a reply
STATES = ["UNKNOWN", "AWAITS_BOOTSTRAP", "BOOTSTRAP_REQUESTED", "AWAITS_ADD", "MEMBER", "REMOVED"]
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
api.METHODS |= {method: (f"synod.Cluster/{method}", f"{method}Request", "StateResponse", "unary_unary")
                for method in ("State", "Bootstrap")}


class Deployment:
    """What the test knows about the directory that `synod init` wrote."""

    def __init__(self, site, secrets="prod/secrets"):
        self.site, self.secrets = site, site.home / secrets
        self.tls = ssl.create_default_context(cafile=self.secrets / "client-ca.crt")

    def password(self, user):
        return (self.secrets / f"{user}.password").read_text().strip()

    def authority(self):
        return (self.secrets / "client-ca.crt").read_bytes()

    def connect(self, address, trusted=None):
        return api.Api(f"{address}:2379", credentials=grpc.ssl_channel_credentials(trusted or self.authority()))

    def log_in(self, member, user, password=None):
        request = api.AuthenticateRequest(name=user, password=password or self.password(user))
        return [("token", member.Authenticate(request, timeout=10).token)]

    def accepts(self, address, user, password):
        with self.connect(address) as member:
            try:
                return bool(self.log_in(member, user, password))
            except grpc.RpcError as error:
                if "authentication failed" not in error.details():
                    raise
                return False

    def read_all(self, address):
        with self.connect(address) as member:
            return member.Range(api.RangeRequest(**EVERYTHING), timeout=10, metadata=self.log_in(member, "root"))

    def served(self, address, port):
        """The certificate, whether or not it is valid."""
        printed = self.site.attempt(f"openssl s_client -connect {address}:{port}").stdout
        return re.search(r"(?s)-----BEGIN CERTIFICATE.*?END CERTIFICATE-----", printed)[0]

    def certificates(self, members):
        return {self.served(address, port) for address in members for port in (2379, 2380)}

    def state(self, address):
        """None if the member does not answer."""
        with self.connect(address) as member, contextlib.suppress(grpc.RpcError):
            return STATES[member.State(api.StateRequest(), timeout=5).state]
        return None

    def wait_state(self, members, state):
        for address in members:
            cluster.wait_until(f"{address} is in the state {state}", lambda at=address: self.state(at) == state, pause=0.1)

    def wait_voters(self, members):
        for address in members:
            cluster.wait_until(f"{address} is ready", lambda at=address: ready(at), pause=0.1)
        with self.connect(members[0]) as member:
            found = member.MemberList(api.MemberListRequest(linearizable=True), timeout=10, metadata=self.log_in(member, "root"))
        return sorted(one.peerURLs[0] for one in found.members if not one.isLearner) == [f"https://{at}:2380" for at in members]

    def kill(self, members):
        """Returns once they are dead. systemd starts them again."""
        for address in members:
            self.site.hosts[address].do("""pid=$(systemctl show -P MainPID synod); [ $pid != 0 ] && kill -KILL $pid &&
                                           while [ -d /proc/$pid ]; do sleep 0.02; done""")


def ready(address):
    return cluster.http_get(f"http://{address}:2381/readyz")[0] == 200


class Intruder:
    """Reads and writes on one host without a login, in each protocol of the client port. A member that is in no cluster
    lets requests wait, so each kind has a thread, and one of each is pending when the cluster forms."""

    def __init__(self, deployment, address):
        self.tls, self.address, member = deployment.tls, address, deployment.connect(address)
        self.tries, self.refusals, self.successes = collections.Counter(), collections.Counter(), []
        self.kinds = {
            "Range": self.by_grpc(lambda: member.Range(api.RangeRequest(**EVERYTHING, serializable=True), timeout=PATIENCE)),
            "Put": self.by_grpc(lambda: member.Put(api.PutRequest(key=b"in"), timeout=PATIENCE)),
            "UserAdd": self.by_grpc(lambda: member.UserAdd(api.AuthUserAddRequest(name="in", password="in"), timeout=PATIENCE)),
            "Snapshot": self.by_grpc(lambda: next(member.Snapshot(api.SnapshotRequest(), timeout=PATIENCE))),
            "JSON range": self.by_json("range", {"key": "AA==", "range_end": "AA==", "serializable": True}),
            "JSON put": self.by_json("put", {"key": "aW4="}),
            "XLEN": self.by_redis("XLEN in"), "XADD": self.by_redis("XADD in * a b")}
        self.threads = [threading.Thread(target=self.repeat, args=kind, daemon=True) for kind in self.kinds.items()]
        for thread in self.threads:
            thread.start()

    def repeat(self, name, attempts):
        while True:
            try:
                for succeeded, reply in attempts():
                    if succeeded:
                        self.successes.append(f"{time.strftime('%T')} {self.address} {name}: {str(reply)[:200]}")
                    self.refusals[name] += not succeeded
                    self.tries[name] += 1
                    time.sleep(0.1)
            except TimeoutError:
                self.tries[name] += 1
            except (OSError, http.client.HTTPException):
                time.sleep(0.1)

    # Each of these returns a generator function of (succeeded, reply), which raises when there is no reply.

    def by_grpc(self, call):
        def attempts():
            try:
                yield True, call()
            except grpc.RpcError as error:
                if silence := {grpc.StatusCode.UNAVAILABLE: OSError, grpc.StatusCode.DEADLINE_EXCEEDED: TimeoutError}.get(error.code()):
                    raise silence from error
                yield False, error
        return attempts

    def by_json(self, method, body):
        def attempts():
            with contextlib.closing(http.client.HTTPSConnection(self.address, 2379, timeout=PATIENCE, context=self.tls)) as gateway:
                while True:
                    gateway.request("POST", f"/v3/kv/{method}", json.dumps(body))
                    reply = gateway.getresponse()
                    yield reply.status == 200, reply.read()
        return attempts

    def by_redis(self, command):
        def attempts():
            with socket.create_connection((self.address, 2379), PATIENCE) as plain, \
                    self.tls.wrap_socket(plain, server_hostname=self.address) as connection, connection.makefile("rb") as replies:
                while True:
                    connection.sendall(resp.encode(command))
                    if not (line := replies.readline()):
                        raise ConnectionResetError
                    yield not line.startswith(b"-"), line
        return attempts


class Application(threading.Thread):
    """Writes new keys as the user app, and moves to the next host after a failure. It keeps the CAs and passwords that it has
    seen in the directory, as a client must while they are being replaced."""

    def __init__(self, deployment, members, first=0):
        super().__init__(daemon=True)
        self.deployment, self.members, self.running = deployment, members, True
        self.keys, self.times, self.numbers = [], [time.monotonic()], itertools.count(first)
        self.authorities, self.passwords = {deployment.authority()}, [deployment.password("app")]
        self.start()

    def run(self):
        for turn in itertools.count():
            if not self.running:
                return
            with contextlib.suppress(FileNotFoundError):
                self.authorities.add(self.deployment.authority())
                if (password := self.deployment.password("app")) and password not in self.passwords:
                    self.passwords.append(password)
            address = self.members[turn % len(self.members)]
            password = self.passwords[turn // len(self.members) % len(self.passwords)]
            with self.deployment.connect(address, b"".join(self.authorities)) as member, contextlib.suppress(grpc.RpcError):
                token = self.deployment.log_in(member, "app", password)
                while self.running:
                    key = b"app/%d" % next(self.numbers)
                    member.Put(api.PutRequest(key=key, value=key), timeout=3, metadata=token)
                    self.keys.append(key)
                    self.times.append(time.monotonic())
                    time.sleep(0.01)
            time.sleep(0.05)

    def wait_writes(self):
        wanted = len(self.keys) + 20
        cluster.wait_until("the application writes", lambda: len(self.keys) >= wanted)

    def stop(self):
        self.running = False
        self.join()

    def longest_pause(self, since):
        times = [since, *(at for at in self.times if at > since)]
        return max(b - a for a, b in itertools.pairwise(times))
