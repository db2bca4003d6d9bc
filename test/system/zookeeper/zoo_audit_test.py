#!/usr/bin/python3
"""An audit log that zoo.cfg or a JVM option asks for is kept, with every change and who made it."""
import json
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from jute import OPEN, Connection
from zoo_cfg import Server

CHANGES = [("create", None, "/pay", "OK"), ("multi", "create", "/pay/slip-0000000000", "OK"), ("multi", "setData", "/pay", "OK"),
           ("setACL", None, "/pay", "OK"), ("setData", None, "/pay", "PermissionDenied")]


def audited(server):
    """The lines that a few changes leave."""
    client = Connection(server.start().wait().port)
    client.pipeline(("auth", 0, "digest", "clerk:secret"), ("create", "/pay", b"", OPEN, 0),
                    ("multi", [("create", "/pay/slip-", b"", OPEN, 2), ("setData", "/pay", b"x", -1)]),
                    ("setACL", "/pay", [(1, "world", "anyone")], -1), ("setData", "/pay", b"y", -1))
    server.process.terminate()
    server.process.wait()
    lines = [json.loads(line) for line in server.log().splitlines() if line.startswith("{")]
    return [line for line in lines if line["msg"] == "audit" and line.get("name", "").startswith("/")]


def test(run):
    check = cluster.Checks()
    for server in (Server(run, "file", ["audit.enable=true"]),
                   Server(run, "jvm", [], variables={"SERVER_JVMFLAGS": "-Dzookeeper.audit.enable=true"})):
        lines = audited(server)
        check.equal(f"{server.data.name}: every change has a line",
                    [(line["command"], line.get("operation"), line["name"], line["outcome"]) for line in lines], CHANGES)
        check.equal("with the client's name, and no hash", {line.get("identities") for line in lines}, {"digest:clerk"})
    check.equal("audit.enable=false logs none", audited(Server(run, "off", ["audit.enable=false"])), [])
    quiet = Server(run, "quiet", ["audit.enable=true"])
    quiet.flags.append("--log-level=warn")
    check("a log level that would drop the lines is refused", "audit.enable=true" in quiet.refusal(), quiet.log())
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
