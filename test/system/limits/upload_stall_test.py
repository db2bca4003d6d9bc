#!/usr/bin/python3
"""Unfinished requests of every protocol expire, return their memory, and are logged. Slow and idle clients stay."""
import os
import re
import socket
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import http2
import jute

PART = b"x" * 16000
SET = b"*3\r\n$4\r\nPING\r\n$100000\r\n"


def held(member):
    return float(re.search(r"^synod_front_input_bytes (\S+)", cluster.http_get(f"{member.client_url}/metrics", 60)[1], re.MULTILINE)[1])


def send(port, data):
    connection = socket.create_connection(("127.0.0.1", port), timeout=120)
    connection.sendall(data)
    return connection


def is_open(connection):
    connection.setblocking(False)
    try:
        return connection.recv(1) != b""
    except BlockingIOError:
        return True
    except ConnectionError:
        return False


def test(run):
    check = cluster.Checks()
    redis, zookeeper = run.take_ports(2)
    member = run.cluster(1, extra=["--front-threads=1", "--listen-redis-urls", f"redis://127.0.0.1:{redis}",
                                   "--listen-zookeeper-urls", f"http://127.0.0.1:{zookeeper}"]).start().members[0]
    session = jute.Connection(zookeeper)
    session.socket.sendall(struct.pack(">i", 100000) + PART)
    grpc = send(member.client_port, http2.START + http2.call(struct.pack(">BI", 0, 100000) + PART, end=False))
    post = b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n"
    stalled = {"ZooKeeper": session.socket, "Redis": send(redis, SET + PART), "JSON": send(member.client_port, post + PART)}
    slow = {"Redis": send(redis, SET + PART), "JSON": send(member.client_port, post + PART)}
    small = send(redis, SET)
    cluster.wait_until("the uploads are held", lambda: held(member) >= 6 * len(PART))

    def expired():
        for connection in slow.values():
            connection.sendall(b"x")
        return held(member) < 3 * len(PART) and not any(is_open(connection) for connection in stalled.values())
    cluster.wait_until("the four stalled uploads expire", expired, 120, 0.5)
    for name, connection in slow.items():
        check(f"a slow upload continues: {name}", is_open(connection))
    check("a small unfinished command stays", is_open(small))
    cluster.wait_until("the log names the limit and the client", lambda: re.search(r"upload-stall.*127\.0\.0\.1", member.log_tail(100)))
    grpc.close()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
