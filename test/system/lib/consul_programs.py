"""Consul and its clients, in pinned versions, for the system tests.

A program is taken from build/foreign/ or from PATH if it has the pinned version. Otherwise a nightly run installs it into
build/foreign/, as does any run for Consul itself, if the installer is there. Failing that, `Unavailable` names the command.
Every function returns the command that runs the program.
"""
import functools
import glob
import os
import re
import shutil
import subprocess

import cluster
import foreign

CONSUL = "1.7.3"
OPENTOFU = "1.11.5"
PROMETHEUS = "2.34.0"  # Debian's build lacks consul_sd_configs
TRAEFIK = "3.7.1"
VAULT = "2.0.1"
NOMAD = "1.11.3"
RABBITMQ = "4.2.5"
CONSUL_TEMPLATE = "0.41.1"
PATRONI = "4.1.5"
PATRONI_LIBRARIES = "py-consul==1.8.0 psycopg2-binary==2.9.10"


def environment(run, **more):
    """An environment without the user's settings for these programs, and with their update checks disabled."""
    kept = {name: value for name, value in run.environment().items()
            if not name.startswith(("CONSUL_", "VAULT_", "TF_", "TOFU_", "TRAEFIK_", "PATRONI", "PG", "OTEL_", "XDG_",
                                    "NOMAD_", "DOCKER_", "RABBITMQ_", "SPRING_"))}
    return {**kept, "HOME": run.folder, "CHECKPOINT_DISABLE": "1", **more}


def has_version(path, version, argument):
    if not os.access(path, os.X_OK):
        return False
    if any(glob.glob(f"../conda-meta/{os.path.basename(path)}-{version}-*.json", root_dir=os.path.dirname(one))
           for one in (path, os.path.realpath(path))):
        return True  # conda-forge's Prometheus does not print its version
    if argument is None:
        return False
    done = subprocess.run([path, argument], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                          timeout=120, env={**os.environ, "CHECKPOINT_DISABLE": "1"})
    return re.search(rf"(?<![\d.]){re.escape(version)}(?![\d.])", done.stdout) is not None


@functools.cache
@cluster.exclusively("consul-programs")
def find(program, version, argument, tool, install):
    """`argument` makes the program print its version; with None, only a conda package is accepted.
    `install` is a shell command that uses `tool` to create env/bin/PROGRAM."""
    installed = os.path.join(cluster.ROOT, "build/foreign", program, "env/bin", program)
    for path in (installed, *(os.path.join(folder, program) for folder in os.get_exec_path())):
        if has_version(path, version, argument):
            return [path]
    if (cluster.LEVEL != "nightly" and program != "consul") or not shutil.which(tool):
        raise cluster.Unavailable(f"{program} {version} is not installed: put it on PATH, or run `{install}` in "
                                  f"build/foreign/{program} (a nightly run does that if {tool} is installed)")
    foreign.make(program, [tool], install)
    if not has_version(installed, version, argument):
        raise cluster.Failure(f"`{install}` did not install {program} {version}")
    return [installed]


def from_conda_forge(program, version, argument="version", package=None):
    return find(program, version, argument, "micromamba",
                f"micromamba create -q -y -p ./env --override-channels -c conda-forge {package or program}={version}")


def consul():
    return from_conda_forge("consul", CONSUL)


def opentofu():
    return from_conda_forge("tofu", OPENTOFU, package="opentofu")


def prometheus():
    return from_conda_forge("prometheus", PROMETHEUS, "--version")


def traefik():
    return from_conda_forge("traefik", TRAEFIK)


def vault():
    return from_conda_forge("vault", VAULT)


def nomad():
    return from_conda_forge("nomad", NOMAD, None)  # it must not run outside a network namespace


def rabbitmq():
    return from_conda_forge("rabbitmq-server", RABBITMQ, None)  # any argument would start a broker


def consul_template():
    return find("consul-template", CONSUL_TEMPLATE, "-version", "go",
                f"CGO_ENABLED=0 GOBIN=$PWD/env/bin go install github.com/hashicorp/consul-template@v{CONSUL_TEMPLATE}")


def patroni():
    return find("patroni", PATRONI, "--version", "/usr/bin/python3",
                f"/usr/bin/python3 -m venv env && env/bin/pip install -q patroni=={PATRONI} {PATRONI_LIBRARIES}")


def dig():
    if not shutil.which("dig"):
        raise cluster.Unavailable("dig is not installed: run `script/deps full`, or install the package bind9-dnsutils")
    return ["dig"]


def postgresql():
    """The folder of the server's programs. Debian's package decides the version."""
    found = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    if not found:
        raise cluster.Unavailable("PostgreSQL is not installed: run `script/deps nightly`, or install the package postgresql")
    return os.path.dirname(os.path.realpath(found))
