"""The HTTP routes of each listener, and the JSON fields of the responses that Synod defines."""
import base64
import http.client
import json
import re

import cluster

from . import json_shape
from .build import Build

# Paths that are not whole string literals in the source.
COMPOSED = {"/", "/commands", "/status.json?history", "/livez/serializable_read",
            *(f"/readyz/{check}" for check in ("data_corruption", "serializable_read", "linearizable_read", "non_learner",
                                               "peer_links", "disk"))}
HEALTH_CHECKS = ("/health", "/livez", "/readyz")


def request(url: str, method: str, path: str, body: str | None = None) -> tuple[int, str, str]:
    """Status, media type and body. The status is 0 if there is no response."""
    connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=30)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type", "").partition(";")[0], response.read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return 0, "", ""
    finally:
        connection.close()


def healthy_response(url: str, path: str) -> tuple[int, str, str]:
    """A health check responds with 503 while the member is slow."""
    return cluster.wait_until(f"{url}{path} is healthy", lambda: (reply := request(url, "GET", path))[0] != 503 and reply)


def candidates(build: Build, urls: dict[str, str]) -> set[tuple[str, str, str]]:
    paths = build.candidates("src/front", r'"(/[a-z][a-z0-9/._-]*)"') | COMPOSED
    paths |= {path.replace("/v3/", "/v3beta/") for path in paths}
    admin = {"/commands", *re.findall(r'href="([^"]+)"', request(urls["zookeeper-admin"], "GET", "/commands")[2])}
    return ({(listener, method, path) for listener in ("client", "client-http", "metrics") for method in ("GET", "POST") for path in paths}
            | {("zookeeper-admin", "GET", path) for path in admin})


def probe(build: Build, recorded: set[str], urls: dict[str, str]) -> set[str]:
    """A POST has a malformed body, so a route that exists responds with 400 and changes nothing."""
    wanted = {(found[1], found[2], found[3]) for fact in recorded if (found := re.match(r"route (\S+) (\S+) (\S+):", fact))}
    facts = set()
    for listener, method, path in sorted(wanted | (candidates(build, urls) if build.discover else set())):
        if method == "GET" and path.startswith(HEALTH_CHECKS):
            status, media_type, body = healthy_response(urls[listener], path)
        else:
            status, media_type, body = request(urls[listener], method, path, "{" if method == "POST" else None)
        if status == (400 if method == "POST" else 200):
            facts.add(f"route {listener} {method} {path}: {media_type}")
            if method == "GET" and listener in ("client", "zookeeper-admin"):
                facts |= json_shape.facts(f"GET {path}", body)
    return facts


def synod_responses(url: str) -> set[str]:
    """Calls the documented routes under /synod/v1 that end by themselves. protocol.py has every field of their messages."""
    facts: set[str] = set()

    def post(route: str, **body: object) -> dict:
        status, _, text = request(url, "POST", f"/synod/v1/{route}", json.dumps(body))
        facts.update(json_shape.facts(f"POST /synod/v1/{route}" + ("" if status == 200 else f" (status {status})"), text))
        return json.loads(text.splitlines()[0]) if status == 200 and text else {}

    name = base64.b64encode(b"http").decode()
    post("stream/configure", stream=name, settings={"queue": True, "max_length": 10})
    post("stream/publish", stream=name, entries=[{"fields": [{"name": name, "value": name}]}])
    post("stream/read", stream=name, after="0-0", count=1)
    taken = post("stream/take", streams=[name], group=name, consumer=name, count=1).get("deliveries", [])
    cluster.wait_until("oldest_ms, which the gateway omits while it is 0", lambda: "oldest_ms" in str(post("stream/describe", stream=name)))
    post("stream/settle", stream=name, group=name, items=[{"id": job["entry"]["id"], "token": job["token"]} for job in taken])
    post("stream/retry", stream=name, group=name)
    post("stream/delete", stream=name)
    request(url, "POST", "/v3/lease/grant", json.dumps({"ID": 1, "TTL": 600}))
    lock = post("lock/acquire", name=name, lease=1)
    post("lock/list")
    post("lock/release", key=lock.get("key"), token=lock.get("token"))
    post("barrier/arrive", name=name, parties=1, phase=1, party=name, lease=1)
    return facts
