"""Runs Patroni and PostgreSQL on Consul's API, and checks that there is only one primary."""
import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import time

import cluster
import consul_programs
from consul_clients import Program, eventually, read, write

try:
    import psycopg2
except ImportError:
    psycopg2 = None

check = cluster.Checks()

TTL = 20  # Patroni's minimum. It requests a session TTL of half of this, and relies on the session to live twice as long.
SETTINGS = {"ttl": TTL, "loop_wait": 2, "retry_timeout": 9, "synchronous_mode": True, "synchronous_mode_strict": True,
            "postgresql": {"use_pg_rewind": True, "parameters": {"shared_buffers": "16MB", "unix_socket_directories": ""}}}
# PostgreSQL refuses to run as root. Changing the user clears the parent-death signal, so it is set again.
UNPRIVILEGED = [] if os.geteuid() else ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL"]


class Node:
    """Patroni and its PostgreSQL server."""

    def __init__(self, run, name, balancer, **settings):
        self.run, self.name, self.balancer = run, name, balancer
        self.port, api_port = run.take_ports(2)
        self.folder = os.path.join(run.folder, name)
        self.program = None
        self.primary_periods = []  # [first, last] times between which the server was certainly a primary
        self.config = write(os.path.join(self.folder, "patroni.yml"), json.dumps({
            "scope": "demo", "name": name, "watchdog": {"mode": "off"},
            "restapi": {"listen": f"127.0.0.1:{api_port}", "connect_address": f"127.0.0.1:{api_port}"},
            "consul": {"host": balancer.consul_address, "register_service": True, "service_check_interval": "1s", **settings},
            "bootstrap": {"dcs": SETTINGS, "initdb": ["data-checksums", "no-sync", {"locale": "C"}, {"auth": "trust"}]},
            "postgresql": {"listen": f"127.0.0.1:{self.port}", "connect_address": f"127.0.0.1:{self.port}",
                           "data_dir": f"{self.folder}/data", "bin_dir": consul_programs.postgresql(), "pgpass": f"{self.folder}/pgpass",
                           "basebackup": {"checkpoint": "fast"},
                           "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}}}))
        if UNPRIVILEGED:
            shutil.chown(self.folder, 65534, 65534)

    def start(self):
        self.program = Program(self.run, self.name, [*UNPRIVILEGED, *consul_programs.patroni(), self.config], HOME=self.folder)

    def kill(self):
        """Kills Patroni and the server, as a machine failure would."""
        if self.program:
            self.program.kill()
        with contextlib.suppress(OSError, IndexError):
            pid = read(f"{self.folder}/data/postmaster.pid").split()[0]
            if os.path.samefile(f"/proc/{pid}/cwd", f"{self.folder}/data"):
                os.kill(int(pid), signal.SIGSTOP)
                for process in (*read(f"/proc/{pid}/task/{pid}/children").split(), pid):
                    os.kill(int(process), signal.SIGKILL)
                os.remove(f"{self.folder}/data/postmaster.pid")  # a zombie with this ID would prevent a restart

    @contextlib.contextmanager
    def connect(self):
        with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres", connect_timeout=10)) as connection:
            connection.autocommit = True
            yield connection.cursor()

    def query(self, statement):
        """The first column of the result; None if the server does not answer."""
        with contextlib.suppress(psycopg2.Error), self.connect() as cursor:
            cursor.execute(statement)
            return [row[0] for row in cursor]
        return None

    def observe(self):
        """A primary becomes a replica only by a restart, so it was a primary between any two such answers on one connection."""
        period = None
        with contextlib.suppress(psycopg2.Error), self.connect() as cursor:
            for _ in range(40):
                asked = time.monotonic()
                cursor.execute("SELECT pg_is_in_recovery()")
                if not cursor.fetchone()[0]:
                    if period is None:
                        self.primary_periods.append(period := [time.monotonic()] * 2)
                    period[1] = max(period[1], asked)
                time.sleep(0.05)


class Database:
    def __init__(self, made, nodes):
        self.made, self.nodes = made, nodes
        self.ids, self.acknowledged = itertools.count(), []

    def insert(self, node):
        """There is a writer for each server, so a second primary would receive writes too."""
        with contextlib.suppress(psycopg2.Error), node.connect() as cursor:
            for _ in range(20):
                row = next(self.ids)
                cursor.execute("INSERT INTO rows VALUES (%s)", [row])
                if not cursor.connection.notices:  # a warning means that the wait for the replica was cancelled
                    self.acknowledged.append(row)
                time.sleep(0.05)

    def primary(self, other_than=None):
        return cluster.wait_until("a primary", lambda: next(
            (n for n in self.nodes if n is not other_than and n.query("SELECT pg_is_in_recovery()") == [False]), None), 180, 0.2)

    def wait_writes(self):
        target = len(self.acknowledged) + 10
        cluster.wait_until("acknowledged inserts", lambda: len(self.acknowledged) >= target, 180, 0.1)

    def get(self, path):
        reply = self.made.living()[0].http.get(path)
        return reply.json() if reply.status == 200 else []

    def synchronous_standby(self, primary):
        """The replica that Patroni may promote, once PostgreSQL and Patroni's /sync key agree on it."""
        names = primary.query("SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'")
        state = self.get("kv/service/demo/sync?raw") or {}
        return next((n for n in self.nodes if [n.name] == names == [state.get("sync_standby")] and state["leader"] == primary.name), None)

    def wait_healthy(self, when):
        primary = self.primary()
        eventually(check, f"{when}: two replicas stream from {primary.name}",
                   lambda: primary.query("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"), [2], 180)
        cluster.wait_until("a synchronous standby", lambda: self.synchronous_standby(primary), 120, 0.2)
        self.check_services(when, primary, [node for node in self.nodes if node is not primary])
        return primary

    def check_services(self, when, primary, replicas):
        eventually(check, f"{when}: the passing services are the primary and its replicas",
                   lambda: [sorted({e["Service"]["Port"] for e in self.get(f"health/service/demo?passing&tag={tag}")})
                            for tag in ("primary", "replica")], [[primary.port], [node.port for node in replicas]])


def check_history(database):
    stored = set(database.primary().query("SELECT id FROM rows"))
    check.equal(f"none of {len(database.acknowledged)} acknowledged inserts is lost", set(database.acknowledged) - stored, set())
    check_exclusive("primaries", [(node.name, *period) for node in database.nodes for period in node.primary_periods])


def check_exclusive(what, periods):
    """Each period is (server, first, last). The role must have moved at least once."""
    overlaps = [(a, b) for a, b in itertools.combinations(periods, 2) if a[0] != b[0] and a[1] <= b[2] and b[1] <= a[2]]
    check(f"never two {what} in {sum(last - first for _, first, last in periods):.0f} s of observation",
          len({name for name, _, _ in periods}) > 1 and not overlaps, overlaps[:3])


def require_programs(run):
    if psycopg2 is None:
        raise cluster.Unavailable("psycopg2 is not installed: run `script/deps nightly`, or install the package python3-psycopg2")
    consul_programs.postgresql()
    for path in (consul_programs.patroni()[0], run.folder):
        if subprocess.run([*UNPRIVILEGED, "test", "-x", path], check=False).returncode:
            raise cluster.Unavailable(f"PostgreSQL runs as the user nobody, who cannot access {path}: use a checkout that all can read")
