"""The clients of soak_test.py: the same three operations in each protocol, and a ledger of the acknowledged writes.

An entry has a group, a name and a text. Every operation opens a TLS connection and logs in, so it fails as soon as a new
client would.
"""
import base64
import contextlib
import http.client
import itertools
import json
import ssl
import threading

import archives
import etcd_api as api
import grpc
import jute
import resp

USER, PASSWORD = "app", "app-password"
TOKEN = "6f1b6c1e-52c1-4b8e-9d53-0d6a3c0f7a11"
TIMEOUT_S = 10
NO_NODE, NODE_EXISTS, QUOTA_EXCEEDED = -101, -110, -125


class NotDone(Exception):
    """There was no acknowledgement. A write may still take effect."""


class Refused(NotDone):
    """The member refused for lack of space, or for a limit."""


class Protocol:
    def __init__(self, ca_path):
        with open(ca_path, "rb") as file:
            self.ca = file.read()
        self.tls = ssl.create_default_context(cafile=ca_path)

    def __str__(self):
        return type(self).__name__.lower()


class Etcd(Protocol):
    def call(self, member, method, request, login=(USER, PASSWORD)):
        try:
            with api.Api(member.endpoint, credentials=grpc.ssl_channel_credentials(self.ca)) as one:
                token = one.Authenticate(api.AuthenticateRequest(name=login[0], password=login[1]), timeout=TIMEOUT_S).token
                return getattr(one, method)(request, timeout=TIMEOUT_S, metadata=[("token", token)])
        except grpc.RpcError as error:
            full = error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and "too many requests" not in error.details()
            raise (Refused if full else NotDone)(error.details()) from None

    def put(self, member, group, name, text):
        return self.call(member, "Put", api.PutRequest(key=f"{group}/{name}".encode(), value=text.encode())).header.revision

    def read(self, member, group):
        found = self.call(member, "Range", api.RangeRequest(key=f"{group}/".encode(), range_end=f"{group}0".encode()))
        return {one.key.decode().split("/")[1]: one.value.decode() for one in found.kvs}

    def drop(self, member, group):
        self.call(member, "DeleteRange", api.DeleteRangeRequest(key=f"{group}/".encode(), range_end=f"{group}0".encode()))


class ZooKeeper(Protocol):
    @contextlib.contextmanager
    def session(self, member):
        """Yields a function that returns the fields of an answer, or None for an error in `harmless`."""
        def call(*request, harmless=()):
            answer = connection(*request)
            if answer is None:
                raise NotDone("the connection was closed")
            if answer.error and answer.error not in harmless:
                raise (Refused if answer.error == QUOTA_EXCEEDED else NotDone)(f"{request[0]}: error {answer.error}")
            return None if answer.error else answer.fields
        try:
            with contextlib.closing(jute.Connection(member.zk_port, timeout=30_000, tls=self.tls)) as connection:
                if not connection.session:
                    raise NotDone("no session")
                try:
                    call("auth", 0, "synod", f"{USER}:{PASSWORD}")
                    yield call
                finally:
                    with contextlib.suppress(OSError):
                        connection.send(("close",))
        except OSError as error:
            raise NotDone(repr(error)) from None

    def put(self, member, group, name, text):
        with self.session(member) as call:
            if call("exists", f"/{group}", False, harmless=[NO_NODE]) is None:
                call("create", f"/{group}", "", jute.OPEN, 0, harmless=[NODE_EXISTS])
            call("create", f"/{group}/{name}", text, jute.OPEN, 0)

    @staticmethod
    def children(call, group):
        call("sync", f"/{group}")
        return [name.decode() for name in (call("getChildren", f"/{group}", False, harmless=[NO_NODE]) or [[]])[0]]

    def read(self, member, group):
        with self.session(member) as call:
            return {name: call("getData", f"/{group}/{name}", False)[0].decode() for name in self.children(call, group)}

    def drop(self, member, group):
        with self.session(member) as call:
            for path in [*(f"/{group}/{name}" for name in self.children(call, group)), f"/{group}"]:
                call("delete", path, -1, harmless=[NO_NODE])


class Redis(Protocol):
    def call(self, member, *command):
        try:
            with contextlib.closing(resp.Client(member.redis_port, tls=self.tls)) as client:
                client.socket.settimeout(TIMEOUT_S)
                for words in ["AUTH", USER, PASSWORD], command:
                    answer = client(words)
                    if isinstance(answer, resp.Error):
                        raise (Refused if resp.code(answer) == "OOM" else NotDone)(answer.text)
                return answer
        except OSError as error:
            raise NotDone(repr(error)) from None

    def put(self, member, group, name, text):
        self.call(member, "XADD", group, "*", name, text)

    def read(self, member, group):
        return dict(fields for _, fields in self.call(member, "XRANGE", group, "-", "+"))

    def drop(self, member, group):
        self.call(member, "DEL", group)


class Consul(Protocol):
    def connect(self, member):
        return http.client.HTTPSConnection("127.0.0.1", member.consul_port, timeout=TIMEOUT_S, context=self.tls)

    def call(self, member, method, path, body=None):
        try:
            with contextlib.closing(self.connect(member)) as connection:
                connection.request(method, f"/v1/kv/{self}-{path}", body, {"X-Consul-Token": TOKEN})
                reply = connection.getresponse()
                text = reply.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise NotDone(repr(error)) from None
        if (method, reply.status) == ("GET", 404):
            return []
        if reply.status != 200 or text.strip() == "false":
            raise (Refused if "space" in text or "quota" in text else NotDone)(f"status {reply.status}: {text[:200]}")
        return json.loads(text)

    def put(self, member, group, name, text):
        self.call(member, "PUT", f"{group}/{name}", text)

    def read(self, member, group):
        return {one["Key"].split("/")[1]: base64.b64decode(one["Value"]).decode()
                for one in self.call(member, "GET", f"{group}/?recurse&consistent")}

    def drop(self, member, group):
        self.call(member, "DELETE", f"{group}/?recurse")


class Agent(Consul):
    """Writes through the agent, which chooses the member. Reads go to the given member."""

    def __init__(self, ca_path, port):
        super().__init__(ca_path)
        self.port = port

    def connect(self, member):
        return super().connect(member) if member else http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)

    def put(self, member, group, name, text):
        super().put(None, group, name, text)


class Ledger:
    """The acknowledged writes. They go to one group after another, so that old ones can be deleted."""

    def __init__(self):
        self.generation = 0
        self.acknowledged = 0
        self.numbers = itertools.count()
        self.entries = {}  # (protocol, generation) -> name -> time of the acknowledgement in ms
        self.lock = threading.Lock()

    @staticmethod
    def group(generation):
        return f"ledger-{generation}"

    def write(self, protocol, member):
        generation, name = self.generation, str(next(self.numbers))
        result = protocol.put(member, self.group(generation), name, f"value {name}")
        with self.lock:
            self.entries.setdefault((protocol, generation), {})[name] = archives.now_ms()
            self.acknowledged += 1
        return result

    def until(self, time_ms):
        """(protocol, generation, the entries that were acknowledged before that time) for each group."""
        with self.lock:
            return [(*key, {name: f"value {name}" for name, when in names.items() if when < time_ms})
                    for key, names in self.entries.items()]

    def forget(self, protocol, generation):
        with self.lock:
            del self.entries[protocol, generation]
