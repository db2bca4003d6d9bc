"""The production profile: members as `synod init` configures them.

Clients and peers use TLS, and authentication is enabled from the start. Applications log in as APP, which may read and write
all keys but is not root. Unlike a real deployment, the password hashes are cheap and login tokens outlive the test.
"""
import dataclasses
import pathlib
import ssl
import subprocess


@dataclasses.dataclass(frozen=True)
class User:
    name: str
    password: str
    consul_token: str

    @property
    def login(self):
        return f"{self.name}:{self.password}"


ROOT = User("root", "root-password", "0b7e5a52-7d0c-4f55-8a41-3c9d1e6f2b80")
APP = User("app", "app-password", "6f1b6c1e-52c1-4b8e-9d53-0d6a3c0f7a11")
ROOT_HASH = "$2b$04$T0JU1GeoUh9G9wKTvjWqhO6NU8RQZqdpxqaVwUVhi8ovQZM6/srV2"

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts the profile's CA


class Profile:
    """The certificates of one run. `synod init` issues them for 127.0.0.1, so all members and proxies can share them."""

    def __init__(self, run):
        subprocess.run([run.binary, "init", "profile", "m1=127.0.0.1"], cwd=run.folder, env=run.environment(),
                       stdout=subprocess.DEVNULL, check=True)
        self.folder = pathlib.Path(run.folder, "profile/m1")
        (self.folder / "root.hash").write_text(ROOT_HASH)
        for user in ROOT, APP:
            pathlib.Path(self.token_file(user)).write_text(user.consul_token)
        self.ca = str(self.folder / "client-ca.crt")
        TLS.load_verify_locations(self.ca)

    def server_flags(self):
        """The certificate of a member's or a proxy's client ports."""
        return [f"--cert-file={self.folder}/server.crt", f"--key-file={self.folder}/server.key"]

    def member_flags(self):
        return [*self.server_flags(), f"--peer-cert-file={self.folder}/peer.crt", f"--peer-key-file={self.folder}/peer.key",
                f"--peer-trusted-ca-file={self.folder}/peer-ca.crt", "--peer-client-cert-auth",
                f"--root-password-hash-file={self.folder}/root.hash", "--bcrypt-cost=4", "--auth-token-ttl=86400"]

    def client_flags(self, user=APP):
        """For synod's commands and etcdctl."""
        return [f"--cacert={self.ca}", f"--user={user.login}"]

    def token_file(self, user=APP):
        return str(self.folder / f"{user.name}.token")


def user_commands():
    """The arguments of the synod commands that create the users of a new cluster."""
    return [["user", "add", ROOT.login], ["user", "grant", ROOT.name, "root"],
            ["user", "add", APP.login], ["role", "add", APP.name], ["role", "grant", APP.name, "readwrite", "", "--prefix"],
            ["user", "grant", APP.name, APP.name], ["auth", "enable"]]
