#!/usr/bin/python3
"""The member, proxy, agent and archiver name each ETCD_* or SYNOD_* variable that they ignore, and start anyway."""
import json
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

SECRET = "hunter2"
KUBERNETES = {"SYNOD_PORT": "tcp://127.0.0.1:1", "SYNOD_SERVICE_HOST": "127.0.0.1", "SYNOD_SERVICE_PORT": "1",
              "SYNOD_SERVICE_PORT_CLIENT": "1", "SYNOD_PORT_2379_TCP_ADDR": "127.0.0.1", "SYNOD_PEERS_PORT": "tcp://127.0.0.1:1"}


def test(run):
    check = cluster.Checks()
    inherited = {name: value for name, value in run.environment().items() if not name.startswith("SYNOD_")}

    def warns(story, command, ready, expected, **quiet):
        """`expected` has the last words of each variable's warning."""
        path = pathlib.Path(run.folder, f"{story}.log")
        with path.open("wb") as log:
            process = run.spawn([run.binary, *command], stdout=log, stderr=log,
                                env={**inherited, **KUBERNETES, **quiet, **dict.fromkeys(expected, SECRET)})
        cluster.wait_until(f"{story} starts", lambda: ready in path.read_text())
        lines = [json.loads(line) for line in path.read_text().splitlines() if '"environment-variable"' in line]
        check.equal(story, {line["environment-variable"]: line["msg"].split("; ")[-1] for line in lines}, expected)
        check("it runs, and logs no value", process.poll() is None and SECRET not in path.read_text(), path.read_text())
        process.kill()
        process.wait()

    unknown = "unrecognized environment variable"
    client, peer, spare = (f"http://127.0.0.1:{port}" for port in run.take_ports(3))
    urls = {"listen-client-urls": client, "advertise-client-urls": client, "listen-peer-urls": peer, "initial-advertise-peer-urls": peer}
    warns("member", ["serve", *(f"--{flag}={url}" for flag, url in urls.items())], "ready to serve", {
        "SYNOD_CLIENT_CERT_AUTH": "synod serve reads ETCD_CLIENT_CERT_AUTH instead",
        "ETCD_ENGINE": "synod serve reads SYNOD_ENGINE instead",
        "SYNOD_LISTEN_PEER_URLS": "--listen-peer-urls applies instead", "SYNOD_VERSION": unknown, "ETCD_NMAE": unknown,
        "SYNOD_JOIN": unknown, "SYNOD_ARCHIVE_KEY_FILE": unknown,
    }, SYNOD_ENDPOINTS=client, SYNOD_USER="root:" + SECRET, SYNOD_STRICT_EXIT_CODE="1", ETCD_LOG_LEVEL="info")
    pathlib.Path(run.folder, "member.yml").write_text(json.dumps({**urls, "data-dir": "from-file"}))
    warns("member with a file", ["serve", "--config-file=member.yml"], "ready to serve", {"SYNOD_CLIENT_CERT_AUTH": unknown})
    warns("proxy", ["proxy", "--listen-client-urls", spare], "ready to serve", {
        "ETCD_TRUSTED_CA_FILE": "synod proxy reads SYNOD_TRUSTED_CA_FILE instead", "ETCD_DATA_DIR": unknown, "SYNOD_CERT_FIEL": unknown,
        "SYNOD_NAMESPACE": "the flags of etcd's proxy have no variables"}, SYNOD_ENDPOINTS=client)
    http, dns = run.take_ports(2)
    warns("agent", ["agent", "--join", client, "--data-dir=agent", "--advertise-consul-address=127.0.0.1",
                    f"--listen-consul-urls=http://127.0.0.1:{http}", f"--listen-consul-dns=127.0.0.1:{dns}"], '"info"', {
        "ETCD_TOKEN_FILE": "synod agent reads SYNOD_TOKEN_FILE instead", "SYNOD_TRUSTED_CA_FILE": unknown}, SYNOD_NODE="web")
    warns("archiver", ["archive", "run", "archive", "--no-encryption"], "archiving", {
        "SYNOD_RETAIN": "synod archive run reads SYNOD_ARCHIVE_RETAIN instead", "ETCD_NAME": unknown, "ETCD_KEY_FILE": unknown,
        "SYNOD_ARCHIVE_CACERT": "synod archive run reads SYNOD_CACERT instead"}, SYNOD_ARCHIVE="archive", SYNOD_ENDPOINTS=client)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
