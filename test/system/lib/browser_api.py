"""A client of the data browser's API, and a cluster that serves it."""
import base64
import json

import cluster
import consul_cluster
import jute
from dashboard_page import ask

NOT_FOUND, EXISTS, DENIED, PRECONDITION, ABORTED, INVALID = 5, 6, 7, 9, 10, 3


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def raw(text):
    return base64.b64decode(text or "")


class Api:
    """Calls return the response, or the gRPC code of an error."""

    def __init__(self, member, token=None):
        self.member, self.token = member, token

    def __call__(self, path, /, **body):
        fields = {name: b64(value) if isinstance(value, bytes) else value for name, value in body.items()}
        path = path if path.startswith("/") else f"/synod/v1/{path}"
        status, _, text = ask(self.member.client_port, path, json.dumps(fields), **({"Authorization": self.token} if self.token else {}))
        return json.loads(text) if status == 200 else json.loads(text)["code"]

    def must(self, path, /, **body):
        answer = self(path, **body)
        if isinstance(answer, int):
            raise cluster.Failure(f"{path} {body}: code {answer}")
        return answer

    def log_in(self, name):
        return Api(self.member, self.must("/v3/auth/authenticate", name=name, password="secret")["token"])

    def pages(self, method, prefix, limit, field="children"):
        rows, cursor = [], ""
        while True:
            page = self(f"browser/{method}", prefix=prefix, limit=limit, **{"from": cursor})
            if isinstance(page, int):
                return page
            rows += page.get(field, [])
            if not (cursor := page.get("next")):
                return rows

    def add_user(self, name, *permissions):
        """A permission is (key, range_end, kind)."""
        self.must("/v3/auth/user/add", name=name, password="secret")
        self.must("/v3/auth/role/add", name=name)
        self.must("/v3/auth/user/grant", user=name, role=name)
        for key, end, kind in permissions:
            self.must("/v3/auth/role/grant", name=name, perm={"key": b64(key), "range_end": b64(end), "permType": kind})


def start(run, size=3, extra=()):
    """A cluster that serves all three APIs."""
    made = consul_cluster.Synod(run, size, extra=["--bcrypt-cost", "4", *extra])
    for member in made.members:
        jute.start(member)
    jute.wait_listed(made)
    return made
