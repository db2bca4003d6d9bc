"""Random KV, session and transaction requests for consul_differential_test.py.

Indexes and session IDs differ between servers, so a request holds placeholders: <I7> is the index that Consul calls 7, and
<S3> is the third session that was created.
"""
import base64
import dataclasses
import json
import urllib.parse

NODE = "127.0.0.1"
MAX_BYTES = 524288
UNKNOWN_SESSION = "11111111-2222-3333-4444-555555555555"
BAD_SESSIONS = ["", "x", UNKNOWN_SESSION, UNKNOWN_SESSION, UNKNOWN_SESSION + "5", UNKNOWN_SESSION[:-1] + "z"]
NAMES = ["a", "a/", "a/b", "a/b/c", "a/c", "ab", "b", "b::c::d", "d/e/f"]
ODD_NAMES = ["A", "a b", "a+b", "a%b", "a?b#c", "a&b=c", 'q"\\', "<é>", "日本/語", "😀", ".a", "a/...", "~;,@", "k" * 600]
TXN_ONLY_NAMES = ["a//b", "a/../b", "a/.", "line\nbreak", "tab\t", "\u2028"]  # an HTTP path cannot express these
PREFIXES = ["", "", "a", "a/", "a/b", "a/b/", "b", "b:", "d/", "日", "none"]
FLAGS = [0, 1, 42, 2**32, 2**53 + 1, 2**63 - 1, 2**63, 16210313421097356768, 2**64 - 1]
BAD_NUMBERS = ["", "x", "-1", "%2B1", "1.0", "0x10", "1_0", "%201", str(2**64)]
READ_OPTIONS = ["stale", "consistent", "stale=false", "consistent=1", "leader", "cached", "dc=dc1", "dc=", "wait=1s", "wait=0.001s",
                "wait=1m30s", "wait=", "index=0", "index=", "pretty", "unknown=1", "token=anything", "max_stale=10s"]
BAD_OPTIONS = ["stale&consistent", "cached&consistent", "index=x", "index=-1", f"index={2**64}", "wait=5", "wait=x", "wait=1d",
               "dc=other", "dc=DC1", "max_stale=x"]
READ_VERBS = ["get", "get", "get-tree", "check-index", "check-session", "check-not-exists"]
WRITE_VERBS = ["set", "set", "set", "cas", "cas", "lock", "lock", "unlock", "delete", "delete-cas", "delete-tree"]
BAD_TXNS = ["", "[", "x", "{}", "[1]", '"a"', "[]", "null", "[{}]", '[{"KV":null}]', '[{"KV":{}}]', '[{"KV":[]}]', "[] trailing",
            *(f'[{{"KV":{{"Verb":"get","Key":"none",{field}}}}}]' for field in (
                '"Value":"!"', '"Value":"YQ"', '"Value":1', '"Flags":-1', '"Flags":1.5', '"Flags":"1"', f'"Flags":{2**64}',
                '"Index":-1', '"Index":"1"', '"Session":1', '"Flags":null', '"Other":{"a":[1e400]}', '"Key":"twice"'))]
BAD_SESSION_BODIES = ["{", "x", "[]", '{"TTL":10}', '{"Name":1}', '{"Checks":"c"}', '{"LockDelay":"x"}', '{"LockDelay":"5"}']
SESSION_FIELDS = {  # valid values, invalid values
    "Name": (["", "lock", 'é "<q>"\n', None], []),
    "Node": ([NODE], ["unknown", ""]),
    "TTL": (["", "0s", "1h", "24h", "3600.5s", "1h30m", "7200000ms", None], ["5s", "9999ms", "24h1s", "-1s", "10", "x"]),
    "Behavior": (["release", "delete", "delete", ""], ["x", "Delete"]),
    "Checks": ([[], ["serfHealth"]], [["unknown"]]),
    "NodeChecks": ([[], ["serfHealth"]], [["unknown"]]),
    "ServiceChecks": ([None], [[{"ID": "unknown"}]]),
    "Unknown": ([1, {"a": []}], []),
}
# A lock-delay is zero or outlasts the round, so that no answer depends on timing. Sessions with other delays hold no locks.
STABLE_DELAYS = [0, "0s", "0ms", 0, "0s", 60, "1m", 60 * 10**9]
OTHER_DELAYS = [None, 1, 999, 1000, 1.5, "15s", "0.001s", "5000ms", "5ns", "2m"]


@dataclasses.dataclass
class Request:
    """`operations` describes what it does to keys, in the form of a transaction's KV operations."""
    method: str
    target: str
    body: bytes = b""
    operations: list = dataclasses.field(default_factory=list)

    def __str__(self):
        return f"{self.method} {self.target[:300]} {b' '.join(self.body[:4000].split())[:900]!r}"


def encoded(value):
    return base64.b64encode(value).decode() or None


def target(path, options=()):
    return f"/v1/{path}" + ("?" + "&".join(options) if options else "")


class Generator:
    """Generates the requests of one round, whose keys all start with `prefix`. `pair` tells it the current state."""

    def __init__(self, random, pair, prefix):
        self.random, self.pair, self.prefix = random, pair, prefix
        self.names = [*random.sample(NAMES, 6), *random.sample(ODD_NAMES, 2)]

    def chance(self, probability):
        return self.random.random() < probability

    def key(self):
        return "" if self.chance(0.01) else self.prefix + self.random.choice(self.names)

    def tree(self):
        return "" if self.chance(0.05) else self.prefix + self.random.choice(PREFIXES)

    def path(self, key):
        return "kv/" + urllib.parse.quote(key, safe=self.random.choice(["/", "/", "/+:@=&;,", ""]))

    def switch(self, name):
        return name + self.random.choice(["", "", "=", "=1", "=true", "=false"])

    def options(self, probability):
        if self.chance(0.03):
            return [self.random.choice(BAD_OPTIONS)]
        return [self.random.choice(READ_OPTIONS)] if self.chance(probability) else []

    def index(self, key):
        """The key's current index, a stale one, 0, or one that is never reached."""
        entry = self.pair.entries.get(key)
        if self.chance(0.65):
            return f"<I{entry['ModifyIndex']}>" if entry else 0
        stale = [*self.pair.indexes.known[-8:], *([entry["CreateIndex"]] * 4 if entry else [])]
        return self.random.choice([0, 0, 2**63, 2**64 - 1, *(f"<I{index}>" for index in stale)])

    def session(self, key=None, any_delay=False):
        holder = self.pair.entries.get(key, {}).get("Session")
        if holder and self.chance(0.6):
            return holder
        usable = [s["ID"] for s in self.pair.sessions if any_delay or s["LockDelay"] in (0, 60 * 10**9)]
        if usable and self.chance(0.88):
            return self.random.choice(usable)
        return self.random.choice(BAD_SESSIONS + self.pair.ended_sessions()[-3:])

    def content(self, verb, key, earlier=()):
        """A value and flags, often those that the key has already."""
        entry = self.pair.entries.get(key)
        locked = entry and entry["LockIndex"] or any(op["Verb"] == "lock" and op["Key"] == key for op in earlier)
        if locked and verb in ("set", "cas"):
            # Consul resets LockIndex here, so even the same value would be a change there, but not in Synod.
            return self.random.randbytes(12), self.random.choice(FLAGS)
        if entry and self.chance(0.25):
            return base64.b64decode(entry["Value"] or ""), entry["Flags"]
        value = self.random.choice([b"", b"v", b'{"a": 1}', b"\0\xff\r\n", self.random.randbytes(self.random.randrange(200))])
        return value, self.random.choice(FLAGS) if self.chance(0.3) else 0

    def spelled(self, fields):
        """Field names are case-insensitive, and their order is free."""
        case = self.random.choice([str, str, str, str.lower, str.upper])
        return {case(name): value for name, value in self.random.sample(list(fields.items()), len(fields))}

    def json(self, value):
        text = json.dumps(value, ensure_ascii=self.chance(0.5), indent=self.random.choice([None, None, 1]))
        return text.replace('"#', "").replace('#"', "").encode()  # "#<I7>#" stands for a number

    def get(self):
        options = self.options(0.4)
        if self.chance(0.5):
            return Request("GET", target(self.path(self.key()), options + [self.switch("raw")] * self.chance(0.2)))
        options += [self.switch(name) for name in self.random.choice(
            [["recurse"], ["recurse"], ["keys"], ["keys"], ["recurse", "keys"], ["raw", "recurse"], ["keys", "raw"]])]
        if self.chance(0.5):
            options.append("separator=" + self.random.choice(["/", "/", "%2F", "::", "b", "", "+", "%E6%9C%AC"]))
        return Request("GET", target(self.path(self.tree()), options))

    def put(self):
        key, verb = self.key(), self.random.choice(["set", "set", "cas", "lock", "lock", "unlock"])
        value, flags = self.content(verb, key)
        conditions = {"cas": f"cas={self.index(key)}", "lock": f"acquire={self.session(key)}", "unlock": f"release={self.session(key)}"}
        options = [conditions[verb]] if verb in conditions else []
        if flags or self.chance(0.1):
            options.append(f"flags={flags}")
        if self.chance(0.03):
            options = [f"{self.random.choice(['cas', 'flags'])}={self.random.choice(BAD_NUMBERS)}"]
        elif self.chance(0.03):
            options = self.random.sample(["cas=0", f"acquire={UNKNOWN_SESSION}", "release=x"], self.random.choice([2, 3]))
        elif self.chance(0.03):
            options.append(self.random.choice(["recurse", "keys", "raw"]))
        return Request("PUT", target(self.path(key), options + self.options(0.1)), value,
                       [{"Verb": verb, "Key": key, "Value": encoded(value), "Flags": flags}])

    def delete(self):
        verb = self.random.choice(["delete", "delete", "delete-cas", "delete-cas", "delete-tree"])
        key = self.tree() if verb == "delete-tree" else self.key()
        options = {"delete": [], "delete-cas": [f"cas={self.index(key)}"], "delete-tree": [self.switch("recurse")]}[verb]
        if self.chance(0.06):
            options = [self.random.choice(["recurse&cas=1", f"cas={self.random.choice(BAD_NUMBERS)}"])]
        return Request("DELETE", target(self.path(key), options + self.options(0.1)), b"", [{"Verb": verb, "Key": key}])

    def operation(self, verbs, earlier):
        verb = self.random.choice(["x", "", "SET"] if self.chance(0.01) else verbs)
        key = self.tree() if verb.endswith("-tree") else self.key()
        if self.chance(0.03):
            key = self.prefix + self.random.choice(TXN_ONLY_NAMES)
        elif earlier and self.chance(0.2):
            key = self.random.choice(earlier)["Key"]
        elif self.pair.entries and verb in ("get", "check-index", "check-session", "unlock") and self.chance(0.7):
            key = self.random.choice([name for name in self.pair.entries if "\ufffd" not in name] or [key])
        if verb == "delete-tree" and earlier and not key:
            key = self.prefix  # Consul 1.7.3 crashes later if a transaction writes a key and then deletes all keys
        made = {"Verb": verb, "Key": key}
        if verb in ("set", "cas", "lock", "unlock") or self.chance(0.05):
            value, made["Flags"] = self.content(verb, key, earlier)
            made["Value"] = encoded(value)
        if verb in ("cas", "delete-cas", "check-index") or self.chance(0.05):
            made["Index"] = f"#{self.index(key)}#"
        if verb in ("lock", "unlock", "check-session") or self.chance(0.05):
            made["Session"] = self.session(key)
        return made

    def txn(self):
        verbs, operations = self.random.choice([READ_VERBS, WRITE_VERBS, READ_VERBS + WRITE_VERBS]), []
        for _ in range(self.random.choice([1, 1, 1, 2, 2, 3, 4, 8])):
            operations.append(self.operation(verbs, operations))
        absent = {"Node": None, "Service": None, "Check": None} if self.chance(0.3) else {}  # as the Go client sends
        body = self.json([self.spelled({"KV": self.spelled(operation), **absent}) for operation in operations])
        return Request("PUT", target("txn", self.options(0.2)), body, operations)

    def odd_txn(self):
        if self.chance(0.7):
            return Request("PUT", target("txn"), self.random.choice(BAD_TXNS).encode())
        operations = [{"Verb": "check-not-exists", "Key": "none"}] * self.random.choice([64, 65, 128, 129])
        if self.chance(0.3):
            operations = [{"Verb": "get-or-empty", "Key": self.prefix + self.random.choice(self.names)}]
        return Request("PUT", target("txn"), self.json([{"KV": operation} for operation in operations]), operations)

    def create_session(self):
        if len(self.pair.sessions) > 5:
            return self.destroy_session()
        if self.chance(0.1):
            return Request("PUT", target("session/create"), self.random.choice([*BAD_SESSION_BODIES, "", "{}", "null"]).encode())
        fields = {"LockDelay": self.random.choice(STABLE_DELAYS if self.chance(0.8) else OTHER_DELAYS)}
        for name, (valid, invalid) in SESSION_FIELDS.items():
            if self.chance(0.3):
                fields[name] = self.random.choice(invalid if invalid and self.chance(0.15) else valid)
        if "Checks" in fields and "NodeChecks" in fields:  # see "Not generated" in the test
            fields["Checks"] = fields["NodeChecks"]
        return Request("PUT", target("session/create", self.options(0.1)), self.json(self.spelled(fields)))

    def destroy_session(self):
        return Request("PUT", target(f"session/destroy/{self.session(any_delay=True)}", self.options(0.1)))

    def read_session(self):
        session = self.session(any_delay=True)
        method, path = self.random.choice([("GET", f"info/{session}"), ("PUT", f"renew/{session}"), ("GET", "list"),
                                           ("GET", "node/" + self.random.choice([NODE, NODE, "unknown", ""]))])
        return Request(method, target(f"session/{path}", self.options(0.3)))

    def wrong_method(self):
        path, allowed = self.random.choice([
            (self.path(self.key()), "GET PUT DELETE"), ("txn", "PUT"), ("session/create", "PUT"), ("session/list", "GET"),
            (f"session/destroy/{UNKNOWN_SESSION}", "PUT"), (f"session/renew/{UNKNOWN_SESSION}", "PUT"),
            (f"session/info/{UNKNOWN_SESSION}", "GET"), (f"session/node/{NODE}", "GET"), ("status/leader", "GET")])
        methods = [name for name in ("GET", "PUT", "DELETE", "POST", "PATCH", "HEAD", "OPTIONS") if name not in allowed]
        return Request(self.random.choice(methods), target(path))

    def odd_path(self):
        ending = self.random.choice(["/a", "a//b", "a//", "./a", "a/.", "a/../b", "a/..", "a%2F%2Fb", "a/%2E%2E/b", "a%20b//c", "a%00",
                                     "a%0A", "a%7F", "a%C2%A0", "a%zz", "a%", "z%FF", "z%E6%97"])
        path = f"kv/{self.prefix}{ending}" if self.chance(0.75) else self.random.choice(
            ["kv", "/kv/a", "KV/a", "kvs", "txn/", "session", "session/", "session/list/", "session/info", "session//list", "none", ""])
        return Request(self.random.choice(["GET", "PUT", "DELETE"]), target(path, ["a=1"] * self.chance(0.3)))

    def large(self):
        """A request at or just above the size limit. Its key is deleted by the next request."""
        key, size = self.prefix + "large", MAX_BYTES + self.random.choice([0, 1])
        if self.chance(0.5):
            first = Request("PUT", target(self.path(key)), b"x" * size)
        else:
            body = json.dumps([{"KV": {"Verb": "set", "Key": key, "Value": encoded(b"x" * 390000)}}])
            first = Request("PUT", target("txn"), body.rjust(size).encode())
        return [first, Request("DELETE", target(self.path(key)))]

    def write(self):
        return self.random.choice([self.put, self.put, self.delete, self.txn, self.create_session, self.destroy_session])()

    def watches(self):
        """Reads to block on."""
        return [*(target(self.path(self.prefix + name)) for name in self.names), target("session/list"),
                *(target(self.path(self.prefix + tree), [self.random.choice(["recurse", "keys"])]) for tree in ("", "a", "a/", "b"))]

    def next(self):
        """The next requests; usually one."""
        if self.chance(0.001):
            return self.large()
        weights = {self.get: 24, self.put: 24, self.delete: 7, self.txn: 24, self.odd_txn: 2, self.create_session: 6,
                   self.destroy_session: 2, self.read_session: 6, self.wrong_method: 2, self.odd_path: 3}
        return [self.random.choices(list(weights), list(weights.values()))[0]()]
