#!/usr/bin/python3
"""`synod user token`, and authentication and permissions in Consul's API."""
import base64
import concurrent.futures
import hashlib
import json
import os
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from consul_admin import Admin

CHOSEN = "0b1c2d3e-secret-from-consul"
DENIED, UNKNOWN = (403, "Permission denied"), (403, "ACL not found")


def outcome(reply):
    return reply.status, reply.text.partition(": the user ")[0].strip()


def commands(check, admin):
    """Returns the generated secret of the user web."""
    add = ("user", "token", "add", "web", "--secret-file", "-")
    text = admin("user", "token", "add", "web", "--description", "first\n\x1b[2J")
    found = re.fullmatch(r"token ([-0-9a-f]{36}) added for user web\nsecret: ([-0-9a-f]{36})\n.*cannot be shown again.\n", text)
    if not check("add prints an ID and a different secret", found and found[1] != found[2], text):
        check.finish()
    first = json.loads(admin(*add, "--json", given=b"\xef\xbb\xbf" + CHOSEN.encode() + b"\r\n"))
    check("a chosen secret is not printed", first["created"] and "secret" not in first, first)
    check.equal("adding it again returns the same token", json.loads(admin(*add, "--json", given=f" {CHOSEN} \n \n".encode())),
                {**first, "created": False})
    for name, arguments, given, status, wanted in [
        ("an empty secret", add, b"\n", 2, "is empty"),
        ("the secret anonymous", add, b"anonymous\n", 2, "--consul-default-user"),
        ("a short secret", add, b"123456789012345\n", 2, "at least 16"),
        ("two lines", add, b"0123456789abcdef\nmore\n", 2, "one line"),
        ("a secret in UTF-16", add, CHOSEN.encode("utf-16"), 2, "UTF-16"),
        ("a missing file", (*add[:5], "/nonexistent"), b"", 2, "No such file"),
        ("another user's secret", ("user", "token", "add", "db", *add[4:]), CHOSEN.encode(), 1, "another token has this secret"),
        ("an unknown user", ("user", "token", "add", "nobody"), b"", 1, "user name not found"),
        ("listing an unknown user", ("user", "token", "list", "nobody"), b"", 1, "user name not found"),
        ("a long description", (*add[:4], "--description", "d" * 513), b"", 2, "at most 512"),
        ("a malformed ID", ("user", "token", "delete", CHOSEN), b"", 2, "is a UUID"),
        ("a secret instead of an ID", ("user", "token", "delete", found[2]), b"", 1, "no token has this ID"),
        ("a missing subcommand", ("user", "token"), b"", 2, "expected token add"),
        ("--secret-file without token", ("user", "add", "x:y", *add[4:]), b"", 2, "only to token add"),
    ]:
        got, text = admin.attempt(*arguments, given=given)
        check(f"refused: {name}", got == status and wanted in text and CHOSEN not in text and found[2] not in text, (got, text))
    check.equal("list has only IDs, users and descriptions", admin.tokens("web"),
                sorted([{"id": found[1], "user": "web", "description": "first\n\x1b[2J"},
                        {"id": first["id"], "user": "web", "description": ""}], key=lambda token: token["id"]))
    check.equal("list selects by user", admin.tokens("db"), [])
    check("the table escapes a description", "first\\n\\x1b[2J" in admin("user", "token", "list"))
    return found[2]


def authentication(check, admin, secret):
    nobody = admin.client(None)
    for name, path, headers in [("X-Consul-Token", "kv/web/a?raw", {"X-Consul-Token": secret}),
                                ("Bearer", "kv/web/a?raw", {"Authorization": f"Bearer {CHOSEN}"}),
                                ("?token, which wins", f"kv/web/a?raw&token={secret}", {"X-Consul-Token": "wrong"})]:
        check.equal(f"a token as {name}", outcome(nobody.get(path, headers=headers)), (200, "web/a"))
    check.equal("an unknown token", outcome(admin.client("wrong").get("kv/web/a")), UNKNOWN)
    check.equal("a token's ID is no secret", outcome(admin.client(admin.tokens("web")[0]["id"]).get("kv/web/a")), UNKNOWN)
    check.equal("no token", [nobody.get("kv/web/a").status, nobody.put("kv/web/a", "x").status], [403, 403])
    check.equal("status/leader needs no token", nobody.get("status/leader").status, 200)
    for arguments in (("add", "web"), ("list",), ("delete", admin.tokens("web")[0]["id"])):
        status, text = admin.attempt("user", "token", *arguments, user="web:password")
        check(f"token {arguments[0]} needs root", status == 1 and "permission denied" in text, text)


def keys(check, web, root):
    def txn(*operations):
        return web.put("txn", [{"KV": {"Verb": verb, "Key": key, "Value": "eA=="}} for verb, key in operations])
    check.equal("another user's key", [outcome(web.get("kv/db/a")), outcome(web.put("kv/db/a", "x")), outcome(web.delete("kv/db/a"))],
                [DENIED] * 3)
    check.equal("a read-only key", [web.get("kv/shared/a").status, outcome(web.put("kv/shared/a", "x"))], [200, DENIED])
    check("a denial names the user", 'the user "web" needs write permission for the key "db/a"' in web.put("kv/db/a").text)
    check.equal("?keys is filtered", web.get("kv/?keys").json(), ["shared/a", "web/a"])
    check.equal("folders are filtered", web.get("kv/?keys&separator=/").json(), ["shared/", "web/"])
    check.equal("?recurse is filtered", [entry["Key"] for entry in web.get("kv/?recurse").json()], ["shared/a", "web/a"])
    check.equal("a hidden prefix", [web.get("kv/db/?recurse").status, web.get("kv/db/?keys").status], [404, 404])
    check.equal("recursive delete needs the whole prefix", [outcome(web.delete(f"kv/{p}?recurse")) for p in ("", "web")], [DENIED] * 2)
    check.equal("a permitted txn", txn(("set", "web/t/1"), ("get", "shared/a")).status, 200)
    check.equal("a txn names its denied operation", txn(("set", "web/t/2"), ("set", "db/a")).json()["Errors"],
                [{"OpIndex": 1, "What": "Permission denied"}])
    check.equal("a txn cannot read hidden keys", [txn(("get", "db/a")).status, txn(("get-tree", "db/")).status], [409, 409])
    check.equal("a denied txn writes nothing", root.get("kv/web/t/?keys").json(), ["web/t/1"])
    check.equal("recursive delete of a permitted prefix", outcome(web.delete("kv/web/t/?recurse")), (200, "true"))
    check.equal("the other keys are unchanged", {e["Key"]: base64.b64decode(e["Value"]).decode() for e in root.get("kv/?recurse").json()},
                {key: key for key in ("db/a", "shared/a", "web/a")})


def sessions(check, admin, web, db):
    own = web.put("session/create", {"Name": "web"}).json()["ID"]
    check.equal("a user renews its session and locks its key",
                [web.put(f"session/renew/{own}").status, web.put(f"kv/web/lock?acquire={own}").json()], [200, True])
    check.equal("a session gives no access to keys", outcome(web.put(f"kv/db/lock?acquire={own}")), DENIED)
    check.equal("another user's session is hidden", [db.get("session/list").json(), db.get(f"session/info/{own}").json()], [[], []])
    check.equal("and protected", [outcome(db.put(f"session/{verb}/{own}")) for verb in ("renew", "destroy")], [DENIED] * 2)
    node = web.get(f"session/info/{own}").json()[0]["Node"]
    admin("role", "grant", "db", "readwrite", f"_consul/session/{node}")
    check.equal("_consul/session/NODE shows it", [session["ID"] for session in db.get("session/list").json()], [own])
    check.equal("and allows its destruction", [db.put(f"session/destroy/{own}").status, web.get("session/list").json()], [200, []])


def catalog(check, admin, web, db):
    external = {"Node": "rds", "Address": "127.0.0.9", "Service": {"Service": "db", "Port": 5432}}
    check.equal("a user registers its service",
                web.put("agent/service/register", {"Name": "web", "Check": {"TTL": "10m"}}).status, 200)
    check.equal("and updates its check", web.put("agent/check/pass/service:web").status, 200)
    check.equal("another user cannot", [outcome(reply) for reply in (
        db.put("agent/service/register", {"Name": "web"}), db.put("agent/service/register", {"Name": "db", "ID": "web"}),
        db.put("agent/check/fail/service:web"), db.put("agent/service/deregister/web"))], [DENIED] * 4)
    check.equal("a node needs its own permission", outcome(db.put("catalog/register", external)), DENIED)
    admin("role", "grant", "db", "readwrite", "_consul/node/rds")
    check.equal("_consul/node/NAME gives it", db.put("catalog/register", external).status, 200)
    check.equal("nodes are filtered", [node["Node"] for node in db.get("catalog/nodes").json()], ["rds"])
    check.equal("services are filtered", [list(one.get("catalog/services").json()) for one in (web, db)], [["web"], ["db"]])
    check.equal("health is filtered", [len(one.get("health/service/web").json()) for one in (web, db)], [1, 0])
    db.put("agent/service/register", {"Name": "db"})
    check.equal("an instance is hidden with its node", [entry["Node"] for entry in db.get("catalog/service/db").json()], ["rds"])
    db.put("agent/service/deregister/db")
    check.equal("a readable node cannot be removed", outcome(web.put("catalog/deregister", {"Node": "rds"})), DENIED)


def revocation(check, admin, root):
    """Returns the secrets that it used."""
    token = admin.add_token("db")
    db = admin.client(token["secret"])
    index = db.get("kv/db/a").index
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        blocked = pool.submit(db.get, f"kv/db/a?index={index}&wait=60s", timeout=90)
        check("a query blocks", not concurrent.futures.wait([blocked], 0.5).done)
        admin("user", "token", "delete", token["id"])
        root.put("kv/db/a", "written after the deletion")
        check.equal("a blocked query gets no data after its token is deleted", outcome(blocked.result()), UNKNOWN)
    check.equal("nor does a new one", outcome(db.get("kv/db/a")), UNKNOWN)
    second = admin.add_token("db")["secret"]
    db = admin.client(second)
    admin("user", "passwd", "db:another")
    check.equal("a new password keeps the tokens", db.put("kv/db/a", "x").status, 200)
    admin("user", "delete", "db")
    admin("user", "add", "db:password")
    admin("user", "grant", "db", "db")
    check.equal("a user of the same name inherits no token", [outcome(db.get("kv/db/a")), admin.tokens("db")], [UNKNOWN, []])
    return [token["secret"], second]


def audit(check, member, secrets):
    with open(member.log_path, encoding="utf-8") as file:
        log = file.read()
    lines = [line for line in log.splitlines() if "audit" in line]
    for words in (("root", "token-add", "token_id", "db", "OK"), ("root", "token-delete", "token_id", "OK"),
                  ("web", "AddToken", "PermissionDenied"), ("web", "web/t/1", "set", "OK"), ("web", "db/a", "PermissionDenied")):
        check(f"the audit log has a line with {words}", any(all(word in line for word in words) for line in lines), lines[-5:])
    hashes = [hashlib.sha256(secret.encode()).digest() for secret in secrets]
    forms = [*secrets, *(digest.hex() for digest in hashes), *(base64.b64encode(digest).decode() for digest in hashes)]
    check.equal("the log has no secret and no hash", [form for form in forms if form in log], [])


def restored(run, check, admin, secrets):
    backup = os.path.join(run.folder, "backup.db")
    admin("snapshot", "save", backup)
    with open(backup, "rb") as file:
        content = file.read()
    check.equal("a backup has no secret", [secret for secret in secrets if secret.encode() in content], [])
    text = admin("snapshot", "verify", backup)
    check("verify counts Consul's data", "Consul data: 4 keys, 3 service instances, 0 sessions, 4 tokens" in text, text)
    text = admin("backup", run.folder)
    check("backup counts Consul's keys", text.endswith("revision 1, 4 Consul keys\n"), text)
    made = consul_cluster.Synod(run, 1, ["--consul-default-user", "guest"], name="restored")
    member = made.members[0]
    admin("snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name, "--initial-cluster",
          f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url)
    member.start()
    cluster.wait_until("the restored member serves", lambda: member.http.get("kv/shared/a").status == 200)
    check.equal("tokens survive a restore", Admin(run, member).client(CHOSEN).get("kv/web/a?raw").text, "web/a")
    for secret in (None, "anonymous"):
        guest = consul_cluster.Client(member.consul_port, secret)
        check.equal(f"--consul-default-user applies to the token {secret}",
                    [guest.get("kv/?keys").json(), outcome(guest.put("kv/shared/a", "x"))], [["shared/a"], DENIED])
    check.equal("but not to an unknown token", outcome(Admin(run, member).client("wrong").get("kv/shared/a")), UNKNOWN)


def recovered(run, check):
    made = consul_cluster.Synod(run, 2, name="recovered").start()
    member = made.leader()
    admin = Admin(run, member)
    admin("user", "add", "app", "--no-password")
    token = admin.add_token("app")
    member.http.put("kv/a", "kept").json()
    index = member.http.get("kv/?keys").index
    made.stop()
    subprocess.run([run.binary, "recover", member.data, "--force"], capture_output=True, env=run.environment(), timeout=120, check=True)
    member.start()
    cluster.wait_until("the recovered member serves", lambda: member.http.get("kv/a?raw").text == "kept")
    check.equal("tokens survive synod recover", [found["id"] for found in admin.tokens()], [token["id"]])
    check("and the index leaps", member.http.get("kv/?keys").index > index + 2**31)


def test(run):
    check = cluster.Checks()
    member = consul_cluster.Synod(run, 1, ["--audit-log", "all", "--bcrypt-cost", "4"]).start().members[0]
    admin = Admin(run, member)
    admin.add_user("root")
    admin.add_user("web", ("readwrite", "web/"), ("read", "shared/"), ("readwrite", "_consul/service/web"), ("read", "_consul/node/"))
    admin.add_user("db", ("readwrite", "db/"), ("readwrite", "_consul/service/db"))
    admin.add_user("guest", ("read", "shared/"))
    secrets = [commands(check, admin), admin.add_token("db")["secret"], admin.add_token("root")["secret"],
               admin.add_token("guest")["secret"], CHOSEN]
    web, db, root = (admin.client(secret) for secret in secrets[:3])
    for key in ("web/a", "db/a", "shared/a"):
        check.equal(f"without authentication any token writes {key}", admin.client("wrong").put(f"kv/{key}", key).status, 200)
    early = root.put("session/create").json()["ID"]
    admin("auth", "enable")
    admin.user = "root:password"
    check.equal("a session from before authentication can be renewed, but is protected",
                [web.put(f"session/renew/{early}").status, web.get("session/list").json(), outcome(web.put(f"session/destroy/{early}"))],
                [200, [], DENIED])
    root.put(f"session/destroy/{early}")
    check.equal("a user who only reads gets no session", outcome(admin.client(secrets[3]).put("session/create")), DENIED)
    authentication(check, admin, secrets[0])
    keys(check, web, root)
    sessions(check, admin, web, db)
    catalog(check, admin, web, db)
    secrets += revocation(check, admin, root)
    restored(run, check, admin, secrets)
    audit(check, member, secrets)
    recovered(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
