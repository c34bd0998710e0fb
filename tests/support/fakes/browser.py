"""Headless Chromium, driven by WebDriver. It resolves ``*.example.test`` to loopback, and no other name."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support.fakes.ports import free_port

ENTER, ESCAPE, TAB, CONTROL = "\ue007", "\ue00c", "\ue004", "\ue009"
HEADLESS_SHELL = Path("/usr/lib/chromium/chromium-headless-shell")
"""Debian's program itself: the driver could not end one that the script on PATH has started."""
needs_browser = pytest.mark.skipif(
    not (shutil.which("chromium") and shutil.which("chromedriver")), reason="needs chromium and chromedriver"
)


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

    def evaluate(self, expression: str, *arguments: object):
        """Return the value of a JavaScript expression, or of its promise."""
        return self.call("/execute/sync", script=f"return {expression}", args=arguments)

    def devtools(self, command: str, **params: object):
        return self.call("/goog/cdp/execute", cmd=command, params=params)

    def emulate(self, width: int, height: int, scheme: str = "dark", scale: float = 1) -> None:
        """Set the size of the window, and the colour scheme that the system prefers."""
        self.devtools(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=scale,
            mobile=width < 500,
        )
        self.devtools(
            "Emulation.setEmulatedMedia",
            features=[
                {"name": "prefers-color-scheme", "value": scheme},
                {"name": "prefers-reduced-motion", "value": "reduce"},
            ],
        )

    def screenshot(self) -> bytes:
        return base64.b64decode(self.call("/screenshot", "GET"))

    def keys(self, text: str, holding: str = "") -> None:
        """Press keys, wherever the focus is."""
        steps = [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")]
        if holding:
            steps = [{"type": "keyDown", "value": holding}, *steps, {"type": "keyUp", "value": holding}]
        self.call("/actions", actions=[{"type": "key", "id": "keys", "actions": steps}])

    def console(self) -> list[str]:
        """Return the console's errors since the last call."""
        return [entry["message"] for entry in self.call("/se/log", type="browser") if entry["level"] == "SEVERE"]

    def enter(self, name: str, text: str) -> str:
        """Type into a field and press Enter; returns the text of the next page."""
        field = self._find(f"//input[@name='{name}' and not(@type='hidden')]")
        self.call(f"{field}/clear")
        return self._leave(f"{field}/value", text=text + ENTER)

    def click(self, label: str) -> str:
        return self._leave(self._find(f"//button[.='{label}']") + "/click")

    def wait_text(self, text: str) -> None:
        deadline = time.monotonic() + 60
        while text not in (shown := self.evaluate("document.body.hidden ? '' : document.body.innerText")):
            assert time.monotonic() < deadline, shown

    def _find(self, xpath: str) -> str:
        return "/element/" + self.call("/element", using="xpath", value=xpath).popitem()[1]

    def _leave(self, action: str, **values) -> str:
        self.evaluate("void (window.oldBody = document.body)")
        self.call(action, **values)
        deadline = time.monotonic() + 60
        while self.evaluate("window.oldBody === document.body || document.readyState != 'complete'"):
            assert time.monotonic() < deadline
        return self.evaluate("document.body.innerText")


@contextlib.contextmanager
def open_browser(home: Path, *flags: str, through: Sequence[str] = (), light: bool = False):
    """Start a browser.

    Args:
        home: Its user's folder.
        flags: Of Chromium.
        through: A command that starts its driver.
        light: Take Chromium's headless shell if it is installed. It has the same engine, but none of the browser's own
            interface, such as notifications, and keeps no profile. It needs far less processor time.
    """
    if os.geteuid() == 0:
        flags = (*flags, "--no-sandbox")  # Chromium's sandbox refuses to start as root.
    arguments = [
        "--headless",
        "--no-proxy-server",
        "--disable-dev-shm-usage",
        "--disable-background-networking",
        "--disable-gpu",
        "--disable-features=BackForwardCache,SpareRendererForSitePerProcess,WebUIOmniboxPopup,WebUIOmniboxAimPopup",
        "--host-resolver-rules=MAP *.example.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        *flags,
    ]
    options: dict[str, object] = {"args": arguments}
    if light and HEADLESS_SHELL.exists():
        # The driver opens its first page only in a profile that it has made itself.
        options["binary"] = str(HEADLESS_SHELL)
    else:
        arguments.append(f"--user-data-dir={home}/chromium")
    # With port 0 the driver takes a free port of IPv6, and exits if a connection has that port of IPv4.
    port = free_port()
    command = [*through, "chromedriver", f"--port={port}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "HOME": str(home)}) as driver:
        try:
            said = ""
            while "successfully on port" not in said:
                line = driver.stdout.readline()
                assert line, f"chromedriver has ended: {said}"
                said += line
            browser = Browser(port)
            wanted = {
                "timeouts": {"script": 110_000},
                "goog:chromeOptions": options,
                "goog:loggingPrefs": {"browser": "SEVERE"},
            }
            browser.session += "/" + browser.call("", capabilities={"alwaysMatch": wanted})["sessionId"]
            try:
                yield browser
            finally:
                browser.call("", "DELETE")
        finally:
            driver.terminate()
