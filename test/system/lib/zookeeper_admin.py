"""Connects to a ZooKeeper server, and reads its four-letter words and its AdminServer."""
import json
import re

import cluster
from kazoo.client import KazooClient
from zookeeper_real import word


def connect(address, **options):
    client = KazooClient(address, timeout=100, **options)
    client.start(120)
    return client


def monitor(server):
    return dict(re.findall(r"(?m)^zk_(\w+)\t(.*)", word(server.port, "mntr")))


def command(server, name):
    return json.loads(cluster.http_get(f"http://127.0.0.1:{server.admin}/commands/{name}", 60)[1])
