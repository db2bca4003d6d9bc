"""Takes a running cluster through all five engines, beside many concurrent writers at all its members."""
import json
import signal
import subprocess
from collections.abc import Iterator, Sequence

import cluster

PUTS_A_SECOND = 1000
ORDER = sorted(cluster.ENGINES, key=lambda engine: engine == "multipaxos")  # the default is last, so every round begins with a switch


def switch(run: cluster.Run, flags: Sequence[str], engine: str) -> None:
    def switched() -> bool:
        done = subprocess.run([run.binary, "member", "engine", engine, "--json", *flags], env=run.environment(), cwd=run.folder,
                              capture_output=True, text=True, timeout=120, check=False)
        return done.returncode == 0 and json.loads(done.stdout)["engine"] == engine
    cluster.wait_until(f"the switch to {engine}", switched, 120, 0.5)


def rounds(run: cluster.Run, flags: Sequence[str]) -> Iterator[str]:
    """Yields each engine while it runs under that load. `flags` connect a command to all members as root."""
    for engine in ORDER:
        switch(run, flags, engine)
        crowd = run.spawn([run.binary, "bench", "put", "--connections=24", "--streams=4", f"--rate={PUTS_A_SECOND}", "--keys=100",
                           "--value-size=32", "--duration=1h", "--quiet", "--json", *flags], stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL, text=True)
        yield engine
        crowd.send_signal(signal.SIGINT)
        report = crowd.communicate(timeout=60)[0]
        puts = json.loads(report)["operations"].get("write", {}).get("done", 0) if report else 0
        if puts < PUTS_A_SECOND // 10:
            raise cluster.Failure(f"under {engine}, the concurrent writers made only {puts} puts")
        cluster.say(f"  ok      {engine}: {puts} concurrent puts")


def member_engine(run, member, *arguments):
    done = subprocess.run([run.binary, "member", "engine", *arguments, "--json", "--endpoints",
                           member.endpoint], text=True, capture_output=True, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"member engine {' '.join(arguments)}: {done.stderr.strip()}")
    return json.loads(done.stdout)
