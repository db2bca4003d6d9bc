#!/usr/bin/python3
"""Consul's API in a rolling upgrade from the last release.

Writes are refused, with a remedy, until every member is upgraded. Until then a member can be rolled back.
Afterwards the old release refuses the data directory and a backup that has Consul data.
"""
import os
import sys

import cluster
import consul_cluster
from backup_test import tool
from upgrade_test import release


def test(run):
    check = cluster.Checks()
    old = run.arguments.old or release()
    made = consul_cluster.Synod(run)
    one, two, three = made.members

    def install(member, upgraded):
        member.stop()
        made.server = None if upgraded else [old, "serve"]
        member.flags = lambda: (consul_cluster.Member if upgraded else cluster.Member).flags(member)
        member.start()

    for member in made.members:
        install(member, upgraded=False)
    made.wait_healthy()
    for member in (one, two):
        install(member, upgraded=True)
        made.wait_healthy()
    reply = cluster.wait_until("a definite answer", lambda: (reply := one.http.put("kv/a", "1")).status == 500
                               and "leader" not in reply.text and reply)
    check("a write is refused while one member is old", "newer Synod on every member" in reply.text, reply.text)
    cluster.wait_until("the log names the old member", lambda: f"upgrade {three.name} first" in one.log_tail(1000))
    check.equal("a read finds nothing", one.http.get("kv/a").status, 404)
    install(two, upgraded=False)
    made.wait_healthy()
    check("a member can still be rolled back", two.healthy())

    for member in (two, three):
        install(member, upgraded=True)
        made.wait_healthy()
    made.wait_ready()
    check.equal("a write succeeds after the last upgrade", one.http.put("kv/a", "1").text, "true")

    backup = os.path.join(run.folder, "backup.db")
    tool(run, run.binary, "snapshot", "save", backup, "--endpoints", one.endpoint)
    refusal = tool(run, old, "snapshot", "restore", backup, "--data-dir", os.path.join(run.folder, "restored"), fails=True)
    check("the old release refuses the backup", "newer" in refusal or "not supported" in refusal, refusal)
    install(two, upgraded=False)
    cluster.wait_until("the old release exits", lambda: not two.alive())
    check("it refuses the data directory", "newer" in two.log_tail(1), two.log_tail())
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
