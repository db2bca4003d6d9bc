#!/usr/bin/python3
"""Consul's state in /status.json, `synod status`, the metrics and the dashboard's listings.

With --browser, also the page itself in Chromium. With --keep, its screenshots stay.
"""
import base64
import concurrent.futures
import json
import os
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from consul_admin import put
from dashboard_page import MARKUP, Visit, ask
from tls_setup import command

HOSTILE = MARKUP + "\x1b[2J\u202e" + "W" * 300
FIGURES = {"keys": 5, "sessions": 4, "locks": 4, "locks_without_expiry": 2, "nodes": 5, "services": 3,
           "passing": 4, "warning": 1, "critical": 2}


def encode(text):
    return base64.b64encode(text.encode()).decode()


def names(rows, field="name"):
    return [base64.b64decode(row.get(field, "")).decode() for row in rows]


def post(member, path, token=None, **body):
    status, _, text = ask(member.client_port, path, json.dumps(body), **({"Authorization": token} if token else {}))
    return json.loads(text) if status == 200 else status


def listing(member, kind, prefix="", **more):
    return post(member, f"/synod/v1/consul/{kind}", prefix=encode(prefix), **more)


def wait_for(check, member, what, **figures):
    found = {}

    def holds():
        found.update(json.loads(ask(member.client_port, "/status.json")[2]).get("consul", {}))
        return figures.items() <= found.items()
    try:
        check(what, cluster.wait_until(what, holds, pause=0.2))
    except cluster.Failure as failure:
        raise cluster.Failure(f"{failure}: {found}") from None


def populate(m):
    """Returns the ID of the session that holds locks and never expires."""
    for name, status in (("a", "passing"), ("b", "warning"), ("c", "critical")):
        put(m, "agent/service/register", {"Name": "web", "ID": name, "Check": {"TTL": "1h", "Status": status}})
    put(m, "catalog/register", {"Node": HOSTILE, "Address": MARKUP, "Service": {"Service": HOSTILE},
                                "Check": {"Name": "down", "Status": "critical"}})
    put(m, "kv/app/large", bytes(100000))
    for body, keys in (({"Name": "timed", "TTL": "1h"}, ["app/leader"]), ({"Name": "checked", "Checks": ["service:a"]}, ["db/leader"]),
                       ({"Name": "idle"}, []), ({"Name": HOSTILE}, ["%3Cb%3Elock", "secret/lock"])):
        session = put(m, "session/create", body).json()["ID"]
        for key in keys:
            put(m, f"kv/{key}?acquire={session}", MARKUP)
    return session


def status(run, check, made):
    m1, m2, _ = made.members
    for member in (m1, m2):
        threading.Thread(target=member.http.get, args=["kv/none?index=999999&wait=10m"], kwargs={"timeout": 600}, daemon=True).start()
        wait_for(check, member, f"the figures of {member.name}", blocking_queries=1, **FIGURES)
    document = ask(m1.client_port, "/status.json")[2].decode()
    check("the status has no names", not any(name in document for name in ("web", "app/", "onerror", "timed")))
    cluster.wait_until("the cluster is healthy", lambda: command(run, run.binary, "status", "--endpoints", m1.endpoint)[0] == 0, pause=0.3)
    output = command(run, run.binary, "status", "--endpoints", m1.endpoint)[1]
    for text in ("keys 5, sessions 4, locks 4, blocking queries 2", "4 passing, 1 warning, 2 critical", "! 2 Consul locks are held"):
        check(f"synod status says: {text}", text in output, output)
    check("the metric agrees", b"\nsynod_consul_locks_without_expiry 2\n" in ask(m1.client_port, "/metrics")[2])


def listings(check, m, endless):
    keys = listing(m, "keys", "app/")["keys"]
    check.equal("keys are listed by prefix", names(keys, "key"), ["app/large", "app/leader"])
    check.equal("a large value is cut", (len(names(keys, "value")[0]), keys[0]["value_size"]), (1024, "100000"))
    check.equal("services are counted by health", listing(m, "services", "WE")["services"],
                [{"name": encode("web"), "instances": {"passing": 1, "warning": 1, "critical": 1}}])
    check.equal("nodes are listed", names(listing(m, "nodes")["nodes"]), ["127.0.0.1", HOSTILE, "m1", "m2", "m3"])
    found = listing(m, "sessions", limit=1)
    check.equal("the session that never expires comes first",
                ([(row["id"], row["locks"]) for row in found["sessions"]], found["more"]), ([(endless, "2")], True))
    check.equal("each session is listed once", len(listing(m, "sessions")["sessions"]), 4)
    for kind in ("keys", "services", "nodes", "sessions"):
        check.equal(f"no {kind} have an oversized prefix", listing(m, kind, "x" * 20000), {})


def page(visit):
    visit.browser.open(visit.made.members[0].client_url)
    visit.sees("the figures are shown", "#figures", r"^5\s+keys\s+4\s+sessions\s+4\s+locks\s+2\s+blocking.*2\s+critical")
    visit.sees("and the warning with its remedy", "#cautions", "2 Consul locks.*session/destroy")
    visit.act("to-data")
    for tab, pattern in (("consul-keys", rf"<b>lock locked\s+{MARKUP}.*app/\s+2 keys"),
                         ("consul-sessions", rf"{MARKUP}\\x1b\[2J\\u\{{202e.*never\s+<b>lock and 1 more"),
                         ("services", r"consul\s+3\s+0\s+0\s+web\s+1\s+1\s+1"),
                         ("nodes", rf"127.0.0.1\s+client\s+1\s+1\s+1\s+{MARKUP}.*member, alive")):
        visit.act(f"tab-{tab}")
        visit.sees(f"{tab} are listed as text", "#rows", pattern)
        visit.widths(tab)
    visit.check.equal("no name became markup, and the page threw nothing",
                      (visit.browser.evaluate("window.hit"), visit.browser.errors), (None, []))
    visit.browser.close()


def many(check, m):
    """More records than one step of the count, or one listing, visits."""
    for i in range(600):
        put(m, "catalog/register", {"Node": "rack", "Address": "127.0.0.2", "Service": {"Service": f"many-{i}"}})
    wait_for(check, m, "600 more instances are counted", passing=604, locks_without_expiry=2)
    found = listing(m, "services", "many", limit=1000)
    check.equal("a listing has at most 100 rows", (len(found["services"]), found["more"]), (100, True))
    for i in range(40):
        put(m, "txn", [{"KV": {"Verb": "set", "Key": f"many/{i}/{k}"}} for k in range(128)])
    more = [{"Node": "rack", "Address": "127.0.0.2", "Service": {"Service": f"zone-{i}"}} for i in range(4500)]
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda body: put(m, "catalog/register", body), more))


def permissions(check, m):
    grants = [("role/grant", {"name": "app", "perm": {"key": encode(key), "range_end": encode(end)}})
              for key, end in (("app/", "app0"), ("_consul/service/web", ""), ("_consul/node/127.0.0.1", ""))]
    for path, body in (("user/add", {"name": "root", "password": "r"}), ("user/add", {"name": "app", "password": "a"}),
                       ("role/add", {"name": "app"}), *grants, ("user/grant", {"user": "app", "role": "app"}),
                       ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        assert ask(m.client_port, f"/v3/auth/{path}", json.dumps(body))[0] == 200, path
    token = post(m, "/v3/auth/authenticate", name="app", password="a")["token"]
    check.equal("a user sees no sessions of others", listing(m, "sessions", token=token), {})
    root = post(m, "/v3/auth/authenticate", name="root", password="r")["token"]
    post(m, "/v3/auth/role/grant", root, name="app", perm={"key": encode("_consul/session/127.0.0.1")})
    token = post(m, "/v3/auth/authenticate", name="app", password="a")["token"]
    for kind, field, wanted in (("keys", "key", ["app/large", "app/leader"]), ("services", "name", ["web"]),
                                ("nodes", "name", ["127.0.0.1"]), ("sessions", "first_lock", ["", "", "", "app/leader"])):
        check.equal(f"{kind} need a login", listing(m, kind), 400)
        check.equal(f"a user sees the {kind} that it may read", sorted(names(listing(m, kind, token=token)[kind], field)), wanted)
    check("a listing stops after 5,000 records", listing(m, "services", token=token).get("cut_short"))
    check.equal("keys without a permission are skipped, not visited", sorted(listing(m, "keys", token=token)), ["keys"])


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, extra=["--bcrypt-cost", "4"]).start()
    m = made.members[0]
    endless = populate(m)
    status(run, check, made)
    listings(check, m, endless)
    if run.arguments.browser:
        page(Visit(run, check, made))
    many(check, m)
    put(m, f"session/destroy/{endless}")
    wait_for(check, m, "the remedy ends the warning", locks_without_expiry=0, findings=[])
    put(m, f"kv/secret/other?acquire={put(m, 'session/create').json()['ID']}")
    permissions(check, m)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--browser", action="store_true")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
