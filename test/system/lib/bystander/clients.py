"""The application's client for each protocol. Each one logs in, and tries the next address after a failure."""
import contextlib
import dataclasses
import http.client
import importlib
import json
import logging
import pathlib
import queue
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, ClassVar

import cluster
import etcd_api as api
import grpc  # type: ignore[import]
import production

PREFIX = "app/"
LIVE, WORK, MACHINE, CONSUL, ZNODES = "app/live/", "app/work/", "app/machine", "app/consul/", "/app"

TTL = 8  # seconds, of every lease, session and job: short enough to wait for, and long enough for a busy machine
REQUEST_S = 5


@dataclasses.dataclass(frozen=True)
class Addresses:
    """HOST:PORT for each protocol. With `ca`, clients use TLS and log in as `user`."""
    etcd: Sequence[str] = ()
    zookeeper: Sequence[str] = ()
    consul: Sequence[str] = ()
    redis: Sequence[str] = ()
    ca: str | None = None
    user: production.User = production.APP


def install(run: cluster.Run, build: str) -> None:
    """Makes the Python client of this CMake build directory importable."""
    subprocess.run(["cmake", "--install", f"{build}/packaging/library", "--prefix", run.folder], check=True, stdout=subprocess.DEVNULL)
    sys.path.insert(0, f"{run.folder}/lib/python3/dist-packages")
    for name in ("synod", "kazoo", "redis"):
        cluster.need_module(name)
        logging.getLogger(name).setLevel(logging.CRITICAL)  # the actors record their errors


def module(name: str) -> Any:
    """A client library. They are imported late, because only install() provides `synod`, or skips the test."""
    return importlib.import_module(name)


class ConsulError(Exception):
    """A request failed, or got an unexpected status."""


def reported_errors() -> tuple[type[Exception], ...]:
    """The exceptions with which the clients report a failure, and a wait that ran out. Any other would crash an application."""
    return (module("synod").Error, module("synod").ClosedError, grpc.RpcError, module("kazoo.exceptions").KazooException,
            module("kazoo.handlers.threading").KazooTimeoutError, module("redis").RedisError, ConsulError, cluster.Failure)


def describe(error: Exception) -> str:
    if isinstance(error, grpc.Call):
        return f"{error.code().name}: {error.details()}"
    return f"{type(error).__name__}: {error}"


class Client:
    protocol: ClassVar[str]

    def __init__(self, addresses: Addresses) -> None:
        self.addresses = addresses
        self.failures = 0

    def choose(self, candidates: Sequence[str]) -> tuple[str, int]:
        host, _, port = candidates[self.failures % len(candidates)].rpartition(":")
        return host, int(port)

    def close(self) -> None:
        """Closes the connections. The client can be used again."""


class Etcd(Client):
    """Behaves like etcd's Go client: it logs in again after a failure, and renews leases on one stream."""
    protocol = "etcd"
    connection: Any = None
    renewals: Iterator[Any] | None = None

    def connect(self) -> None:
        ca, user = self.addresses.ca, self.addresses.user
        credentials = grpc.ssl_channel_credentials(pathlib.Path(ca).read_bytes()) if ca else None
        connection: Any = api.Api("{}:{}".format(*self.choose(self.addresses.etcd)), credentials=credentials)
        self.connection = connection
        self.requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.login = []
        if ca:
            request = api.MESSAGES["AuthenticateRequest"](name=user.name, password=user.password)
            self.login = [("token", connection.Authenticate(request, timeout=REQUEST_S).token)]

    def attempt(self, call: Callable[[], Any]) -> Any:
        try:
            if self.connection is None:
                self.connect()
            return call()
        except grpc.RpcError:
            self.failures += 1
            self.close()
            raise

    def __call__(self, method: str, **fields: Any) -> Any:
        request = api.MESSAGES[api.METHODS[method][1]](**fields)
        return self.attempt(lambda: getattr(self.connection, method)(request, timeout=REQUEST_S, metadata=self.login))

    def under(self, prefix: str) -> list[Any]:
        return list(self("Range", key=prefix.encode(), range_end=api.prefix_end(prefix.encode())).kvs)

    def renew(self, lease: int) -> bool:
        def exchange() -> Any:
            if self.renewals is None:
                self.renewals = self.connection.LeaseKeepAlive(iter(self.requests.get, None), metadata=self.login)
            self.requests.put(api.MESSAGES["LeaseKeepAliveRequest"](ID=lease))
            return next(self.renewals)
        return bool(self.attempt(exchange).TTL > 0)

    def close(self) -> None:
        if self.connection is not None:
            self.requests.put(None)
            self.connection.close()
        self.connection = self.renewals = None


class Library(Client):
    """Synod's Python client."""
    protocol = "synod"
    connection: Any = None

    @property
    def db(self) -> Any:
        if self.connection is None:
            where = self.addresses
            login = {"cacert": where.ca, "user": where.user.login} if where.ca else {}
            self.connection = module("synod").connect(list(where.etcd), timeout=REQUEST_S, **login)
        return self.connection

    def close(self) -> None:
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.close()


class ZooKeeper(Client):
    """kazoo. It opens a new session by itself when its session has expired."""
    protocol = "zookeeper"
    connection: Any = None

    @property
    def zk(self) -> Any:
        if self.connection is None:
            where = self.addresses
            login = {"use_ssl": True, "ca": where.ca, "auth_data": [("synod", where.user.login)]} if where.ca else {}
            connection = module("kazoo.client").KazooClient(list(where.zookeeper), timeout=TTL, **login,
                                                            connection_retry={"max_tries": -1, "max_delay": 0.5})
            connection.start(REQUEST_S)
            self.connection = connection
        return self.connection

    def __call__(self, method: str, *arguments: Any, **options: Any) -> Any:
        return getattr(self.zk, f"{method}_async")(*arguments, **options).get(timeout=REQUEST_S)

    def ensure(self, path: str) -> None:
        """kazoo's ensure_path reads `/`, which the application's user may not."""
        for one in (ZNODES, path):
            with contextlib.suppress(module("kazoo.exceptions").NodeExistsError):
                self("create", one)

    def close(self) -> None:
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.stop()
            connection.close()


class Consul(Client):
    protocol = "consul"

    def __init__(self, addresses: Addresses) -> None:
        super().__init__(addresses)
        self.tls = ssl.create_default_context(cafile=addresses.ca) if addresses.ca else None

    def __call__(self, method: str, path: str, body: object = None) -> Any:
        """Returns the reply's JSON, or None for status 404."""
        host, port = self.choose(self.addresses.consul)
        connection = (http.client.HTTPSConnection(host, port, timeout=REQUEST_S, context=self.tls) if self.tls
                      else http.client.HTTPConnection(host, port, timeout=REQUEST_S))
        headers = {"X-Consul-Token": self.addresses.user.consul_token} if self.tls else {}
        try:
            connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body), headers)
            reply = connection.getresponse()
            status, text = reply.status, reply.read().decode()
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, repr(error)
        finally:
            connection.close()
        if status not in (200, 404):
            self.failures += 1
            raise ConsulError(f"{method} {path}: status {status}: {text}")
        return json.loads(text) if status == 200 else None


class Redis(Client):
    protocol = "redis"
    connection: Any = None

    def __call__(self, *words: object) -> Any:
        """Returns the reply as RESP 2 has it."""
        redis, where = module("redis"), self.addresses
        if self.connection is None:
            host, port = self.choose(where.redis)
            options = {"host": host, "port": port, "socket_timeout": REQUEST_S, "decode_responses": True}
            self.connection = (redis.SSLConnection(**options, ssl_ca_certs=where.ca, username=where.user.name, password=where.user.password)
                               if where.ca else redis.Connection(**options))
        try:
            self.connection.send_command(*words)
            return self.connection.read_response()
        except redis.RedisError:
            self.failures += 1
            self.close()
            raise

    def close(self) -> None:
        if self.connection is not None:
            self.connection.disconnect()
        self.connection = None
