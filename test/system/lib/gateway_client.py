"""Connections to the JSON gateway of a member or a proxy. Under the production profile they use TLS and are logged in."""
import http.client
import socket
import ssl

import etcd_api as api
import production

ROOT_PATHS = ("/v3/auth/", "/v3/kv/compaction", "/v3/cluster/member/add", "/v3/cluster/member/remove")


def connect(port, protocol="http/1.1", timeout=40):
    """A socket. With TLS, it offers `protocol` by ALPN."""
    connection = socket.create_connection(("127.0.0.1", port), timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not api.SECURED.get(f"127.0.0.1:{port}"):
        return connection
    context = ssl.create_default_context(cadata=b"".join(production.TLS.get_ca_certs(binary_form=True)))
    context.set_alpn_protocols([protocol])
    return context.wrap_socket(connection, server_hostname="127.0.0.1")


def login(endpoint, path):
    """The headers with root's token if the path needs it, or else with the application user's."""
    access = api.SECURED.get(endpoint)
    if not access:
        return {}
    return {"authorization": dict(access.root if path.startswith(ROOT_PATHS) else access.app)["token"]}


class Http1(http.client.HTTPConnection):
    def __init__(self, server):
        super().__init__(server.endpoint, timeout=30)
        self.endpoint = server.endpoint

    def connect(self):
        self.sock = connect(self.port, timeout=self.timeout)

    def request(self, method, url, body=None, headers=None, **options):
        super().request(method, url, body, {**login(self.endpoint, url), **(headers or {})}, **options)
