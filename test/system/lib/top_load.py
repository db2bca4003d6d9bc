"""Generates load from several client addresses, and reads it back with `synod top`."""
import base64
import contextlib
import http.client
import json
import subprocess
import threading

LOCAL = "127.0.0.1"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Http:
    """One keep-alive connection from a loopback address."""

    def __init__(self, port, source=LOCAL, token=None):
        self.connection = http.client.HTTPConnection(LOCAL, port, 60, (source, 0))
        self.headers = {"Authorization": token} if token else {}

    def request(self, method, path, body=None):
        self.connection.request(method, path, body, self.headers)
        reply = self.connection.getresponse()
        return reply.status, reply.read().decode()

    def post(self, path, **fields):
        return self.request("POST", path, json.dumps(fields))

    def put(self, key, value="v"):
        return self.post("/v3/kv/put", key=encoded(key), value=encoded(value))


def row(rows, name):
    return next((one for one in rows if one.get("name") == name), {})


@contextlib.contextmanager
def repeating(*steps):
    """Repeats each step in a thread of its own."""
    done = threading.Event()

    def repeat(step):
        while not done.is_set():
            step()
    threads = [threading.Thread(target=repeat, args=(step,), daemon=True) for step in steps]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()


def synod(run, member, *arguments):
    return subprocess.run([run.binary, *arguments, "--endpoints", member.endpoint], env=run.environment(),
                          capture_output=True, text=True, timeout=60, check=False)


def top(run, member, *arguments):
    return json.loads(synod(run, member, "top", "--once", "--json", *arguments).stdout)


def put(member, key, value=b"v", host="127.0.0.1", status=200):
    connection = http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=30, source_address=(host, 0))
    connection.request("POST", "/v3/kv/put", json.dumps({"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}))
    assert connection.getresponse().status == status
    connection.close()
