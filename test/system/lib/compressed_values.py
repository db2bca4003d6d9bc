"""Writes compressible values, reads them back, and measures the compression ratio."""
import random

import cluster
import etcd_api as api

KEYS, EDITIONS, SIZE = 60, 20, 6000
PREFIX = b"pods/"
ALL = {"key": PREFIX, "range_end": api.prefix_end(PREFIX)}
SNAPSHOTS = ["--snapshot-count", "200"]
PHYSICAL, LOGICAL = "etcd_mvcc_db_total_size_in_bytes", "synod_store_logical_bytes"
ENABLED, BACKLOG = "synod_store_compression_enabled", "synod_store_compression_backlog_bytes"


def key_of(number):
    return PREFIX + b"%04d" % number


def value_of(number, edition, size=SIZE):
    """Text that compresses to about a third. All values begin alike, and the editions of a key differ in the middle."""
    draw = random.Random(number)
    words = [draw.randbytes(4).hex() for _ in range(60)]
    text = ("k8s\0 pod " + " ".join(draw.choices(words, k=size // 9))).encode()
    return text[:size // 2] + b"edition %d" % edition + text[size // 2:]


def call(member, method, **fields):
    return getattr(member.api, method)(api.MESSAGES[api.METHODS[method][1]](**fields), timeout=60, wait_for_ready=True)


def metrics(member, *names):
    """All values come from one response, because a follower may apply a write between two."""
    _, body = cluster.http_get(member.client_url + "/metrics", 30)
    text = body.decode() if isinstance(body, bytes) else body
    values = dict(line.rsplit(" ", 1) for line in text.splitlines() if line.startswith(names))
    return [float(values[name]) for name in names]


def metric(member, name):
    return metrics(member, name)[0]


def ratio(member):
    cluster.wait_until(f"an empty backlog at {member.name}", lambda: metric(member, BACKLOG) == 0)
    logical, physical = metrics(member, LOGICAL, PHYSICAL)
    return logical / physical


def write(member, editions):
    """Returns the revision at the end of each edition."""
    return [max(call(member, "Put", key=key_of(number), value=value_of(number, edition)).header.revision for number in range(KEYS))
            for edition in editions]


def has_edition(member, edition, revision=0):
    found = [(kv.key, kv.value) for kv in call(member, "Range", revision=revision, **ALL).kvs]
    return found == [(key_of(number), value_of(number, edition)) for number in range(KEYS)]
