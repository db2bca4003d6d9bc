"""Tells a busy machine from a slow product, for the few checks that have a time limit."""
import os
import tempfile
import threading
import time


class Stalls(threading.Thread):
    """In a `with` block, measures the longest time that this process waits for the processor or for a sync in a folder."""

    def __init__(self, folder):
        super().__init__(daemon=True)
        self.folder, self.longest, self.running = folder, 0, True

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.running = False
        self.join()

    def __str__(self):
        return f"this machine stalled for {self.longest * 1000:.0f} ms"

    def run(self):
        with tempfile.TemporaryFile(dir=self.folder, buffering=0) as file:
            while self.running:
                began = time.monotonic()
                time.sleep(0.01)
                file.write(b".")
                os.fdatasync(file.fileno())
                self.longest = max(self.longest, time.monotonic() - began - 0.01)
