"""Runs `synod proxy` for the system tests.

    front = Proxy(run, made.endpoints).start()
    front.api.Put(api.PutRequest(key=b"k"), timeout=5)
    front.metric("synod_proxy_failovers_total")

A proxy has the attributes of a cluster.Member that clients use (name, endpoint, client_port, client_url, api), so
helpers written for a member accept it. Its ports outlive its process. Not to be confused with fault_proxy.py.

In front of a cluster with the production profile, the proxy uses TLS on both sides, and `api` is logged in.
"""
import contextlib
import os
import re
import signal
import subprocess
from collections.abc import Iterator, Sequence

import cluster
import etcd_api as api
import grpc


def as_url(endpoint: str) -> str:
    scheme = "https" if api.SECURED.get(endpoint) else "http"
    return endpoint if "://" in endpoint else f"{scheme}://{endpoint}"


def tls_flags(run: cluster.Run) -> list[str]:
    """For both sides of a proxy under the run's profile."""
    return [f"--cacert={run.profile.ca}", *run.profile.server_flags()] if run.profile else []


class Proxy:
    def __init__(self, run: cluster.Run, endpoints: Sequence[str], *flags: str, name: str = "proxy", scheme: str = "http") -> None:
        """`endpoints` are URLs or HOST:PORT, in the order of preference. With the scheme https, `flags` name the certificate."""
        self.run, self.name, self.flags = run, name, list(flags)
        self.endpoints = [as_url(endpoint) for endpoint in endpoints]
        self.client_port, metrics_port = run.take_ports(2)
        self.endpoint = f"127.0.0.1:{self.client_port}"
        access = api.SECURED[self.endpoint] = api.SECURED.get(self.endpoints[0].partition("://")[2])
        if access:
            scheme, self.flags = "https", [*tls_flags(run), *flags]
        self.client_url = f"{scheme}://{self.endpoint}"
        self.metrics_url = f"http://127.0.0.1:{metrics_port}"
        self.log_path = os.path.join(run.folder, f"{name}-{self.client_port}.log")
        self.api = api.Api(self.endpoint)  # with TLS only under the profile
        self.environment: dict[str, str] = run.environment()
        self.process: subprocess.Popen[bytes] | None = None

    def launch(self) -> "Proxy":
        """Starts the process and waits until it listens. No member has to answer."""
        assert not self.alive()
        with open(self.log_path, "ab") as log:
            self.process = self.run.spawn(
                [self.run.binary, "proxy", "--endpoints", ",".join(self.endpoints), "--listen-client-urls", self.client_url,
                 "--listen-metrics-urls", self.metrics_url, *self.flags], env=self.environment, stdout=log, stderr=log)
        self.wait_for("/livez")
        return self

    def start(self) -> "Proxy":
        """Starts the process and waits until it has a member and `api` is connected."""
        self.launch().wait_for("/readyz")
        if self.api.access or self.client_url.startswith("http:"):
            grpc.channel_ready_future(self.api.channel).result(60)
        return self

    def wait_for(self, page: str, seconds: float = 60) -> None:
        def answers() -> bool:
            if not self.alive():
                raise cluster.Failure(f"{self.name} has exited:\n{self.log()[-2000:]}")
            return bool(cluster.http_get(self.metrics_url + page)[0] == 200)
        cluster.wait_until(f"{page} of {self.name}", answers, seconds)

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def send(self, number: int) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.send(signal.SIGCONT)

    def stop(self, number: int = signal.SIGTERM, seconds: float = 60) -> int:
        """Returns the exit status."""
        assert self.process is not None
        self.send(number)
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise cluster.Failure(f"{self.name} did not exit within {seconds} s of signal {number}") from None

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def log(self) -> str:
        with open(self.log_path, encoding="utf-8", errors="replace") as file:
            return file.read()

    def metrics(self) -> dict[str, float]:
        """Every sample, by its name with labels."""
        status, page = cluster.http_get(self.metrics_url + "/metrics", 30)
        if status != 200:
            raise cluster.Failure(f"/metrics of {self.name}: {status} {page}\n{self.log()[-2000:]}")
        return {name: float(value) for name, value in re.findall(r"(?m)^([^#\s].*) (\S+)$", page)}

    def metric(self, name: str) -> float:
        """The sum over all labels. A missing metric is a failure."""
        values = [value for sample, value in self.metrics().items() if sample.partition("{")[0] == name]
        if not values:
            raise cluster.Failure(f"{self.name} has no metric {name}")
        return sum(values)

    def active(self) -> str | None:
        """HOST:PORT of the member in use."""
        for sample, value in self.metrics().items():
            found = re.match(r'synod_proxy_endpoint_active\{.*endpoint="(?:\w+://)?([^"]+)"', sample)
            if found and value == 1:
                return found[1]
        return None
