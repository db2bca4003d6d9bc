"""The suite `archive`: an export, compared with a member's restart from the same snapshot and log plus a `snapshot save`."""
import argparse
import json
import os
import subprocess
import time
from typing import Any

import cluster
import generators
import large_suite
import meter
import systems
from large_suite import MB, PATIENCE_S, VALUE
from table import Table

BYTES_PER_WRITE = 1000  # a million later writes for 1 GB
LATER_VALUE = 256


def command(run: cluster.Run, *words: str) -> tuple[float, int]:
    """Its seconds, and its peak resident memory."""
    began, peak = time.monotonic(), 0
    process = run.spawn([run.binary, *words], stdout=subprocess.DEVNULL)
    while process.poll() is None:
        peak = meter.proc_number(f"{process.pid}/status", "VmHWM") or peak
        time.sleep(0.005)
    if process.returncode != 0:
        raise cluster.Failure(f"synod {' '.join(words)} exited with {process.returncode}")
    return time.monotonic() - began, peak


def await_coverage(run: cluster.Run, archive: list[str]) -> dict[str, Any]:
    def covering() -> list[dict[str, Any]]:
        done = subprocess.run([run.binary, "archive", "list", *archive, "--json"], capture_output=True, check=False)
        return [one for one in json.loads(done.stdout)["histories"] if one.get("to_ms", 0) > now_ms] if done.stdout else []

    now_ms = time.time() * 1000
    [history] = cluster.wait_until("the archive to cover all writes", covering, PATIENCE_S, 0.5)
    return dict(history)


def fill(system: systems.EtcdLike, archive: list[str], values: str, size: int) -> None:
    run, [member] = system.run, system.members
    large_suite.put(system, values, size // VALUE, size // VALUE, "--sequential")
    large_suite.await_compression(system)
    archiver = run.spawn([run.binary, "archive", "run", *archive, "--endpoints", member.endpoint, "--flush-interval=1s"],
                         stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    await_coverage(run, archive)
    writes = size // BYTES_PER_WRITE
    large_suite.put(system, "random", writes // 10, writes, "--prefix", "later/", "--value-size", str(LATER_VALUE))
    [base] = await_coverage(run, archive)["bases"]
    archiver.terminate()
    archiver.wait()
    if systems.metrics(member.endpoint)["synod_snapshot_slot"] != base["slot"]:
        raise cluster.Failure("the member has a newer snapshot than the archive's base")


def measure(run: cluster.Run, options: argparse.Namespace, values: str, size: int) -> dict[str, float]:
    variant = large_suite.Variant("synod", "synod", ("--snapshot-count", str(10**9)))
    with large_suite.start(run, variant, 4 * size + 1000 * MB, size=1) as system:
        [member] = system.members
        folder, key, backup = (os.path.join(system.cluster.folder, name) for name in ("archive", "key", "backup.db"))
        archive = [folder, "--key-file", key]
        generators.run_tool(run, [run.binary, "archive", "keygen", key])
        fill(system, archive, values, size)
        rounds = []
        for _ in range(options.rounds):
            member.kill()
            export_s, export_peak = command(run, "archive", "export", *archive, backup, "--as-of=latest")
            os.unlink(backup)
            began = time.monotonic()
            member.start()
            cluster.wait_until("a linearizable read", lambda: large_suite.reads(member), PATIENCE_S)
            restart_s = time.monotonic() - began
            save_s, _ = command(run, "snapshot", "save", backup, "--endpoints", member.endpoint, "--timeout=120s")
            os.unlink(backup)
            rounds.append({"restart": restart_s, "save": save_s, "export": export_s, "ratio": export_s / (restart_s + save_s),
                           "member_mb": meter.peak_resident(member) / MB, "export_mb": export_peak / MB})
    return sorted(rounds, key=lambda figures: figures["ratio"])[len(rounds) // 2]


def archive(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    full = large_suite.data_size(options, 1000 * MB)
    large_suite.require(run, "archive", memory=4 * full, disk=8 * full)
    table = Table("archive", f"One member, values of 10 KB, and later puts of {LATER_VALUE} B; median of {options.rounds} by ratio",
                  [("values", "values", ""), ("mb", "data (MB)", ",.0f"), ("writes", "later puts", ","), ("restart", "restart (s)", ".2f"),
                   ("save", "snapshot save (s)", ".2f"), ("export", "export (s)", ".2f"), ("ratio", "ratio", ".2f"),
                   ("member_mb", "member's memory (MB)", ",.0f"), ("export_mb", "export's memory (MB)", ",.0f")])
    for values in ("pods", "random"):
        for size in (full // 10, full):
            table.add(values=values, mb=size / MB, writes=size // BYTES_PER_WRITE, **measure(run, options, values, size))
    return [table]
