"""Runs Traefik, and the service instances that it discovers through Consul's API."""
import http.server
import threading

import cluster
import consul_programs
from consul_clients import Program


class Instance(http.server.ThreadingHTTPServer):
    """An instance of the service `web`. It replies with its port, as a Prometheus sample."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(503 if self.path == "/health" and not self.server.healthy else 200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(f"port {self.server.port}\n".encode())

        def log_message(self, *_):
            pass

    def __init__(self, run):
        self.port, = run.take_ports(1)
        super().__init__(("127.0.0.1", self.port), self.Handler)
        self.healthy = True
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def register(self, member):
        self.healthy = True
        put(member, "agent/service/register", {
            "Name": "web", "ID": f"web-{self.port}", "Port": self.port, "Meta": {"version": "1"},
            "Tags": ["blue", "traefik.enable=true", "traefik.http.routers.web.rule=Path(`/catalog`)"],
            "Check": {"HTTP": f"http://127.0.0.1:{self.port}/health", "Interval": "1s"}})

    def deregister(self, member):
        put(member, f"agent/service/deregister/web-{self.port}")


def put(member, path, body=None):
    reply = member.http.put(path, body)
    if reply.status != 200:
        raise cluster.Failure(f"PUT {path} at {member.name}: {reply.status} {reply.text}")


class Traefik:
    """The catalog provider defines the route /catalog, and the KV provider the route /kv."""

    def __init__(self, run, _, balancers, *flags, **variables):
        self.ports = run.take_ports(len(balancers))
        self.programs = [Program(run, "traefik", [
            *consul_programs.traefik(), "--global.checkNewVersion=false", "--global.sendAnonymousUsage=false", "--log.level=INFO",
            f"--entryPoints.web.address=127.0.0.1:{port}", "--providers.providersThrottleDuration=100ms",
            f"--providers.consul.endpoints={balancer.consul_address}",
            f"--providers.consulCatalog.endpoint.address={balancer.consul_address}",
            "--providers.consulCatalog.exposedByDefault=false", "--providers.consulCatalog.watch=true", *flags,
        ], **variables) for port, balancer in zip(self.ports, balancers)]

    @staticmethod
    def backends(port, route):
        replies = [cluster.http_get(f"http://127.0.0.1:{port}/{route}") for _ in range(4)]
        return sorted({int(body.split()[1]) if status == 200 else status for status, body in replies})

    def view(self):
        for program in self.programs:
            program.require_alive()
        return [(self.backends(port, "catalog"), self.backends(port, "kv")) for port in self.ports]

    def expect(self, passing, _critical, routed):
        return [(passing or [404], [routed])] * len(self.ports)
