#!/usr/bin/python3
"""The manual's grant for the ZooKeeper subtree /web covers that subtree, and no sibling whose name begins the same."""
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute

NO_AUTH = -102
PAGE = pathlib.Path(cluster.ROOT, "doc/operations/authentication.md")


def test(run):
    check = cluster.Checks()
    made = run.cluster(size=1, extra=["--bcrypt-cost=4"])
    member = made.members[0]
    jute.start(member)
    made.wait_ready()
    example, = re.findall(r"<!-- run by: test/system/security/subtree_grant_test.py -->\n\n((?:    .*\n)+)",
                          PAGE.read_text(encoding="utf-8"))
    setup = ["synod user add web:pw", "synod user add root:pw", "synod user grant root root"]
    for line in (*setup, *example.splitlines(), "synod auth enable"):
        subprocess.run([run.binary, *line.split()[1:], "--endpoints", member.endpoint, "--timeout=60s"], check=True,
                       stdout=subprocess.DEVNULL)
    client = cluster.wait_until("a session", lambda: (one := jute.Connection(member.zk_port)).session and one)
    check.equal("the login", client("auth", 0, "synod", "web:pw").error, 0)
    for path, error in (("/web", 0), ("/web/a", 0), ("/web/a/b", 0), ("/webhooks", NO_AUTH), ("/web-old", NO_AUTH), ("/web0", NO_AUTH)):
        check.equal(f"create and list {path}",
                    [client("create", path, "", jute.OPEN, 0).error, client("getChildren", path, False).error], [error] * 2)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
