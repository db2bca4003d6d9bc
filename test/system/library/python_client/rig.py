"""What the parts share: a cluster, checks, and ways to run small programs."""
import concurrent.futures
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import cluster
import production

PATIENCE = 60  # seconds, for what should take milliseconds


def readme_blocks(language, page="python/README.md"):
    return re.findall(rf"(?s)```{language}\n(.*?)```", Path(cluster.ROOT, page).read_text())


class Rig:
    def __init__(self, run, packages):
        self.run = run
        self.packages = packages
        self.check = cluster.Checks()
        self.cluster = run.cluster(extra=["--bcrypt-cost=4"]).start()
        self.endpoints = ",".join(self.cluster.endpoints)
        os.environ["SYNOD_ENDPOINTS"] = self.endpoints  # no test may reach the default address
        if run.profile:  # for every connection, program and command
            os.environ.update(SYNOD_CACERT=run.profile.ca, SYNOD_USER=production.APP.login)
        self.nowhere = f"127.0.0.1:{run.take_ports(1)[0]}"
        self.background = concurrent.futures.ThreadPoolExecutor(16).submit

    def raises(self, name, kind, call, words=""):
        try:
            outcome = call()
        except Exception as error:  # noqa: BLE001 (any other exception is a failed check)
            outcome = error
        self.check(name, isinstance(outcome, kind) and words in str(outcome), repr(outcome))
        return outcome

    def start(self, program, endpoints=None, imported=True):
        environment = {**self.run.environment(), "PYTHONPATH": self.packages, "SYNOD_ENDPOINTS": endpoints or self.endpoints,
                       "SYNOD_TIMEOUT": f"{PATIENCE}s"}
        return self.run.spawn([sys.executable, "-u", "-c", "import synod\n" * imported + textwrap.dedent(program)],
                              env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def program(self, program, endpoints=None, imported=True):
        """Returns (exit status, standard output, standard error)."""
        process = self.start(program, endpoints, imported)
        output, errors = process.communicate(timeout=2 * PATIENCE)
        return process.returncode, output, errors

    def command(self, *words):
        return subprocess.run([self.run.binary, *words], env={**self.run.environment(), "SYNOD_ENDPOINTS": self.endpoints},
                              check=True, capture_output=True, text=True, timeout=PATIENCE).stdout
