"""Runs a `synod` command in the background, and collects its output."""
import os

import cluster


class Command:
    def __init__(self, run: cluster.Run, name: str, *words: str) -> None:
        self.path = os.path.join(run.folder, f"{name}.out")
        with open(self.path, "wb") as output:
            self.process = run.spawn([run.binary, *words], stdout=output, stderr=output)

    def output(self) -> str:
        with open(self.path, encoding="utf-8") as file:
            return file.read()

    def says(self, words: str, times: int = 1) -> None:
        cluster.wait_until(words, lambda: self.process.poll() is not None or self.output().count(words) >= times)
        if self.output().count(words) < times:
            raise cluster.Failure(f"it ended without saying {words!r}: {self.output()}")

    def ends(self, check: cluster.Checks, what: str, status: int, words: str) -> None:
        check(what, self.process.wait(60) == status and words in self.output(), self.output())
