"""Runs a program under the restrictions of a systemd unit, without systemd. It needs root.

wrap() reads the packaged units and returns a stand-in for synod, whose `serve` and `proxy` run this file:

    sandbox.py PLAN PROGRAM [argument...]

It differs from systemd in three ways. A forbidden system call or address family kills the process, so that no
fallback hides it. One folder stands for all of the unit's writable directories. The unprivileged user is mapped
to root by a user namespace, so that it owns the files that a test has written.
"""
import ctypes
import errno
import json
import os
import sys
from collections.abc import Iterator
from typing import Any

Unit = dict[str, list[str]]

# Settings that restrict nothing, or nothing that this file could imitate.
IGNORED = {"Type", "TimeoutStartSec", "Environment", "EnvironmentFile", "ExecStart", "LimitNOFILE", "Restart", "RestartSec",
           "RestartPreventExitStatus", "WatchdogSec", "StateDirectoryMode", "LogsDirectoryMode", "RemoveIPC",
           "SystemCallErrorNumber", "OOMScoreAdjust", "OOMPolicy", "KillMode", "ExecReload"}
# Settings whose value is read. A unit with a setting in none of these tables is rejected.
READ = {"UMask", "ProcSubset", "ProtectProc", "InaccessiblePaths", "RestrictAddressFamilies", "SystemCallFilter",
        "StateDirectory", "RuntimeDirectory", "LogsDirectory"}
# Settings that enter() always imitates, with this value.
ASSUMED = {"User": "synod", "CapabilityBoundingSet": "", "DevicePolicy": "closed", "NoNewPrivileges": "yes",
           "PrivateDevices": "yes", "PrivateTmp": "yes", "ProtectControlGroups": "yes", "ProtectHome": "yes",
           "ProtectKernelTunables": "yes", "ProtectSystem": "strict", "SystemCallArchitectures": "native",
           "MemoryDenyWriteExecute": "yes", "RestrictSUIDSGID": "yes", "RestrictNamespaces": "yes"}
# System calls that a setting forbids in addition to SystemCallFilter.
FORBIDDEN = {"PrivateDevices": "@raw-io", "ProtectClock": "@clock", "ProtectHostname": "sethostname setdomainname",
             "ProtectKernelLogs": "syslog", "ProtectKernelModules": "@module", "LockPersonality": "personality",
             "RestrictNamespaces": "unshare setns", "RestrictRealtime": "sched_setscheduler sched_setattr"}
# System calls that are forbidden by one argument: its index, and the sets of bits that it must not have.
SET_ID = [0o4000, 0o2000]
FORBIDDEN_BITS = {"mmap": (2, [6]), "mprotect": (2, [4]), "pkey_mprotect": (2, [4]),
                  "clone": (0, [1 << bit for bit in (17, 25, 26, 27, 28, 29, 30)]),
                  "chmod": (1, SET_ID), "fchmod": (1, SET_ID), "fchmodat": (2, SET_ID), "mkdir": (1, SET_ID),
                  "mkdirat": (2, SET_ID), "open": (2, SET_ID), "openat": (3, SET_ID)}
UNIMPLEMENTED = {"clone3", "openat2"}  # a filter cannot see their arguments

USER = 999
KILL, ERRNO, ALLOW, MASKED_EQUAL = 0x80000000, 0x50000, 0x7FFF0000, 7
NEW_MOUNTS, NEW_USER = 0x20000, 0x10000000
READ_ONLY, BIND, RECURSIVE, SLAVE = 1, 0x1000, 0x4000, 0x80000
MOUNT_SETATTR, AT_RECURSIVE = 442, 0x8000
SET_DEATH_SIGNAL, GET_DEATH_SIGNAL, SET_SECCOMP, SET_NO_NEW_PRIVILEGES = 1, 2, 22, 38
libc = ctypes.CDLL(None, use_errno=True)


def must(result: int, what: str) -> None:
    if result != 0:
        raise OSError(f"{what}: {os.strerror(ctypes.get_errno() if result == -1 else -result)}")


def read_unit(path: str) -> Unit:
    unit: Unit = {}
    with open(path, encoding="utf-8") as file:
        for line in file.read().partition("[Service]")[2].partition("\n[")[0].splitlines():
            if line and not line.startswith("#"):
                key, _, value = line.partition("=")
                unit.setdefault(key, []).append(value)
    unknown = set(unit) - IGNORED - READ - set(ASSUMED) - set(FORBIDDEN)
    unknown |= {key for key, value in ASSUMED.items() if unit.get(key) != [value]}
    if unknown:
        raise ValueError(f"{path}: sandbox.py does not imitate these settings as they are: {', '.join(sorted(unknown))}")
    return unit


def allowed_calls(unit: Unit, listing: str) -> set[str]:
    """`listing` is the output of systemd-analyze syscall-filter."""
    groups = {}
    for paragraph in listing.split("\n\n"):
        names = [line.strip() for line in paragraph.splitlines() if line.strip() and not line.strip().startswith("#")]
        if names:
            groups[names[0]] = names[1:]

    def expand(names: list[str]) -> set[str]:
        return {call for name in names for call in (expand(groups[name]) if name.startswith("@") else [name])}

    allowed = expand(["@default"])
    for line in unit["SystemCallFilter"]:
        allowed = allowed - expand(line[1:].split()) if line.startswith("~") else allowed | expand(line.split())
    return allowed - expand([name for key, names in FORBIDDEN.items() if unit.get(key) == ["yes"] for name in names.split()])


def compile_filters(calls: set[str], families: set[int]) -> Iterator[str]:
    """BPF programs in hexadecimal: one that allows system calls, and one that forbids arguments."""
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    arguments = [("socket", 0, 0xFFFFFFFF, family) for family in range(64) if family not in families]
    arguments += [(name, index, bits, bits) for name, (index, sets) in FORBIDDEN_BITS.items() for bits in sets]
    by_name = [(ERRNO | errno.ENOSYS if name in UNIMPLEMENTED else ALLOW, name, []) for name in sorted(calls)]
    by_argument = [(KILL, name, [index | MASKED_EQUAL << 32, mask, value]) for name, index, mask, value in arguments]
    for default, rules in (ALLOW, by_argument), (KILL, by_name):
        context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
        for action, name, comparison in rules:
            number = seccomp.seccomp_syscall_resolve_name(name.encode())
            if number >= 0:  # otherwise this architecture does not have it
                must(seccomp.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, len(comparison) // 3,
                                                    (ctypes.c_uint64 * 3)(*comparison)), name)
        with open(os.memfd_create("filter"), "rb") as file:
            must(seccomp.seccomp_export_bpf(context, file.fileno()), "export the filter")
            file.seek(0)
            yield file.read().hex()


def wrap(binary: str, units: dict[str, str], folder: str) -> str:
    """`units` maps subcommands to unit files. The stand-in is in folder/bin, and its servers can write only to `folder`."""
    import shlex  # not at the top, where each import would delay the start of every server
    import socket
    import subprocess

    listing = subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True, check=True).stdout
    build, programs = os.path.dirname(binary), os.path.join(folder, "bin")
    os.mkdir(programs)
    for name in set(os.listdir(build)) - {"synod"}:  # tests look for other programs beside synod
        os.symlink(os.path.join(build, name), os.path.join(programs, name))
    script = '#!/bin/sh\ncase "$1" in\n'
    for command, path in units.items():
        unit = read_unit(path)
        families = {int(getattr(socket, name)) for line in unit["RestrictAddressFamilies"] for name in line.split()}
        plan = os.path.join(folder, f"{command}.json")
        with open(plan, "w", encoding="utf-8") as file:
            json.dump({"unit": unit, "build": build, "folder": folder,
                       "filters": list(compile_filters(allowed_calls(unit, listing), families))}, file)
        script += f'{command}) exec {shlex.join([sys.executable, "-SI", os.path.abspath(__file__), plan, binary])} "$@" ;;\n'
    stand_in = os.path.join(programs, "synod")
    with open(stand_in, "w", encoding="utf-8") as file:
        file.write(f'{script}esac\nexec {shlex.quote(binary)} "$@"\n')
    os.chmod(stand_in, 0o755)
    return stand_in


def mount(source: str, target: str, kind: str = "", flags: int = 0, options: str = "") -> None:
    must(libc.mount(source.encode(), target.encode(), kind.encode(), ctypes.c_ulong(flags), options.encode()), f"mount {target}")


def set_writable(path: str, writable: bool) -> None:
    attributes = (ctypes.c_uint64 * 4)(*([0, READ_ONLY] if writable else [READ_ONLY, 0]))
    must(libc.syscall(MOUNT_SETATTR, 0, path.encode(), AT_RECURSIVE, attributes, ctypes.c_size_t(32)), f"remount {path}")


def restrict_files(unit: Unit, build: str, folder: str) -> None:
    directory = os.getcwd()
    must(libc.unshare(NEW_MOUNTS), "unshare")
    mount("", "/", flags=RECURSIVE | SLAVE)
    set_writable("/", False)
    devices = [f"/dev/{name}" for name in ("null", "zero", "full", "random", "urandom")]
    kept = {path: os.open(path, os.O_PATH) for path in (*devices, build, folder)}
    hidden = [path.lstrip("-") for line in unit.get("InaccessiblePaths", []) for path in line.split()]
    for path in filter(os.path.isdir, ["/dev", "/tmp", "/var/tmp", "/home", "/root", "/run/user", *hidden]):
        mount("tmpfs", path, "tmpfs")
    for path, descriptor in kept.items():
        if path in devices:
            os.mknod(path)
        else:
            os.makedirs(path, exist_ok=True)
        mount(f"/proc/self/fd/{descriptor}", path, flags=BIND | RECURSIVE)
    for path in filter(os.path.ismount, ["/dev", "/home", "/root", "/run/user", *hidden]):
        set_writable(path, False)
    set_writable(folder, any(key.endswith("Directory") for key in unit))
    mount("proc", "/proc", "proc", options=f"hidepid={unit.get('ProtectProc', ['off'])[0]}"
          + (",subset=pid" if unit.get("ProcSubset") == ["pid"] else ""))
    os.chdir(directory if directory.startswith(folder) else "/")


def enter(plan: dict[str, Any]) -> None:
    death_signal = ctypes.c_int()
    libc.prctl(GET_DEATH_SIGNAL, ctypes.byref(death_signal))
    restrict_files(plan["unit"], plan["build"], plan["folder"])
    must(libc.unshare(NEW_USER), "unshare")  # its capabilities end with the exec
    for name, text in ("setgroups", "deny"), ("uid_map", f"{USER} 0 1"), ("gid_map", f"{USER} 0 1"):
        with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
            file.write(text)
    libc.prctl(SET_DEATH_SIGNAL, death_signal)
    os.umask(int(plan["unit"]["UMask"][0], 8))
    os.environ.pop("TMPDIR", None)
    must(libc.prctl(SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0), "no new privileges")
    for program in map(bytes.fromhex, plan["filters"]):
        code = ctypes.create_string_buffer(program)
        must(libc.prctl(SET_SECCOMP, 2, (ctypes.c_size_t * 2)(len(program) // 8, ctypes.addressof(code))), "load the filter")


if __name__ == "__main__":
    with open(sys.argv[1], encoding="utf-8") as plan_file:
        enter(json.load(plan_file))
    os.execv(sys.argv[2], sys.argv[2:])
