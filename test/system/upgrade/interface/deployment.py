"""A secure member from `synod init` and `synod apply`, and its archiver: their commands and metrics."""
import re
import subprocess

import cluster
from init_directory import replace, variables

from . import metrics
from .build import Build
from .shell import Shell

DESCRIPTION = """members:
  m1: 127.0.0.1
client-port: {}
peer-port: {}
metrics-port: {}
users:
  app: {{readwrite: [app/]}}
settings:
  bcrypt-cost: 4
"""
CHANGED = """
    init {site}
    apply {site} --dry-run --json
    apply {site} --json
    apply {site} --prune --json
"""
ARCHIVED = """
    archive list {dir}/archive --json
    archive verify {dir}/archive --json
    archive export {dir}/archive {dir}/exported.db --as-of latest --json
    archive list {dir}/missing
    archive no-such-subcommand
    put app/a 2
    undo app/ --from {dir}/archive --as-of latest --json
    archive retire --json
"""


def start_member(shell: Shell) -> subprocess.Popen[bytes]:
    folder = shell.directory / "site/m1"
    settings = {name: value.replace("/etc/synod", str(folder)) for name, value in variables(folder / "synod.default").items()}
    with open(shell.directory / "m1.log", "wb") as log:
        return shell.build.run.spawn([shell.build.binary, "serve", *shell.build.run.pinned, f"--data-dir={shell.directory}/m1"],
                                     env=settings, stderr=log)


def archive(shell: Shell, member_url: str, archiver_url: str) -> None:
    shell.script("put app/a 1\nsnapshot save {dir}/saved.db\narchive keygen {dir}/key")
    shell.variables["SYNOD_ARCHIVE_KEY_FILE"] = str(shell.directory / "key")
    line = "archive run {dir}/archive --flush-interval 1s --listen-metrics-url {archiver}"
    process, files = shell.start(line)
    cluster.wait_until("the archiver has verified its base", lambda: re.search(
        r"(?m)^synod_archive_verified_timestamp_seconds [1-9]", cluster.http_get(f"{archiver_url}/metrics", 30)[1]), pause=0.1)
    shell.until("status --json", containing='"state":"running"')
    cluster.wait_until("the member's metrics show the archive", lambda: 'kind="archive"' in cluster.http_get(f"{member_url}/metrics")[1])
    shell.facts |= metrics.scrape("archiver", archiver_url) | metrics.scrape("member", member_url)
    process.terminate()
    shell.facts |= shell.finish(line, process, files)[2]
    shell.script(ARCHIVED)


def collect(build: Build, _recorded: set[str]) -> set[str]:
    ports = build.run.take_ports(4)
    member_url, archiver_url = (f"http://127.0.0.1:{port}" for port in ports[2:])
    shell = Shell(build, f"https://127.0.0.1:{ports[0]}", archiver=archiver_url)
    shell.values["site"] = site = shell.directory / "site"
    site.mkdir()
    (site / "cluster.yaml").write_text(DESCRIPTION.format(*ports))
    shell.script("init {site}\napply {site} --timeout 1s --json")
    member = start_member(shell)
    try:
        shell.run("apply {site} --bootstrap --json")
        replace(site / "cluster.yaml", "[app/]", "[other/]")
        shell.script(CHANGED)
        shell.variables |= {name: value for name, value in variables(site / "root.env").items() if name.startswith("SYNOD_")}
        archive(shell, member_url, archiver_url)
        (site / "secrets/root.password").unlink()
        shell.script("init {site} --renew\napply {site}")
    finally:
        member.kill()
    return shell.facts
