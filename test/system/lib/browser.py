"""Debian's Chromium without a screen, driven by its DevTools protocol over a pair of pipes."""
import base64
import json
import os
import select
import shutil
import subprocess

import cluster

KEYS = {"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}


class Browser:
    """One tab. `requests` are the URLs that its pages asked for, `errors` the exceptions that nobody caught."""

    def __init__(self, run, *flags):
        if not shutil.which("chromium"):
            raise cluster.Unavailable("chromium is not installed (script/deps full)")
        self.process = run.spawn(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >chromium.log 2>&1', "sh", "--headless",
             *(["--no-sandbox"] if os.geteuid() == 0 else []), "--disable-quic", "--disable-sync",
             "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking", "--disable-component-update",
             "--no-proxy-server", "--no-first-run", "--hide-scrollbars", "--remote-debugging-pipe",
             f"--user-data-dir={run.folder}/chromium", *flags, "about:blank"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.number, self.unread, self.session = 0, b"", {}
        self.requests, self.errors = [], []
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", **target, flatten=True)
        self.call("Runtime.enable")
        self.call("Network.enable")

    def receive(self):
        while b"\0" not in self.unread:
            ready = select.select([self.process.stdout], [], [], 180)[0]
            more = os.read(self.process.stdout.fileno(), 1 << 20) if ready else b""
            if not more:
                raise cluster.Failure("chromium does not answer: see chromium.log")
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **params):
        self.number += 1
        self.process.stdin.write(json.dumps({"id": self.number, "method": method, "params": params, **self.session}).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.number:
            if message.get("method") == "Network.requestWillBeSent":
                self.requests.append(message["params"]["request"]["url"])
            elif message.get("method") == "Runtime.exceptionThrown":
                self.errors.append(message["params"]["exceptionDetails"])
        if "error" in message:
            raise cluster.Failure(f"{method}: {message['error']}")
        return message["result"]

    def evaluate(self, script):
        """The value of an expression; a promise is awaited."""
        found = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True, userGesture=True)
        if "exceptionDetails" in found:
            raise cluster.Failure(f"{script}: {found['result'].get('description')}")
        return found["result"].get("value")

    def open(self, url):
        self.call("Page.navigate", url=url)
        cluster.wait_until(f"{url} is loaded", lambda: self.evaluate("document.readyState") == "complete", pause=0.2)

    def text(self, selector="body"):
        """What can be read there; nothing if it is hidden."""
        return self.evaluate(f"(e => e?.checkVisibility() ? e.innerText : '')(document.querySelector({json.dumps(selector)}))")

    def click(self, selector):
        self.evaluate(f"document.querySelector({json.dumps(selector)}).click()")

    def press(self, key):
        text = "\r" if key == "Enter" else key if len(key) == 1 else ""
        code = KEYS.get(key) or ord(key.upper())
        self.call("Input.dispatchKeyEvent", type="keyDown", key=key, text=text, windowsVirtualKeyCode=code)
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def type(self, text):
        self.call("Input.insertText", text=text)

    def resize(self, width, dark=False, height=800):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}])

    def screenshot(self, path):
        """The whole page, as PNG."""
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        shot = self.call("Page.captureScreenshot", captureBeyondViewport=True, clip={**size, "scale": 1})
        with open(path, "wb") as file:
            file.write(base64.b64decode(shot["data"]))

    def close(self):
        self.process.stdin.close()
        self.process.wait(60)
