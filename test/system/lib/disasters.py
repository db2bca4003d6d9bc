"""Restores and recoveries of a running test cluster, at its old addresses."""
import os
import shutil
import subprocess

import cluster


def offline(run: cluster.Run, *words: str, program: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([program or run.binary, *words], env={**run.environment(), **variables}, cwd=run.folder,
                          capture_output=True, text=True, timeout=120, check=False)


def require(done: subprocess.CompletedProcess[str]) -> None:
    if done.returncode != 0:
        raise cluster.Failure(f"{done.args} exited with {done.returncode}: {done.stdout}{done.stderr}")


def restore_words(member: cluster.Member, backup: str) -> list[str]:
    flag = dict(zip(member.flags(), member.flags()[1:]))
    names = ("--data-dir", "--name", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls")
    return ["snapshot", "restore", backup, *(word for name in names for word in (name, flag[name]))]


def restore(members: list[cluster.Member], backup: str, *flags: str, program: str = "") -> None:
    """Kills the members, and replaces their data."""
    for member in members:
        member.kill()
    for member in members:
        run = member.cluster.run
        if os.path.exists(member.data):
            shutil.rmtree(member.data)
        engine = ["--engine", run.engine] if run.engine and not program else []
        require(offline(run, *restore_words(member, backup), *engine, *flags, program=program))


def lose_all_but(survivor: cluster.Member) -> None:
    """Kills all members. The others no longer belong to the cluster."""
    for member in survivor.cluster.members:
        member.kill()
    survivor.cluster.members = [survivor]


def recover(survivor: cluster.Member) -> None:
    lose_all_but(survivor)
    require(offline(survivor.cluster.run, "recover", survivor.data, "--force"))
