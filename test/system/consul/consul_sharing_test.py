#!/usr/bin/python3
"""Blocking queries share an encoded answer if they ask the same with the same permissions, and never otherwise."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from consul_admin import Admin
from consul_wire import Connection, block

COPIES = 10


def shared(member):
    metrics = cluster.http_get(member.client_url + "/metrics", 30)[1]
    return int(re.search(r"(?m)^synod_consul_blocking_queries_shared_total (\d+)", metrics)[1])


def read(member, target):
    connection = Connection(member.consul_port)
    response = connection.send("GET", target).receive()
    connection.close()
    return response


def wake(check, member, root, change, targets, different):
    """Blocks copies of each target, and compares their answers with those of plain reads."""
    before = shared(member)
    index = max(root.get(target.removeprefix("/v1/").partition("?")[0] + "?recurse").index for target in targets)
    waiting = block(member, [f"{target}&index={index}&wait={60 + n}s" for n in range(COPIES) for target in targets])
    change()
    answers = [connection.receive() for connection in waiting]
    for connection in waiting:
        connection.close()
    expected = [read(member, target).body for target in targets]
    check.equal(f"{targets[0][:20]} has different answers", len(set(expected)), different)
    check.equal("each waiter gets its own answer", [answer.body for answer in answers], expected * COPIES)
    count = shared(member) - before  # on a busy machine, an answer can expire before all have it
    check("equal waiters share", 0 < count <= len(waiting) - different, f"{count} of {len(waiting)}")


def test(run):
    check = cluster.Checks()
    member = consul_cluster.Synod(run, 1, ["--bcrypt-cost", "4"]).start().members[0]
    admin = Admin(run, member)
    admin.add_user("root")
    admin.add_user("all", ("read", "_consul/"), ("read", "app/"))
    admin.add_user("some", ("read", "_consul/service/"), ("read", "_consul/node/a"), ("read", "app/a"))
    admin.add_user("writer", ("readwrite", "_consul/session/127"))
    for twin, role in (("twin", "all"), ("rival", "writer")):
        admin("user", "add", f"{twin}:password")
        admin("user", "grant", twin, role)
    token = {user: admin.add_token(user)["secret"] for user in ("root", "all", "twin", "some", "writer", "rival")}
    admin("auth", "enable")
    admin.user = "root:password"
    root = admin.client(token["root"])

    def register(node, port):
        root.put("catalog/register", {"Node": node, "Address": "127.0.0.9", "Service": {"Service": "web", "Port": port, "Tags": [node]}})

    for node in "ab":
        register(node, 80)
        root.put(f"kv/app/{node}", "first")
    variants = [f"token={token[user]}" for user in ("all", "twin", "some")]
    more = [f"{variants[0]}&{option}" for option in ("tag=b", "pretty")]
    wake(check, member, root, lambda: register("a", 81), [f"/v1/health/service/web?{one}" for one in variants + more], 4)
    wake(check, member, root, lambda: root.put("kv/app/a", "second"), [f"/v1/kv/app/?recurse&{one}" for one in variants], 2)

    own = admin.client(token["writer"])
    own.put("session/create").json()
    admin("user", "revoke", "writer", "writer")
    admin("user", "revoke", "rival", "writer")
    wake(check, member, root, lambda: root.put("session/create"),
         [f"/v1/session/list?token={token[user]}" for user in ("writer", "rival")], 2)

    target = f"/v1/kv/app/?recurse&index=1&token={token['some']}"
    check.equal("a user sees its key", len(read(member, target).json()), 1)
    admin("role", "grant", "some", "read", "app/b")
    check.equal("and at once one that it was granted", len(read(member, target).json()), 2)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
