"""A host for the install script: a mount and PID namespace with a stand-in for systemctl. It needs root."""
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import cluster

# As in the units, a member is active once it has been ready, and a process that exits is about to be restarted.
SYSTEMCTL = r"""#!/bin/bash
unit=${!#}
alive() { [ -s /run/$unit.pid ] && grep -qs '^State:.[RSDT]' /proc/$(</run/$unit.pid)/status; }
ready() { grep -qs READY=1 /run/$unit.notified; }
state() { if alive; then ready && echo $1 || echo $2; elif [ -e /run/$unit.pid ]; then echo $3; else echo $4; fi; }
stop() { ! alive || kill $(</run/$unit.pid); while alive; do sleep 0.02; done; rm -f /run/$unit.pid /run/$unit.notified; }
start() (
    chown synod /var/lib/synod
    unset ${!SYNOD_*} ${!ETCD*}
    set -a
    [ $unit != synod ] || ETCD_DATA_DIR=/var/lib/synod
    NOTIFY_SOCKET=/run/$unit.socket
    . /etc/default/$unit
    [ $unit = synod ] && set -- serve || set -- archive run "$SYNOD_ARCHIVE"
    setsid setpriv --reuid synod --regid synod --clear-groups synod "$@" >>/run/log 2>&1 </dev/null &
    echo $! >/run/$unit.pid
)
case $* in
*LoadState*) echo loaded ;;
*EnvironmentFiles*) printf '%s (ignore_errors=yes)\n' /etc/default/$unit /etc/default/second ;;
*MainPID*) alive && cat /run/$unit.pid || echo 0 ;;
*ActiveState*) state active activating activating inactive ;;
*SubState*) state running start auto-restart dead ;;
stop*) stop ;;
restart*)
    stop
    start
    step
    [ $2 = --no-block ] || until ready; do alive || ready || exit 1; sleep 0.05; done ;;
esac
"""
# Process 1 of a host. It receives the units' notifications.
MANAGER = """
import os, select, signal, socket
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
units = {socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM): unit for unit in ("synod", "synod-archive")}
os.umask(0)
for one, unit in units.items():
    one.bind(f"/run/{unit}.socket")
while True:
    for one in select.select(units, [], [])[0]:
        with open(f"/run/{units[one]}.notified", "ab") as file:
            file.write(one.recv(4096))
"""
# Each rename and restart is a step. Sends $SIGNAL to the script after step number $LAST_STEP.
STEP = '#!/bin/sh\necho >>/run/steps\n[ "$(wc -l </run/steps)" != "${LAST_STEP-}" ] || kill -s "${SIGNAL-KILL}" "$SCRIPT"\n'
MV = f'#!/bin/sh\n{shutil.which("mv")} "$@" && step\n'


class Done(NamedTuple):
    code: int
    restarted: bool
    said: str


def write_program(path: pathlib.Path, content: bytes) -> None:
    """Replaces it, as a package does."""
    new = path.with_suffix(".new")
    new.write_bytes(content)
    new.chmod(0o755)
    new.rename(path)


class Host:
    def __init__(self, run: Any, name: str, unit: str = "synod") -> None:
        self.name, self.unit, self.home = name, unit, pathlib.Path(run.folder)
        self.root = root = self.home / "hosts" / name
        self.settings, self.files, self.data = root / "etc/default" / unit, root / "etc/synod", root / "lib/synod"
        self.program = root / "run/bin/synod"
        self.environment = run.environment()
        for folder in "etc/default", "lib/synod", "run/systemd/system", "run/bin":
            (root / folder).mkdir(parents=True)
        (root / "etc/passwd").write_text("root:x:0:0::/:\nsynod:x:987:987::/:\n")
        (root / "etc/group").write_text("root:x:0:\nsynod:x:987:\n")
        shutil.copy(f"{cluster.ROOT}/packaging/systemd/{unit}.default", self.settings)
        shutil.copy(run.binary, self.program)
        for program, text in ("systemctl", SYSTEMCTL), ("step", STEP), ("mv", MV):
            write_program(root / "run/bin" / program, text.encode())
        mounts = 'cd "$0"; mount --bind lib /var/lib; mount --bind run /run; mount --bind etc /etc; exec "$@"'
        self.holder = run.spawn(["unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", mounts, root,
                                 sys.executable, "-c", MANAGER])
        cluster.wait_until("the host is up", (root / "run/synod-archive.socket").exists)

    def do(self, *command: Any, **variables: str) -> subprocess.CompletedProcess[str]:
        spaces = f"/proc/{self.holder.pid}/ns"
        return subprocess.run(["nsenter", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children", "sh", "-c",
                               'PATH=/run/bin:$PATH SCRIPT=$$ exec "$@"', "-", *command], env={**self.environment, **variables},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=200, check=False)

    def show(self, what: str) -> str:
        return self.do("systemctl", "show", what, self.unit).stdout.strip()

    def install(self, *arguments: Any, folder: str = "", **variables: str) -> Done:
        (self.root / "run/steps").write_text("")
        before = self.show("MainPID")
        done = self.do(self.home / (folder or f"prod/{self.name}") / "install", *arguments, **variables)
        return Done(done.returncode, self.show("MainPID") != before, done.stdout)

    def killed_installs(self, prepare: Callable[[], object], *arguments: Any) -> Iterator[int]:
        """Kills the script after its first step, after its second, and so on, until it gets through."""
        for step in range(1, 100):
            prepare()
            if self.install(*arguments, LAST_STEP=str(step)).code != -9:
                assert step > 2
                return
            yield step

    def environment_of_process(self) -> str:
        return self.do("cat", f"/proc/{self.show('MainPID')}/environ").stdout

    def wait_active(self) -> None:
        cluster.wait_until(f"{self.name} is active", lambda: self.show("ActiveState") == "active", pause=0.1)
