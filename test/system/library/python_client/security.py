"""TLS, client certificates, users and permissions, on a cluster of its own."""
import asyncio
import os
from pathlib import Path
from unittest import mock

import synod
import tls_setup

from .rig import PATIENCE


@mock.patch.dict(os.environ)
def test(rig):
    for name in "SYNOD_CACERT", "SYNOD_USER":  # the profile's do not fit this cluster
        os.environ.pop(name, None)
    authority, other = (tls_setup.Authority(rig.run.folder, name) for name in ("ca", "other-ca"))
    for name in "server", "client":
        authority.issue(name)
    made = rig.run.cluster(name="secure", extra=["--bcrypt-cost=4"], plain=True)
    for member in made.members:
        member.start("--listen-client-urls", f"{member.client_url},{tls_setup.https(member)}", "--cert-file", authority.file("server"),
                     "--key-file", authority.file("server", "key"), "--trusted-ca-file", authority.path, "--client-cert-auth")
    made.wait_healthy()
    for words in ("user add root:secret", "user grant-role root root", "user add app:word", "role add app", "user grant-role app app",
                  "role grant-permission app readwrite app/ --prefix", "auth enable"):
        rig.command(*words.split(), "--endpoints", made.endpoints[0])
    tls = {"cacert": Path(authority.path), "cert": authority.file("client"), "key": authority.file("client", "key")}
    with synod.connect(made.endpoints, user="app", password="word", timeout=PATIENCE, **tls) as db:
        with db.lock("app/lock") as lock:
            rig.check("TLS and a user", db.transaction(when=[lock.fence], then=[synod.Put("app/k", "v")]))
        queue = db.queue("app/queue")
        rig.check("a queue with that user", queue.push("job") and queue.take(PATIENCE).ack())
        for name, use in {"put": lambda: db.put("k", ""), "watch": lambda: db.watch("k"), "lock": db.lock("l").acquire}.items():
            rig.raises(f"a forbidden {name}", synod.PermissionDeniedError, use)
    rig.raises("a wrong password", synod.AuthenticationError, lambda: synod.connect(made.endpoints, user="app:no", timeout=PATIENCE, **tls))
    rig.raises("no user", synod.AuthenticationError, lambda: synod.connect(made.endpoints, timeout=PATIENCE).get("app/k"))
    rig.raises("an untrusted server", synod.UnavailableError,
               lambda: synod.connect(made.endpoints, timeout=1, **{**tls, "cacert": other.path}), "certificate")
    rig.raises("a missing file", synod.InvalidError, lambda: synod.connect(made.endpoints, timeout=0.5, cacert="no.pem"), "no.pem")

    async def read():
        async with synod.aio.connect() as db:
            return (await db.get("app/k")).value
    settings = {"endpoints": ",".join(made.endpoints), "user": "app", "password": "word", "timeout": "60s", **tls}
    with mock.patch.dict(os.environ, {f"SYNOD_{name.upper()}": str(value) for name, value in settings.items()}):
        rig.check.equal("the same from the environment, in asyncio", asyncio.run(read()), b"v")
    made.stop()
