"""Rounds by OpenStack's etcd3gw, which uses the JSON gateway; libraries_test.py says what a round is. It knows one
endpoint and no passwords, so this program tries the next endpoint after an error, and gets the token itself."""
import itertools
import sys
import urllib.parse

import etcd3gw
from etcd3gw.exceptions import Etcd3Exception


def one_round(client, key, value):
    lease = client.lease(3600)
    lease.refresh()
    client.put(key, value, lease)
    (got, metadata), = client.get(key, metadata=True)
    seen = client.watch_once(key, timeout=10, start_revision=int(metadata["mod_revision"]))
    try:
        client.put("forbidden", value)
    except Etcd3Exception as error:
        if "permission denied" in str(error.detail_text):
            return f"{got.decode()} {seen['kv']['value'].decode()}"
    return "error not denied"


def main(endpoints, authority, certificate, key, user, password):
    urls = itertools.cycle(map(urllib.parse.urlparse, endpoints.split(",")))
    client = None
    for line in sys.stdin:
        try:
            if client is None:
                url = next(urls)
                client = etcd3gw.client(url.hostname, url.port, protocol="https", ca_cert=authority, cert_cert=certificate,
                                        cert_key=key, timeout=10)
                client.session.trust_env = False  # REQUESTS_CA_BUNDLE would replace the CA
                login = client.post(client.get_url("/auth/authenticate"), json={"name": user, "password": password})
                client.session.headers["Authorization"] = login["token"]
            print(one_round(client, user, line.strip()), flush=True)
        except (OSError, Etcd3Exception) as error:
            print("error", repr(error), flush=True)
            client = None


main(*sys.argv[1:])
