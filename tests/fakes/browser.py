"""Headless Chromium, driven by WebDriver. It resolves ``*.example.test`` to loopback, and no other name."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import subprocess
import time
from pathlib import Path


class Browser:
    def __init__(self, port: int) -> None:
        self.port, self.session = port, "/session"

    def call(self, path: str, method: str = "POST", **values):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as connection:
            connection.request(method, self.session + path, json.dumps(values) if method == "POST" else None)
            response = connection.getresponse()
            value = json.load(response)["value"]
        assert response.status == 200, value
        return value

    def evaluate(self, expression: str):
        return self.call("/execute/sync", script=f"return {expression}", args=[])

    def enter(self, name: str, text: str) -> str:
        """Type into a field and press Enter; returns the text of the next page."""
        field = self._find(f"//input[@name='{name}' and not(@type='hidden')]")
        self.call(f"{field}/clear")
        return self._leave(f"{field}/value", text=text + "\ue007")

    def click(self, label: str) -> str:
        return self._leave(self._find(f"//button[.='{label}']") + "/click")

    def _find(self, xpath: str) -> str:
        return "/element/" + self.call("/element", using="xpath", value=xpath).popitem()[1]

    def _leave(self, action: str, **values) -> str:
        self.evaluate("window.isOld = true")
        self.call(action, **values)
        deadline = time.monotonic() + 60
        while self.evaluate("window.isOld || document.readyState != 'complete'"):
            assert time.monotonic() < deadline
        return self.evaluate("document.body.innerText")


@contextlib.contextmanager
def open_browser(home: Path, *flags: str):
    arguments = [
        "--headless", "--no-sandbox", "--no-proxy-server", "--disable-dev-shm-usage", "--disable-background-networking", f"--user-data-dir={home}/chromium",
        "--host-resolver-rules=MAP *.example.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", *flags,
    ]  # fmt: skip
    with subprocess.Popen(["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True, env={**os.environ, "HOME": str(home)}) as driver:
        try:
            browser = Browser(next(int(found[1]) for line in driver.stdout if (found := re.search(r"successfully on port (\d+)", line))))
            browser.session += "/" + browser.call("", capabilities={"alwaysMatch": {"goog:chromeOptions": {"args": arguments}}})["sessionId"]
            try:
                yield browser
            finally:
                browser.call("", "DELETE")
        finally:
            driver.terminate()
