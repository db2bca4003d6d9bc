"""The clients that run beside the chart's operations in helm_kubelet_test.py. They use the JSON gateway."""
import base64
import contextlib
import http.client
import json
import socket
import ssl
import threading
import time

import cluster

PREFIX = "app/"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Client:
    """Connects to any address, and verifies that the certificate is valid for `name`."""

    def __init__(self, name, ca, login=None):
        self.name, self.login, self.token = name, login, None
        self.tls = ssl.create_default_context(cadata=ca) if ca else None

    def request(self, address, port, method, path, body=None, headers=None):
        """Returns (status, body), or (0, the error) if there is no answer."""
        with contextlib.closing(http.client.HTTPConnection(self.name, port)) as connection:
            try:
                connection.sock = socket.create_connection((address, port), 3)
                if self.tls:
                    connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.name)
                connection.request(method, path, body, headers or {})
                reply = connection.getresponse()
                return reply.status, reply.read().decode()
            except (OSError, http.client.HTTPException) as error:
                return 0, str(error)

    def call(self, address, path, **body):
        """Returns the response, or None after any error."""
        if self.login and not self.token:
            status, text = self.request(address, 2379, "POST", "/v3/auth/authenticate", json.dumps(self.login))
            if status != 200:
                return None
            self.token = json.loads(text)["token"]
        status, text = self.request(address, 2379, "POST", "/v3/" + path, json.dumps(body), self.token and {"Authorization": self.token})
        if "auth token" in text or "revision of auth store" in text:
            self.token = None
        return json.loads(text) if status == 200 else None


class Witness:
    """Writes through the Service. Asks each member's pod for its cluster ID and for the last acknowledged write, and tries
    to read and write there without a login."""

    def __init__(self, release, ca, login):
        self.release, self.secured = release, login is not None
        name = f"synod.{release.namespace}.svc"
        self.writer, self.reader, self.auditor = (Client(name, ca, login) for _ in range(3))
        self.anonymous = Client(name, ca)
        self.written, self.clusters, self.problems = [], set(), []
        self.refusals, self.last, self.gap = 0, None, 0
        self.stopped = threading.Event()
        self.writing = threading.Lock()
        self.threads = [threading.Thread(target=self.repeat, args=work, daemon=True) for work in ((self.write, 0.1), (self.inspect, 0.5))]
        for thread in self.threads:
            thread.start()

    def repeat(self, work, pause):
        try:
            while not self.stopped.wait(pause):
                work()
        except Exception as error:
            self.problems.append(f"the witness failed: {error!r}")
            raise

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def write(self):
        key, address = encoded(f"{PREFIX}{time.time_ns()}"), self.release.service()
        with self.writing:
            if address and (reply := self.writer.call(address, "kv/put", key=key, value=key)):
                self.written.append(key)
                self.clusters.add(reply["header"]["cluster_id"])
                self.gap, self.last = max(self.gap, time.monotonic() - (self.last or time.monotonic())), time.monotonic()

    def inspect(self):
        for pod in self.release.pods():
            name, address = pod["metadata"]["name"], pod["status"].get("podIP")
            if not address:
                continue
            for path in ("range", "put") if self.secured else ():
                status, text = self.anonymous.request(address, 2379, "POST", "/v3/kv/" + path, json.dumps({"key": encoded("anonymous")}))
                self.refusals += status > 200
                if status == 200:
                    self.problems.append(f"{name} served a {path} without a login")
                if "CERTIFICATE_VERIFY_FAILED" in text:
                    self.problems.append(f"{name}: {text}")
            if self.written and (reply := self.reader.call(address, "kv/range", key=self.written[-1])):
                self.clusters.add(reply["header"]["cluster_id"])
                if not reply.get("kvs"):
                    self.problems.append(f"{name} lacks an acknowledged write, so it serves another cluster")

    def ask(self, path, **body):
        return cluster.wait_until(path, lambda: self.auditor.call(self.release.service(), path, **body), 120, 0.3)

    def wait_for_writes(self):
        count = len(self.written)
        cluster.wait_until("new writes are acknowledged", lambda: len(self.written) >= count + 3, 180, 0.1)

    def lost(self):
        written = set(self.written)
        found = self.ask("kv/range", key=encoded(PREFIX), range_end=encoded("app0"), keys_only=True).get("kvs", [])
        return len(written - {pair["key"] for pair in found})

    def revision(self):
        return int(self.ask("kv/range", key=encoded(PREFIX))["header"]["revision"])

    def voters(self):
        """The members' names, with a mark on those that do not vote."""
        members = self.ask("cluster/member/list", linearizable=True)["members"]
        return sorted(one.get("name", "unstarted") + (" (learner)" if one.get("isLearner") else "") for one in members)
