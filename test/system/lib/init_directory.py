"""Runs `synod init`, and reads and edits the directory that it writes."""
import os
import pathlib
import subprocess

import cluster


def output(*command, **options):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60, **options).stdout


def contents(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def differing(before, folder):
    after = contents(folder)
    return {name for name in before.keys() | after.keys() if before.get(name) != after.get(name)}


def variables(path):
    text = output("env", "-i", "sh", "-c", 'set -a; . "$0"; env -0', path)
    return dict(line.split("=", 1) for line in text.split("\0") if line)


def replace(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


class Operator:
    def __init__(self, run):
        self.run, self.home, self.check = run, pathlib.Path(run.folder).absolute(), cluster.Checks()
        self.binary = os.path.abspath(run.binary)

    def init(self, *arguments, code=0):
        done = subprocess.run([self.binary, "init", *arguments], cwd=self.home, capture_output=True, text=True, timeout=60, check=False)
        if done.returncode != code:
            raise cluster.Failure(f"init {arguments}: exit code {done.returncode}, not {code}: {done.stderr}")
        return done

    def describe(self, name, text):
        (self.home / name).mkdir(exist_ok=True)
        (self.home / name / "cluster.yaml").write_bytes(text.encode(errors="surrogateescape"))
        return self.home / name
