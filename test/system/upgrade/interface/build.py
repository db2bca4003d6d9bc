"""The build under test: its program, its installed library and its source tree."""
import os
import re
import subprocess
import tempfile
from pathlib import Path

import cluster

HERE = Path(__file__).parent


def output_of(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"{' '.join(map(str, command))} exited with {done.returncode}:\n{done.stderr[-2000:]}")
    return done.stdout


class Build:
    def __init__(self, run: cluster.Run, directory: str, discover: bool) -> None:
        self.run = run
        self.binary = os.path.abspath(run.binary)
        self.discover = discover  # also probe for hidden flags and routes that the record does not have
        cache = Path(directory, "CMakeCache.txt")
        if not cache.exists():
            raise cluster.Failure(f"{directory} is not a CMake build directory; name one with --build")
        self.source = Path(re.findall(r"(?m)^CMAKE_HOME_DIRECTORY:INTERNAL=(.*)", cache.read_text())[0])
        self.prefix = self.new_directory("prefix")
        output_of("cmake", "--install", Path(directory, "packaging/library"), "--prefix", self.prefix)
        self.getenv_log = self.prefix / "getenv_log.so"
        output_of("cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", self.getenv_log, HERE / "getenv_log.c")

    def new_directory(self, name: str) -> Path:
        return Path(tempfile.mkdtemp(prefix=f"{name}-", dir=self.run.folder))

    def new_cluster(self, size: int, spare: int = 0) -> cluster.Cluster:
        return self.run.cluster(size, ["--bcrypt-cost=4"], self.new_directory("cluster").name, spare=spare)

    def candidates(self, directory: str, pattern: str) -> set[str]:
        """Names to probe for while recording. A name becomes a fact only if the program responds to it."""
        files = (self.source / directory).rglob("*.c") if self.discover else []
        return {name for file in files for name in re.findall(pattern, file.read_text())}
