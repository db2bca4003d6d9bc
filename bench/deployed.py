"""Three members with the settings and certificates that `synod init` writes, and its user `app`.

etcd reads the same variables, so it gets the same certificates, users and permissions.
"""
import pathlib
import shutil
import subprocess

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import etcd_api as api
import generators
import grpc  # type: ignore[import]

HOSTS = {"m1": "127.0.0.1", "m2": "127.0.0.2", "m3": "127.0.0.3"}
PREFIX = "app/"  # which the user app may read and write
SYNOD_ONLY = ("ETCD_INITIAL_CLUSTER_STATE", "ETCD_ROOT_PASSWORD_HASH_FILE", "ETCD_SETTINGS_STAMP")


class Deployed(systems.System):
    def __init__(self, run: cluster.Run, name: str, extra: tuple[str, ...] = ()) -> None:
        self.run, self.name = run, name
        self.folder = pathlib.Path(run.folder, f"deployed-{name}")
        self.ca = self.folder / "secrets/client-ca.crt"
        self.port, peer_port, self.metrics_port, self.http_port = run.take_ports(4)
        self.endpoints = ",".join(f"https://{host}:{self.port}" for host in HOSTS.values())
        self.synod("init", str(self.folder), *(f"{member}={host}" for member, host in HOSTS.items()))
        with open(self.folder / "cluster.yaml", "a", encoding="utf-8") as file:
            file.write(f"client-port: {self.port}\npeer-port: {peer_port}\nmetrics-port: {self.metrics_port}\n")
        self.synod("init", str(self.folder))
        flags = [*(f"--{setting}" for setting in run.arguments.given_settings), *([f"--engine={run.engine}"] if run.engine else [])]
        command = [*run.server, *flags, *extra] if name == "synod" else [run.arguments.etcd]
        self.processes = tuple(self.start_member(member, command) for member in HOSTS)
        if name == "synod":
            self.wait_for("/metrics")
            self.synod("apply", str(self.folder), "--bootstrap")
        self.wait_for("/health")
        if name == "etcd":
            self.create_users()

    def synod(self, *words: str) -> None:
        generators.run_tool(self.run, [self.run.binary, *words])

    def start_member(self, member: str, command: list[str]) -> subprocess.Popen[bytes]:
        home = self.folder / member
        lines = (home / "synod.default").read_text().replace("/etc/synod", str(home)).splitlines()
        settings = dict(line.split("=", 1) for line in lines if line.startswith("ETCD_"))
        if self.name == "etcd":
            settings = {variable: value for variable, value in settings.items() if variable not in SYNOD_ONLY}
            # etcd recommends this for production. On a shared port, its gRPC goes through a slower HTTP server.
            settings["ETCD_LISTEN_CLIENT_HTTP_URLS"] = f"https://{HOSTS[member]}:{self.http_port}"
        environment = {**self.run.environment(), **settings, "ETCD_DATA_DIR": str(home / "data")}
        with open(self.folder / f"{member}.log", "ab") as log:
            process: subprocess.Popen[bytes] = self.run.spawn(command, env=environment, stdout=log, stderr=log)
        return process

    def wait_for(self, path: str) -> None:
        def answers() -> bool:
            if any(process.poll() is not None for process in self.processes):
                raise cluster.Failure(f"a member has exited; see the logs in {self.folder}")
            return all(cluster.http_get(f"http://{host}:{self.metrics_port}{path}")[0] == 200 for host in HOSTS.values())
        cluster.wait_until(f"all members of {self.name} answer {path}", answers, pause=0.1)

    def create_users(self) -> None:
        """What `synod apply` does for Synod."""
        for words in (["user", "add", f"root:{self.password('root')}"], ["user", "grant", "root", "root"],
                      ["user", "add", f"app:{self.password('app')}"], ["role", "add", "app"],
                      ["role", "grant", "app", "readwrite", PREFIX, "--prefix"], ["user", "grant", "app", "app"], ["auth", "enable"]):
            self.synod(*words, f"--endpoints={self.endpoints}", f"--cacert={self.ca}", "--timeout=60s")

    def password(self, user: str) -> str:
        return (self.folder / f"secrets/{user}.password").read_text().strip()

    def bench_flags(self) -> list[str]:
        return ["--cacert", str(self.ca), "--user", f"app:{self.password('app')}", "--prefix", PREFIX]

    def connect(self, host: str) -> api.Api:
        return api.Api(f"{host}:{self.port}", credentials=grpc.ssl_channel_credentials(self.ca.read_bytes()))

    def metric(self, name: str) -> dict[str, float]:
        """Its value on each host."""
        return {host: systems.metrics(f"{host}:{self.metrics_port}")[name] for host in HOSTS.values()}

    def leader(self) -> str:
        return str(cluster.wait_until("a leader", lambda: next(
            (host for host, leads in self.metric("etcd_server_is_leader").items() if leads), None)))

    def stop(self) -> None:
        super().stop()
        shutil.rmtree(self.folder, ignore_errors=True)
