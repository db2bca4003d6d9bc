#!/usr/bin/python3
"""Programs that were written for ZooKeeper, on three members that are killed under their load: Curator's recipes,
Kafka 3.9 with three brokers, and ClickHouse with a replicated table. Curator goes through all engines.
With --real the same runs on ZooKeeper."""
import itertools
import json
import logging
import os
import subprocess
import sys
import threading
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import engine_rounds
import foreign
from kazoo.client import KazooClient
from zookeeper_real import Ensemble

CLICKHOUSE = "/usr/sbin/clickhouse-server"


def start(run, name, command, **options):
    with open(os.path.join(run.folder, f"{name}.log"), "a") as log:
        return run.spawn(command, **{"stdout": log, "stderr": log, **options})


class Driver:
    """A Java program of foreign/, which answers each line, and the end of its input, within a deadline of its own."""

    def __init__(self, run, command):
        self.process = start(run, "driver", command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, what, line=""):
        if line is None:
            self.process.stdin.close()
        elif self.process.poll() is None:
            print(line, file=self.process.stdin, flush=True)
        said = self.process.stdout.readline().strip()
        if not said.startswith("ok "):
            raise cluster.Failure(f"{what}: {said or 'see driver.log'}")
        cluster.say(f"  ok      {what}: {said[3:]}")


def curator(run, ensemble):
    driver = Driver(run, [*foreign.java("curator"), "Recipes", ensemble.addresses])
    driver.ask("all recipes run")
    flags = ["--endpoints", ",".join(server.endpoint for server in ensemble.servers)]
    for engine in ["ZooKeeper"] * 3 if run.arguments.real else engine_rounds.rounds(run, flags):
        driver.ask(f"under {engine}")
        with ensemble.without():
            driver.ask("without the leader")
    for server in ensemble.servers:
        with ensemble.without(server):
            driver.ask(f"without {server.address}")
    ensemble.kill()
    ensemble.start()
    driver.ask("after all were killed at once")
    driver.ask("in the end", None)


def kafka(run, ensemble):
    java, ports = foreign.java("kafka"), run.take_ports(3)

    def broker(number):
        settings = {"broker.id": number, "listeners": f"PLAINTEXT://127.0.0.1:{ports[number]}", "log.dirs": f"broker{number}",
                    "zookeeper.connect": f"{ensemble.addresses}/kafka", "zookeeper.connection.timeout.ms": 120000,
                    "log.cleaner.enable": "false", "auto.create.topics.enable": "false"}
        return start(run, f"broker{number}", [*java, "kafka.Kafka", "/dev/null",
                                              *(f"--override={name}={value}" for name, value in settings.items())])

    def controller():
        data, stat = tree.retry(tree.get, "/kafka/controller")
        return json.loads(data)["brokerid"], stat.ephemeralOwner

    brokers = [broker(number) for number in range(3)]
    driver = Driver(run, [*java, "Messages", ",".join(f"127.0.0.1:{port}" for port in ports)])
    driver.ask("three brokers", 3)
    tree = KazooClient(ensemble.addresses, timeout=30, command_retry={"max_tries": 12})
    tree.start(60)
    first = controller()
    for _ in range(2):
        with ensemble.without():
            driver.ask("without the leader", 3)
    if controller() != first:
        raise cluster.Failure("Kafka's controller lost its session")
    brokers[first[0]].kill()
    with ensemble.without():
        driver.ask("without the leader and Kafka's controller", 2)
    broker(first[0])
    driver.ask("that broker is back", 3)
    driver.ask("nothing is lost", None)


class ClickHouse:
    def __init__(self, run, ensemble, name):
        self.name = name
        self.port, between, native = run.take_ports(3)
        nodes = "".join(f"<node><host>127.0.0.1</host><port>{server.port}</port></node>" for server in ensemble.servers)
        settings = os.path.join(run.folder, f"{name}.xml")
        with open(settings, "w") as file:
            file.write(f"""<yandex><logger><level>information</level><console>1</console></logger>
                <listen_host>127.0.0.1</listen_host><http_port>{self.port}</http_port><path>{run.folder}/{name}/</path>
                <interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>{between}</interserver_http_port>
                <mark_cache_size>10000000</mark_cache_size><timezone>UTC</timezone><zookeeper>{nodes}</zookeeper>
                <tcp_port>{native}</tcp_port>
                <profiles><default/></profiles><quotas><default/></quotas><users><default><password/><profile>default</profile>
                <quota>default</quota><networks><ip>127.0.0.1</ip></networks></default></users></yandex>""")
        start(run, name, [CLICKHOUSE, f"--config-file={settings}"])
        self.until(f"CREATE TABLE t (n UInt64) ENGINE = ReplicatedMergeTree('/tables/t', '{name}') ORDER BY n "
                   "SETTINGS zookeeper_session_expiration_check_period = 1")

    def ask(self, query):
        """The words of the answer; None if it fails, which its log explains."""
        try:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(f"http://127.0.0.1:{self.port}/", query.encode(), 60) as answer:
                return answer.read().decode().split()
        except OSError:
            return None

    def until(self, query, *wanted):
        cluster.wait_until(f"{self.name}: {query} gives {wanted}", lambda: self.ask(query) == list(map(str, wanted)), 180, 0.3)


def clickhouse(run, ensemble):
    if not os.path.exists(CLICKHOUSE):
        raise cluster.Unavailable("clickhouse-server is not installed")
    replicas = [ClickHouse(run, ensemble, name) for name in ("one", "two")]
    stop, blocks = threading.Event(), []

    def insert():
        """Each block goes to both replicas, again and again if it fails: only the tree keeps it from counting twice."""
        for block in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
            for replica in run.random.sample(replicas, 2):
                replica.until(f"INSERT INTO t SELECT number + {block * 100} FROM numbers(100)")
            blocks.append(block)

    def goes_on(what):
        before = len(blocks)
        cluster.wait_until(f"inserts {what}", lambda: len(blocks) >= before + 20, 240)
        cluster.say(f"  ok      {what}: {len(blocks)} blocks")

    writer = threading.Thread(target=insert)
    writer.start()
    goes_on("at first")
    for victim in (None, None, *ensemble.servers):
        with ensemble.without(victim):
            goes_on(f"without {victim.address if victim else 'the leader'}")
    stop.set()
    writer.join()
    for replica in [*replicas, ClickHouse(run, ensemble, "late")]:
        replica.until("SELECT count(), uniqExact(n), max(n) + 1 FROM t", *[100 * len(blocks)] * 3)
        replica.until("SELECT max(level) > 0 FROM system.parts WHERE table = 't'", 1)
        cluster.say(f"  ok      replica {replica.name} has each row once, in merged parts")


def test(run):
    logging.disable()
    ensemble = Ensemble(run, synod=not run.arguments.real)
    for server in ensemble.servers:
        server.open_api()
    USERS[run.arguments.user](run, ensemble.start())


USERS = {user.__name__: user for user in (curator, kafka, clickhouse)}

if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--user", choices=USERS, required=True)
    parser.add_argument("--real", action="store_true", help="on a real ZooKeeper")
    cluster.main(test, parser.parse_args())
