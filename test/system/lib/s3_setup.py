"""Credentials, namespaces and checks for the tests that archive to S3."""
import os
import subprocess

import cluster

SECRET, TOKEN = os.urandom(20).hex() + "/+", os.urandom(900).hex() + "=="


def fails(check, name, done, *texts):
    output = done.stdout + done.stderr
    check(name, done.returncode == 1 and all(text in output for text in texts) and len(output) < 3100
          and not any(text in output for text in (SECRET[:12], TOKEN[:12], "\x9b")), f"{done.returncode}: {output}")


def enter_namespaces():
    """Also drops the user's AWS settings."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "SSL_CERT_"))]:
        del os.environ[name]
    cluster.in_namespaces("--net", "--mount")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
