"""What soak_test.py runs: three members with TLS and authentication, an archiver, an agent, and the operator's commands."""
import contextlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import time

import archives
import cluster
import soak_clients
from consul_clients import Program, write
from fault_proxy import FaultProxy
from tls_setup import Authority, openssl, peer_flags

QUOTA = 4 << 20
CERTIFICATE_LIFE_S = 1200
BACKDATED_S = 200  # more than any clock is set back
PATIENCE_S = 120
ROOT = "root:root-password"


class ShortAuthority(Authority):
    """Issues certificates whose life is given in seconds. A renewal keeps the key."""

    def __init__(self, folder):
        super().__init__(folder, "ca")
        self.expiry = {}
        write(self.file("index", "txt"), "")
        write(self.file("ca", "cnf"), f"[ca]\ndefault_ca=own\n[own]\ndatabase={self.file('index', 'txt')}\nrand_serial=yes\n"
              f"new_certs_dir={folder}\ndefault_md=sha256\nunique_subject=no\npolicy=names\ncopy_extensions=copy\n"
              "[names]\ncommonName=supplied\n")

    def renew(self, name, expiry=None, age=BACKDATED_S):
        if name not in self.expiry:
            openssl("req", "-new", *self.fresh_key(name), "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1",
                    "-out", self.file(name, "csr"))
        self.expiry[name] = int(expiry or time.time() + CERTIFICATE_LIFE_S)
        start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(when)) for when in (time.time() - age, self.expiry[name]))
        openssl("ca", "-batch", "-notext", "-config", self.file("ca", "cnf"), "-cert", self.path, "-keyfile", self.key,
                "-in", self.file(name, "csr"), "-startdate", start, "-enddate", end, "-out", self.file(name, "next"))
        os.rename(self.file(name, "next"), self.file(name))

    def is_served(self, name, port):
        """Whether a new connection to the port gets the newest certificate of that name."""
        context = ssl.create_default_context(cafile=self.path)
        context.load_cert_chain(self.file(name), self.file(name, "key"))
        with (contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 10) as plain,
              context.wrap_socket(plain, server_hostname="127.0.0.1") as secure):
            return ssl.cert_time_to_seconds(secure.getpeercert()["notAfter"]) == self.expiry[name]
        return False


class Member(cluster.Member):
    """Serves all four protocols, and only over TLS. Its certificates are NAME-peer and NAME-server."""

    def __init__(self, made, index, authority, proxy):
        super().__init__(made, index)
        self.api.close()
        self.authority = authority
        self.zk_port, self.redis_port, self.consul_port, proxy_port = made.run.take_ports(4)
        # To tell the dialers apart, the proxy would read all sockets of the machine, which stalls every link on a busy one.
        proxy.listen(self.name, self.peer_port, proxy_port, "peers")
        self.advertised = f"http://127.0.0.1:{proxy_port}"
        self.client_url, self.peer_url, self.advertised = (
            url.replace("http:", "https:") for url in (self.client_url, self.peer_url, self.advertised))
        self.restarts, self.started = 0, 0.0
        self.clock = f"{self.data}.clock"
        for kind in "peer", "server":
            authority.renew(f"{self.name}-{kind}")

    def flags(self):
        server = f"{self.name}-server"
        return [*super().flags(), *peer_flags(self.authority, f"{self.name}-peer"),
                "--cert-file", self.authority.file(server), "--key-file", self.authority.file(server, "key"),
                f"--listen-zookeeper-urls=zks://127.0.0.1:{self.zk_port}", f"--listen-redis-urls=rediss://127.0.0.1:{self.redis_port}",
                f"--listen-consul-urls=https://127.0.0.1:{self.consul_port}"]

    def recent_restarts(self):
        """How many in a row were less than 90 s apart. From the third, the status distrusts the member for up to 90 s."""
        return self.restarts if time.monotonic() < self.started + 95 else 0

    def start(self, *extra):
        self.restarts, self.started = self.recent_restarts() + (self.process is not None), time.monotonic()
        variables = archives.wrong_clock(self.cluster.run, self.clock)
        run, server = self.cluster.run, self.cluster.run.server
        run.server = ["env", *(f"{name}={value}" for name, value in variables.items()), *server]
        try:
            super().start(*extra)
        finally:
            run.server = server


class Status:
    """One answer of `synod status --json`."""

    def __init__(self, done):
        self.code = done.returncode
        self.document = json.loads(done.stdout) if done.stdout.strip() else {}
        verdict = self.document.get("verdict", {})
        self.text = verdict.get("text", done.stderr.strip())
        self.warnings = verdict.get("findings", [])
        self.notices = self.document.get("notices", [])
        self.serves = self.code in (0, 1) and bool(verdict)
        self.safe = self.serves and verdict["failures_tolerated"] >= 1
        self.covered_ms = (self.document.get("backup", {}).get("archive") or {}).get("covered_ms", 0)
        self.reports = [member["report"] for member in self.document.get("members", []) if member.get("report")]

    def __str__(self):
        return "\n".join([f"exit code {self.code}: {self.text}",
                          *(f"    {one['kind']}: {one['text']}. {one['advice']}" for one in self.warnings + self.notices)])


class Site:
    def __init__(self, run):
        self.run = run
        os.makedirs(folder := os.path.join(run.folder, "tls"))
        self.authority = ShortAuthority(folder)
        self.proxy = FaultProxy(run)
        self.members = self.new_members("cluster", [0, 1, 2])
        self.restored, = self.new_members("restored", [3])
        self.agent_port, self.unused_port = run.take_ports(2)
        self.archive = archives.Archive(run)
        self.archiver = self.agent = self.last_status = None
        self.variables = {"SYNOD_ENDPOINTS": ",".join(member.client_url for member in self.members),
                          "SYNOD_CACERT": self.authority.path, "SYNOD_TIMEOUT": "20s"}

    def new_members(self, name, indexes):
        made = self.run.cluster(0, [f"--quota-backend-bytes={QUOTA}", "--auto-compaction-retention=60s", "--snapshot-count=300",
                                    "--bcrypt-cost=4"], name)
        made.machines = made.founders = made.members = [Member(made, index, self.authority, self.proxy) for index in indexes]
        return made.members

    def start(self):
        for member in self.members:
            member.start()
        cluster.wait_until("the cluster has started", lambda: self.status().safe, PATIENCE_S, 0.3)
        user = soak_clients.USER
        for command in (f"user add {ROOT}", "user grant root root", f"user add {user}:{soak_clients.PASSWORD}", f"role add {user}",
                        f"user grant {user} {user}"):
            self.must(*command.split(), repeated="already exists")
        self.must("role", "grant", user, "readwrite", "", "--prefix")
        self.token_file = write(os.path.join(self.run.folder, "token"), soak_clients.TOKEN)
        self.must("user", "token", "add", user, "--secret-file", self.token_file, repeated="already")
        self.variables["SYNOD_USER"] = ROOT
        self.must("auth", "enable")
        self.start_archiver()
        self.start_agent()

    def start_archiver(self):
        self.archiver = self.archive.follow([member.client_url for member in self.members], "--flush-interval=1s", "--base-every=1m",
                                            "--retain=2m", "--cacert", self.authority.path, "--user", ROOT)

    def start_agent(self):
        self.agent = Program(self.run, "agent", [
            self.run.binary, "agent", "--node=host", "--advertise-consul-address=127.0.0.1", "--data-dir=agent", "--dns-port=-1",
            f"--http-port={self.agent_port}", "--cacert", self.authority.path, "--token-file", self.token_file,
            "--join", ",".join(f"https://127.0.0.1:{member.consul_port}" for member in self.members)])

    def synod(self, *words):
        """Runs a command in the operator's environment. Past expired server certificates, the operator skips verification."""
        variables = dict(self.variables)
        if any(self.authority.expiry[f"{member.name}-server"] < time.time() + 5 for member in self.members):
            variables["SYNOD_INSECURE_SKIP_TLS_VERIFY"] = "true"
        return subprocess.run([self.run.binary, *words], env={**self.run.environment(), **variables}, cwd=self.run.folder, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=300, check=False)

    def must(self, *words, repeated=None):
        """Repeats a command until it succeeds, or says `repeated` because an attempt that timed out took effect."""
        end = time.monotonic() + PATIENCE_S
        while (done := self.synod(*words)).returncode != 0 and not (repeated and repeated in done.stderr):
            if done.returncode == 2 or time.monotonic() > end:
                raise cluster.Failure(f"`synod {' '.join(words)}` exits with {done.returncode}: {done.stdout}{done.stderr}")
            time.sleep(1)
        return done.stdout

    def status(self):
        for member in self.members:
            if member.process.poll() not in (None, 0, -9, -15):
                raise cluster.Failure(f"{member.name} exited with status {member.process.returncode}:\n{member.log_tail()}")
        self.last_status = Status(self.synod("status", "--json", "--timeout=3s"))
        return self.last_status

    @contextlib.contextmanager
    def restored_archive(self):
        """Yields a member of another cluster, which has the newest state in the archive."""
        member, path = self.restored, os.path.join(self.run.folder, "exported.db")
        done = self.archive.command("export", "--as-of=latest", path)
        if done.returncode != 0:
            raise cluster.Failure(f"the archive cannot be exported: {done.stderr}")
        self.must("snapshot", "restore", path, "--data-dir", member.data, "--name", member.name,
                  "--initial-cluster", f"{member.name}={member.advertised}", "--initial-advertise-peer-urls", member.advertised)
        member.start()
        yield member
        member.kill()
        shutil.rmtree(member.data)
