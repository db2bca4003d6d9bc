"""Registers Consul health checks, and serves the HTTP endpoints that they probe."""
import http.server
import socket
import threading

import cluster

RAW = {"/chunked": b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                   b"3\r\none\r\n4\r\n two\r\n0\r\n\r\n",
       "/until-close": b"HTTP/1.0 200 OK\r\n\r\nto the end",
       "/large": b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n" + b"x" * 100000,
       "/binary": b"HTTP/1.1 200 OK\r\n\r\n\xff\x00\"",
       "/not-http": b"+PONG\r\n",
       "/nothing": b""}


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self):
        mock = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        mock.requests.append((self.path, self.command, self.headers, body))
        if self.path.startswith("/hang"):
            self.rfile.read(1)
        elif self.path in RAW:
            self.wfile.write(RAW[self.path])
        else:
            statuses = mock.statuses.get(self.path, [200])
            self.send_response(statuses.pop(0) if len(statuses) > 1 else statuses[0])
            self.send_header("Location", mock.locations.get(self.path, "/"))
            self.send_header("Content-Length", "5")
            self.end_headers()
            self.wfile.write(b"hello")

    do_GET = do_POST = respond

    def log_message(self, *_):
        pass


class Mock(http.server.ThreadingHTTPServer):
    """`statuses` maps a path to the statuses of its next responses. The last one repeats."""
    request_queue_size = 256

    def __init__(self, run, host="127.0.0.1", tls=None):
        self.port, = run.take_ports(1)
        super().__init__((host, self.port), Handler)
        self.address = f"{host}:{self.port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"
        self.statuses, self.requests, self.connections, self.locations = {}, [], 0, {}
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_bind(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)  # the base class would look up the host's name

    def verify_request(self, *_):
        self.connections += 1
        return True

    def handle_error(self, *_):
        pass

    def seen(self, path):
        return [request for request in self.requests if request[0] == path]


def register(client, name, **definition):
    timing = {} if "TTL" in definition else {"Interval": "1s"}
    return client.put("agent/service/register", {"Name": name, "Check": {"CheckID": name, **timing, **definition}})


def must_register(client, name, **definition):
    reply = register(client, name, **definition)
    if reply.status != 200:
        raise cluster.Failure(f"registering {name}: {reply.status} {reply.text}")


def checks(client, prefix=""):
    reply = client.get("health/state/any")
    return {one["CheckID"]: one for one in (reply.json() if reply.status == 200 else []) if one["CheckID"].startswith(prefix)}


def reaches(client, name, status, output=""):
    """Waits until the check has this status, and an output that contains this text."""
    last = {}

    def reached():
        last.update(checks(client).get(name, {}))
        return last.get("Status") == status and output in last["Output"]
    try:
        cluster.wait_until(f"{name} is {status} with {output!r}", reached, 40, 0.1)
    except cluster.Failure as failure:
        raise cluster.Failure(f"{failure}; it is {last}") from None
    return last
