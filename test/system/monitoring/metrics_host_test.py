#!/usr/bin/python3
"""A browser gets /metrics of a member, proxy, agent or archiver only under a known host name. Scrapers always do."""
import http.client
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster

from proxy import Proxy

WHITELIST = "--host-whitelist=known.example"
BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0", "Accept-Language": "en"}
SCRAPER = {"User-Agent": "Prometheus/3.5.0"}


def status(url, path, host, headers):
    port = int(url.rpartition(":")[2])
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path, headers={"Host": f"{host}:{port}", **headers})
        return connection.getresponse().status
    except ConnectionRefusedError:
        return None
    finally:
        connection.close()


def test(run):
    check = cluster.Checks()
    own, consul, agent, agent_api = (f"http://127.0.0.1:{port}" for port in run.take_ports(4))
    made = run.cluster(size=1, extra=[WHITELIST, f"--listen-metrics-urls={own}", f"--listen-consul-urls={consul}"]).start()
    member = made.members[0]
    proxy = Proxy(run, made.endpoints, WHITELIST).start()
    archiver = archives.Archive(run).follow(made.endpoints, WHITELIST)
    with open(os.path.join(run.folder, "agent.log"), "wb") as log:
        run.spawn([run.binary, "agent", f"--join={consul}", "--node=n1", f"--listen-consul-urls={agent_api}",
                   "--listen-consul-dns=", f"--data-dir={run.folder}/agent",
                   f"--listen-metrics-url={agent}", WHITELIST], stdout=log, stderr=log)
    for name, url, path in (("a member", member.client_url, "/metrics"), ("its metrics port", own, "/metrics"),
                            ("its variables", own, "/debug/vars"), ("a proxy", proxy.client_url, "/metrics"),
                            ("its metrics port", proxy.metrics_url, "/proxy/metrics"), ("an agent", agent, "/metrics"),
                            ("an archiver", archiver.url, "/metrics")):
        check.equal(f"{name}: a scraper may use any name",
                    cluster.wait_until(f"{name} listens", lambda url=url, path=path: status(url, path, "unknown.example", SCRAPER)), 200)
        check.equal("a browser only a known one",
                    [status(url, path, host, BROWSER) for host in ("unknown.example", "known.example", "localhost", "127.0.0.1")],
                    [403, 200, 200, 200])
        check.equal("and no page of another site", status(url, path, "127.0.0.1", {**BROWSER, "Origin": "http://unknown.example"}), 403)
    check.equal("health checks stay open",
                [status(url, "/livez", "unknown.example", BROWSER) for url in (own, proxy.metrics_url, archiver.url)], [200] * 3)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
