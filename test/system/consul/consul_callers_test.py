#!/usr/bin/python3
"""Callers that must not get what they ask for: web pages of other sites, and clients that name another node's IDs."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster

CHROME = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/120.0.0.0 Safari/537.36"}
FIREFOX = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"}
POWERSHELL = {"User-Agent": "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.0"}


def browsers(check, client, admin):
    named = {"Host": "page.example:8500"}
    rebound = {**named, "Origin": "http://page.example:8500"}
    client.put("kv/kept", "v")
    for what, headers, status in [
            ("a rebound page with Origin", rebound, 403),
            ("a rebound page in Chrome", {**named, **CHROME}, 403),
            ("a rebound page in Firefox", {**named, **FIREFOX}, 403),
            ("a rebound page with fetch metadata", {**named, "Sec-Fetch-Site": "same-origin"}, 403),
            ("a rebound page with Referer", {**named, "Referer": "http://page.example:8500/"}, 403),
            ("a rebound page with a language", {**named, "Accept-Language": "en"}, 403),
            ("another origin", {"Origin": "http://page.example"}, 403),
            ("another site's image", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "image"}, 403),
            ("another site's link", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, 200),
            ("a browser by address", CHROME, 200),
            ("a browser by a listed name", {"Host": "listed.example", **CHROME}, 200),
            ("a program by any name", named, 200),
            ("Go after a redirect", {**named, "Referer": "http://page.example:8500/v1/kv//kept"}, 200),
            ("PowerShell by any name", {**named, **POWERSHELL}, 200),
            ("Node's fetch by any name", {**named, "Sec-Fetch-Mode": "cors", "Accept-Language": "*"}, 200)]:
        replies = client.get("kv/kept", headers=headers), admin.get("/commands/ruok", headers=headers)
        check.equal(what, [reply.status for reply in replies], [status] * 2)
    writes = [client.put("kv/planted", "v", headers=rebound), client.request("DELETE", "/%761/kv/kept", headers=rebound)]
    check.equal("a page changes nothing", ([reply.status for reply in writes], client.get("kv/?keys").json()), ([403, 403], ["kept"]))


def other_nodes(check, port):
    owner, other = (consul_cluster.Client(port, source=source) for source in ("127.0.0.2", "127.0.0.3"))
    web = {"Name": "web", "Check": {"CheckID": "alive", "TTL": "1h"}}
    owner.put("agent/service/register", web)
    for method, path, status in [("PUT", "service/deregister/web", 404), ("PUT", "check/deregister/alive", 404),
                                 ("PUT", "check/pass/alive", 500), ("PUT", "service/maintenance/web?enable=false", 404),
                                 ("GET", "service/web", 404), ("GET", "health/service/id/web", 404)]:
        reply = other.request(method, f"agent/{path}")
        check(f"{path} names both nodes",
              reply.status == status and '"127.0.0.2", but this client is node "127.0.0.3"' in reply.text, reply.text)
    check.equal("an unknown ID succeeds", [other.put(f"agent/{kind}/deregister/none").status for kind in ("service", "check")], [200, 200])
    other.put("agent/service/register", web)
    check.equal("a caller removes only its own instance",
                (other.put("agent/service/deregister/web").status, [one["Node"] for one in other.get("health/checks/web").json()]),
                (200, ["127.0.0.2"]))


def test(run):
    check = cluster.Checks()
    admin, zookeeper = run.take_ports(2)
    made = consul_cluster.Synod(run, 1, extra=["--host-whitelist", "listed.example", "--listen-zookeeper-urls", f"zk://127.0.0.1:{zookeeper}",
                                               "--listen-zookeeper-admin-urls", f"http://127.0.0.1:{admin}"]).start()
    browsers(check, made.members[0].http, consul_cluster.Client(admin))
    other_nodes(check, made.members[0].consul_port)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
