"""Builds the Debian package, and a root file system that has it installed."""
import glob
import os
import subprocess

import cluster


def shell(script, **options):
    done = subprocess.run(["bash", "-ec", script], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          check=False, **options)
    if done.returncode != 0:
        raise cluster.Failure(f"{script}\n{done.stdout[-4000:]}")
    return done.stdout


def make_package(run):
    """Packages the build under test. Returns the path of the Debian package; the image's context is beside it."""
    made = os.path.join(run.folder, "package")
    with cluster.exclusively("release-build"):  # script/test holds this lock while it builds
        shell(f"script/package --build '{os.path.dirname(run.binary)}' --output '{made}'", cwd=cluster.ROOT)
    package, = glob.glob(f"{made}/*.deb")
    return package


def make_machine(folder, package):
    """A machine of this one's /usr and the package, on which nothing runs but what the member needs. Returns the
    command that boots it."""
    shell(f"""dpkg-deb -x '{package}' machine; mv machine/usr usr; cd machine
        units=etc/systemd/system; mkdir -p usr $units var/tmp; ln -s usr/{{bin,sbin,lib,lib64}} .
        cp -L /etc/os-release etc; systemd-id128 new >etc/machine-id; echo '[Unit]' >$units/sysinit.target
        for unit in /lib/systemd/system/{{sysinit,sockets}}.target.wants/*; do
            [[ $unit == *journald* ]] || ln -sf /dev/null $units/${{unit##*/}}
        done""", cwd=folder, umask=0o022)
    return ["systemd-nspawn", "-q", "-D", f"{folder}/machine", f"--overlay-ro=/usr:{folder}/usr:/usr", "--register=no",
            "--keep-unit", "--link-journal=no", "--boot"]
