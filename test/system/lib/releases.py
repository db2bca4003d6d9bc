"""Builds the previous release from the git history."""
import os
import shutil
import subprocess

import cluster

# The commit of the last release: members of one release and the next work together. Whoever makes a release
# writes it here.
RELEASE = "6ce65f22"


@cluster.exclusively("release")
def release():
    """Its program, built once from the history."""
    commit = RELEASE
    folder = os.path.join(cluster.ROOT, "build", "releases", commit)
    binary = os.path.join(folder, "synod")
    if os.path.exists(binary):
        return binary
    archive = shutil.which("git") and subprocess.run(["git", "-C", cluster.ROOT, "archive", commit], capture_output=True, check=False)
    if not archive or archive.returncode != 0:
        cluster.skip(f"commit {commit} is not in this clone: run git fetch --unshallow, or pass --old BINARY")
    source = os.path.join(folder, "source")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(source)
    cluster.say(f"building {commit}")
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    # The cheapest build. Warnings are off, because a newer compiler must not reject a released source tree.
    configure = ["cmake", "--preset", "quick", "-DSYNOD_OPTIMIZE=-O0;-g0;-w", "-DCMAKE_C_FLAGS_RELEASE="]
    for command in (configure, ["cmake", "--build", "--preset", "quick", "--target", "synod"]):
        done = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise cluster.Failure(f"{commit} does not build:\n{(done.stdout + done.stderr)[-3000:]}")
    shutil.copy(os.path.join(source, "build", "quick", "synod"), binary + ".new")
    os.rename(binary + ".new", binary)
    shutil.rmtree(source)
    return binary
