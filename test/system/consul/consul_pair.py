"""Sends each request to Consul and to Synod, and compares the responses.

Indexes are compared by their order, and session IDs by the request that created them.
"""
import bisect
import collections
import dataclasses
import json
import re

import cluster
from consul_requests import Request
from consul_wire import Connection

UUID = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
PLACEHOLDER = re.compile(rb"<([IS])(\d+)>")
INDEX_IN_ERROR = re.compile(r"current modify index (\d+) != (\d+)")
INDEX_FIELDS = ("CreateIndex", "ModifyIndex", "x-consul-index")
HEADERS = ("x-consul-index", "x-consul-knownleader", "allow", "location")
ABSENT = "(absent)"


class Indexes:
    """A strictly increasing mapping from Consul's indexes to Synod's, learned from the responses."""

    def __init__(self):
        self.known, self.synod = [], {}

    def match(self, theirs, ours):
        if theirs in self.synod:
            return self.synod[theirs] == ours
        at = bisect.bisect(self.known, theirs)
        if ours <= (self.synod[self.known[at - 1]] if at else 0) or (at < len(self.known) and ours >= self.synod[self.known[at]]):
            return False
        self.known.insert(at, theirs)
        self.synod[theirs] = ours
        return True

    def match_text(self, theirs, ours):
        """Compares error texts that contain indexes. The index of a failed transaction is not stored, so it is not learned."""
        found = [INDEX_IN_ERROR.search(text) for text in (theirs, ours)]
        if not all(found) or INDEX_IN_ERROR.sub("", theirs) != INDEX_IN_ERROR.sub("", ours):
            return theirs == ours
        (current, given), (our_current, our_given) = (map(int, each.groups()) for each in found)
        same = our_current > self.synod[self.known[-1]] if current > self.known[-1] else self.synod.get(current) == our_current
        return same and self.synod.get(given, given) == our_given


@dataclasses.dataclass
class Difference:
    """One value that differs. `path` leads to it in `consul` and `synod`, the whole responses as Pair.view() returns them."""
    pair: "Pair"
    request: Request
    consul: dict
    synod: dict
    path: tuple
    theirs: object
    ours: object

    @property
    def field(self):
        return self.path[-1]

    def parent(self, response):
        for step in self.path[:-1]:
            response = response[step]
        return response


class Pair:
    """`allowed` is a list of functions that each accept one kind of Difference."""

    def __init__(self, allowed):
        self.allowed, self.connections = allowed, []
        self.indexes = Indexes()
        self.ids, self.names = [], {}  # the two IDs of each session; the placeholder of each ID
        self.entries, self.our_entries, self.sessions = {}, {}, []  # the state at the last read_state()
        self.last_write = Request("", "")
        self.used_keys, self.our_index = set(), 0  # every key that was written; Synod's index of all keys
        self.accepted, self.statuses = collections.Counter(), collections.Counter()
        self.failures = collections.Counter()

    def connect(self, ports):
        for connection in self.connections:
            connection.close()
        self.connections = [Connection(port) for port in ports]

    def ended_sessions(self):
        living = {session["ID"] for session in self.sessions}
        return [name for number in range(len(self.ids))[-10:] if (name := f"<S{number}>") not in living]

    def render(self, text, side):
        def replace(found):
            number = int(found[2])
            return self.ids[number][side] if found[1] == b"S" else b"%d" % (self.indexes.synod[number] if side else number)
        return PLACEHOLDER.sub(replace, text)

    def send(self, request, connections):
        for side, connection in enumerate(connections):
            body = self.render(request.body, side) if request.target.startswith("/v1/txn") else request.body
            connection.send(request.method, self.render(request.target.encode(), side).decode(), body)

    def view(self, request, response):
        """The parts of a response that are compared."""
        body = UUID.sub(lambda found: self.names.get(found[0], found[0]), response.body)
        made = {"status": response.status, "body": body.decode("latin-1")}
        if response.headers.get("content-type", "").startswith("application/json") and request.method != "HEAD":
            try:
                made["json"] = json.loads(body.decode())
                del made["body"]
            except ValueError:
                pass
        if request.target.startswith("/v1/session/") and isinstance(made.get("json"), list):
            made["json"].sort(key=lambda session: session["CreateIndex"])  # they are listed by ID, which is random
        made.update({name: response.headers[name] for name in HEADERS if name in response.headers})
        if "x-consul-index" in made:
            made["x-consul-index"] = response.index
        made["has x-consul-lastcontact"] = "x-consul-lastcontact" in response.headers
        return made

    def differences(self, theirs, ours, path=()):
        if isinstance(theirs, dict) and isinstance(ours, dict):
            for name in {**theirs, **ours}:
                yield from self.differences(theirs.get(name, ABSENT), ours.get(name, ABSENT), (*path, name))
        elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
            for position, values in enumerate(zip(theirs, ours)):
                yield from self.differences(*values, (*path, position))
        elif type(theirs) is not type(ours):
            yield path, theirs, ours
        elif path[-1] in INDEX_FIELDS:
            if not self.indexes.match(theirs, ours):
                yield path, theirs, ours
        elif path[-1] == "What" and INDEX_IN_ERROR.search(theirs):
            if not self.indexes.match_text(theirs, ours):
                yield path, theirs, ours
        elif theirs != ours and path[-1] != "LastContact":  # a time
            yield path, theirs, ours

    def compare(self, request, consul, synod):
        """Counts allowed differences and reports the first other one. Returns whether there was no other."""
        found = [(("status",), consul["status"], synod["status"])] if consul["status"] != synod["status"] else \
            self.differences(consul, synod)
        rules, same = set(), True
        for each in found:
            difference = Difference(self, request, consul, synod, *each)
            rule = next((rule for rule in self.allowed if rule(difference)), None)
            if rule:
                rules.add(rule)
            elif same:
                same = False
                self.report(difference)
        self.accepted.update(rules)
        return same

    def report(self, difference):
        """Prints the first two differences of each kind."""
        request, theirs = difference.request, difference.theirs
        route = re.match(r"/v1/(kv|[a-z]*(/[a-z]*)?)", request.target)[0]
        kind = (f"{request.method} {route}: {difference.field} "
                f"(status {difference.consul['status']} and {difference.synod['status']})")
        self.failures[kind] += 1
        if self.failures[kind] <= 2:
            mapped = f" (Synod's {self.indexes.synod.get(theirs, 'next')})" if difference.field in INDEX_FIELDS else ""
            cluster.say(f"DIFFERENT {kind}\n  request:    {request}\n  last write: {self.last_write}\n"
                        f"  at {difference.path}: {theirs!r:.300}{mapped} in Consul, {difference.ours!r:.300} in Synod\n"
                        f"  Consul: {difference.consul!s:.700}\n  Synod:  {difference.synod!s:.700}")

    def fetch(self, request):
        """Both responses, not yet compared."""
        self.send(request, self.connections)
        responses = [connection.receive() for connection in self.connections]
        if request.target.startswith("/v1/session/create") and request.method == "PUT":
            self.name_session(responses)
        if len(request.body) > 1 << 16:  # Consul closes the connection if it does not read the body
            self.connect([connection.port for connection in self.connections])
        return [self.view(request, response) for response in responses]

    def name_session(self, responses):
        ids = [UUID.search(response.body) if response.status == 200 else None for response in responses]
        if all(ids):
            self.names.update({found[0]: b"<S%d>" % len(self.ids) for found in ids})
            self.ids.append([found[0] for found in ids])

    def ask(self, request):
        """Compares the responses to a request and, unless it is a GET, the state after it. Returns whether the states agree."""
        consul, synod = self.fetch(request)
        self.statuses[consul["status"]] += 1
        if request.method == "GET":
            self.compare(request, consul, synod)
            return True
        self.last_write = request
        self.compare(request, consul, synod)
        return self.read_state(sessions="/session/" in request.target)

    def read_state(self, sessions=True):
        """Compares all keys, and optionally all sessions. This also maps the index of the latest write."""
        same = True
        if sessions:
            request = Request("GET", "/v1/session/list")
            consul, synod = self.fetch(request)
            same = self.compare(request, consul, synod)
            self.sessions = [session for session in consul["json"] if session["ID"].startswith("<S")]
        request = Request("GET", "/v1/kv/?recurse", b"", self.last_write.operations)
        consul, synod = self.fetch(request)
        same &= self.compare(request, consul, synod)
        self.our_index = synod.get("x-consul-index")
        self.entries, self.our_entries = ({entry["Key"]: entry for entry in each.get("json", [])} for each in (consul, synod))
        self.used_keys.update(self.entries, (op["Key"] for op in request.operations if op["Verb"] in ("set", "cas", "lock")))
        return same

    def clear(self):
        """Deletes all keys and sessions, also if the servers disagree about them."""
        for connection in self.connections:
            connection.request("DELETE", "/v1/kv/?recurse")
            for session in connection.request("GET", "/v1/session/list").json():
                connection.request("PUT", f"/v1/session/destroy/{session['ID']}")
        self.last_write = Request("DELETE", "/v1/kv/?recurse")
        self.entries, self.our_entries, self.sessions = {}, {}, []
