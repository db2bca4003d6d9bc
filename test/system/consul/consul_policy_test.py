#!/usr/bin/python3
"""`synod role grant --consul-policy`: the ranges, refusals and repetition; and errors that name the missing permission."""
import itertools
import json
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from consul_admin import Admin

NUMBERS = itertools.count()
APP = ["readwrite  prefix app/"]


def rule(kind, name, policy):
    return f'{kind} "{name}" {{ policy = "{policy}" }}\n'


def grant(admin, *texts, role=None, flags=()):
    """Returns the exit status, the output, and the role's permissions afterwards."""
    if role is None:
        admin("role", "add", role := f"role{next(NUMBERS)}")
    for number, text in enumerate(texts):
        path = pathlib.Path(admin.run.folder, f"policy{number}")
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        flags = [*flags, "--consul-policy", str(path)]
    return *admin.attempt("role", "grant", role, *flags), admin("role", "get", role).splitlines()


def translations(check, admin):
    for name, texts, wanted in [
        ("all keys, but not the catalog", [rule("key_prefix", "", "write")],
         ["readwrite  \\x00 up to, not including, _consul/", "readwrite  _consul0 and all later keys"]),
        ("a key rule below _consul/", [rule("key_prefix", "_consul/node/", "write")], []),
        ("deny wins across policies",
         [rule("key_prefix", "a", "write") + rule("key_prefix", "ab", "write"), rule("key_prefix", "ab", "deny")],
         ["readwrite  a up to, not including, ab", "readwrite  ac up to, not including, b"]),
        ("an exact rule beats a prefix", [rule("key_prefix", "a", "deny") + rule("key", "a", "list")], ["read       a"]),
        ("each resource has its space", [rule("service", "Web", "write") + rule("node_prefix", "", "read") + rule("agent", "n", "read")],
         ["read       _consul/agent/n", "read       prefix _consul/node/", "readwrite  _consul/service/web"]),
        ("JSON", ['{"key_prefix": {"app/": {"policy": "write"}}, "operator": "read", "node": null}'], APP),
        ("nested blocks, a BOM and CRLF", ['\ufeff# app\r\nkey_prefix = {\r\n "app/" = { Policy = "write" }\r\n}\r\n'], APP),
        ("rules for what Synod lacks", [rule("key_prefix", "app/", "write") + rule("query_prefix", "", "write") + 'acl = "write"'], APP),
    ]:
        status, text, granted = grant(admin, *texts)
        check(name, (status, granted) == (0, wanted) and "other roles add to this one" in text, (status, text, granted))
    check.equal("legacy rules are prefixes", grant(admin, rule("key", "app/", "write"), flags=["--consul-legacy-rules"])[2], APP)
    check("which a warning mentions", "--consul-legacy-rules" in grant(admin, rule("key", "app/", "write"))[1])


def refusals(check, admin):
    for name, second, wanted in [
        ("a misspelled rule", "\n" + rule("key_prefx", "app/s", "deny"), "policy1:2: cannot translate"),
        ("a misspelled policy", rule("key", "app/s", "denied"), "policy1:1: policy must be"),
        ("list for a service", rule("service", "web", "list"), "policy1:1: policy must be"),
        ("a rule without a name", 'key_prefix { policy = "deny" }', "policy1:1: expected a rule"),
        ("a rule without a policy", 'key "a" {}', "policy1:1: expected a rule"),
        ("an empty list as a rule", '{"key": {"app/s": []}}', "policy1:1: expected a rule"),
        ("Sentinel", 'key "a" {\npolicy = "write"\nsentinel { code = "x" }\n}', 'policy1:3: cannot translate "sentinel"'),
        ("a namespace", 'namespace "a" {}', "policy1:1: cannot translate"),
        ("a cut file", 'key "a" {', "policy1:1:"),
        ("an empty file", "", "policy1 has no rules"),
        ("UTF-16", rule("key", "a", "deny").encode("utf-16"), "UTF-16"),
        ("names that differ in case", rule("service_prefix", "w", "deny") + rule("service", "Web", "write"), "policy1:1: conflict with"),
        ("denying all sessions to a writer", rule("session_prefix", "", "deny"), "its own sessions"),
        ("denying the agent of a readable node", rule("agent_prefix", "", "deny") + rule("node", "n", "read"), "also read its agent"),
        ("denying operator", 'operator = "deny"', "policy1:1: cannot deny operator"),
        ("too many rules", rule("key", "a", "read") * 4096, "policy1:4096: more than 4096 rules"),
    ]:
        status, text, granted = grant(admin, rule("key_prefix", "app/", "write"), second)
        check(f"nothing is granted after {name}", (status, granted) == (2, []) and wanted in text, (status, text, granted))


def repetition(check, admin):
    policy, both = rule("key", "a", "read") + rule("key", "b", "write"), ["read       a", "readwrite  b"]
    admin("role", "add", "half")
    admin("role", "grant", "half", "read", "a")
    for name in ("an interrupted command is completed", "a complete one can be repeated"):
        check.equal(name, grant(admin, policy, role="half")[::2], (0, both))
    check.equal("a role with other grants is refused", grant(admin, rule("key", "a", "deny"), role="half")[::2], (1, both))
    check.equal("and so is root", grant(admin, policy, role="root")[0], 1)
    check.equal("keys cannot be given too", grant(admin, policy, flags=["read", "c"])[::2], (2, []))
    printed, _ = json.JSONDecoder().raw_decode(grant(admin, policy, flags=["--json"])[1])
    check.equal("--json lists the permissions", len(printed["permissions"]), 2)


def denials(check, admin):
    admin.add_user("nobody")
    root, nobody = (admin.client(admin.add_token(user)["secret"]) for user in ("root", "nobody"))
    admin("auth", "enable")
    root.put("agent/service/register", {"Name": "Web", "ID": "w1", "Check": {"TTL": "1h"}})
    session = root.put("session/create").json()["ID"]
    for reply, wanted in [
        (nobody.get("kv/A"), 'read permission for the key "A"'),
        (nobody.delete("kv/a/?recurse"), 'write permission for every key with the prefix "a/"'),
        (nobody.get("agent/service/w1"), "read permission for _consul/service/web"),
        (nobody.get("agent/health/service/name/db"), "read permission for _consul/service/db"),
        (nobody.put("agent/service/register", {"Name": "DB", "Check": {"TTL": "1h"}}), "write permission for _consul/service/db"),
        (nobody.put("agent/check/pass/service:w1"), "write permission for _consul/service/web"),
        (nobody.put("agent/service/deregister/w1"), "write permission for _consul/service/web"),
        (nobody.put("agent/check/register", {"Name": "c", "TTL": "1h"}), "write permission for _consul/node/127.0.0.1"),
        (nobody.put("catalog/register", {"Node": "N", "Address": "127.0.0.9"}), "write permission for _consul/node/n"),
        (nobody.put("catalog/deregister", {"Node": "n" * 500}), f"write permission for _consul/node/{'n' * 143}..."),
        (nobody.put(f"session/destroy/{session}"), "write permission for _consul/session/127.0.0.1"),
    ]:
        check(f"a denial names {wanted:.60}", reply.status == 403 and f'"nobody" needs {wanted} (' in reply.text, reply.text)


def test(run):
    check = cluster.Checks()
    admin = Admin(run, consul_cluster.Synod(run, 1, ["--bcrypt-cost", "4"]).start().members[0])
    admin.add_user("root")
    for part in (translations, refusals, repetition, denials):
        part(check, admin)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
