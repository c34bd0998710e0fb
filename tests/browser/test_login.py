"""One login for all tabs, and what other pages and listeners can make of it."""

from __future__ import annotations

import json
import select
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler
from typing import Any
from urllib.parse import urlsplit

import pytest

from tests.browser.fleet import start_machines
from tests.browser.page import Page, alters_page
from tests.process.nodes import Network, Node, until
from tests.process.prompts import verb
from tests.support.fakes.browser import needs_browser, open_browser
from tests.support.fakes.http_client import Client

pytestmark = [needs_browser, alters_page]
KEPT, OF_TAB = (f"{storage}.getItem('hivemesh.token')" for storage in ("localStorage", "sessionStorage"))


@pytest.fixture(scope="module")
def machines(network: Network) -> list[Node]:
    return start_machines(network, ("laptop",))


class Impostor(BaseHTTPRequestHandler):
    """Agrees to every request, and keeps it."""

    def do_GET(self) -> None:
        self._reply("text/html", b"<!doctype html><title>foreign</title><body>")

    def do_POST(self) -> None:
        self._reply("application/json", json.dumps({"proof": "0" * 64}).encode())

    def _reply(self, kind: str, body: bytes) -> None:
        given = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.heard.append(f"{self.path}\n{self.headers}{given}")
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Forward(BaseRequestHandler):
    """Passes a connection on, as ``ssh -L`` or an editor does, until its server ends."""

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection(self.server.target) as far:
            while not self.server.ended.is_set():
                for one in select.select([self.request, far], [], [], 0.1)[0]:
                    if not (data := one.recv(1 << 16)):
                        return
                    (far if one is self.request else self.request).sendall(data)


@contextmanager
def listening(handler: type[BaseRequestHandler], port: int = 0, target: int = 0) -> Iterator[Any]:
    with ThreadingHTTPServer(("127.0.0.1", port), handler) as server:
        server.heard, server.target, server.ended = [], ("127.0.0.1", target), threading.Event()
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server
        finally:
            server.ended.set()
            server.shutdown()


@contextmanager
def new_tab(page: Page, url: str) -> Iterator[None]:
    """Open an address as a bookmark does."""
    browser, first = page.browser, page.browser.call("/window", "GET")
    browser.call("/window", handle=browser.call("/window/new", type="tab")["handle"])
    try:
        page.open(url)
        yield
    finally:
        browser.call("/window", "DELETE")
        browser.call("/window", handle=first)


def wait_lost(page: Page) -> None:
    """Wait until the page has missed its listener, so that no request is between its proof and its sending."""
    page.find(".banner", "Connection lost")


def pages(node: Node) -> int:
    return sum(token["kind"] == "page" for token in verb(node, "dashboard.tokens"))


def test_all_tabs_share_the_newest_login_and_one_logout_ends_it(page: Page, machines: list[Node]):
    laptop, base, first = machines[0], page.browser.evaluate("location.origin"), page.browser.evaluate(KEPT)
    with new_tab(page, f"{base}/#/inbox"):
        page.find(".live h1", "Inbox")
        assert page.browser.evaluate("document.cookie") == ""
    with new_tab(page, verb(laptop, "dashboard")["url"]):
        page.find(".live .heading")
        second = page.browser.evaluate(KEPT)
    until("the first tab has the newer login", lambda: page.browser.evaluate(OF_TAB) == second != first)
    page.find(".live .heading")
    assert pages(laptop) == 1
    with new_tab(page, base):
        page.click('.live [aria-label="Log out"]')
        page.confirm()
        page.find(".gate")
    page.find(".gate")
    assert (pages(laptop), page.browser.evaluate("localStorage.length + sessionStorage.length")) == (0, 0)


def test_a_tab_that_another_page_opens_needs_a_click_and_loses_the_view_that_it_chose(page: Page):
    base = page.browser.evaluate("location.origin")
    with listening(Impostor) as foreign, new_tab(page, f"http://127.0.0.1:{foreign.server_port}/"):
        link = "Object.assign(document.createElement('a'), {href: arguments[0], rel: 'noreferrer'})"
        page.browser.evaluate(f"{link}.click()", f"{base}/#/inbox")
        until("the link is followed", lambda: page.browser.call("/url", "GET").startswith(base))
        page.click(".gate a", "Continue")
        page.find(".live h1", "Sessions")


def test_the_next_listener_on_the_port_is_sent_no_token_and_reads_a_void_one(page: Page, machines: list[Node]):
    laptop, address, token = machines[0], page.browser.evaluate("location.host"), page.browser.evaluate(KEPT)
    page.settle()
    laptop.end()
    wait_lost(page)
    with listening(Impostor, int(address.rpartition(":")[2])) as impostor:
        page.find(".banner", "Another program answers")
        with new_tab(page, f"http://{address}/"):
            assert page.browser.evaluate(f"[document.title, {KEPT}]") == ["foreign", token]
    assert [heard for heard in impostor.heard if token in heard or "authorization" in heard.lower()] == []
    laptop.up("--api", address)
    assert Client(address, token).request("GET", "/api/me").status == 401
    page.find(".gate", "hivemesh dashboard")
    assert page.browser.evaluate(KEPT) is None


def test_behind_a_forwarded_port_nothing_is_kept_and_its_next_listener_gets_nothing(page: Page, machines: list[Node]):
    url = urlsplit(verb(machines[0], "dashboard")["url"])
    # At the far end of ssh -L the port has the node's number, so only the node can know that this is no browser.
    with listening(Forward, target=url.port) as forward:
        base = f"http://127.0.0.1:{forward.server_port}/"
        code = verb(machines[0], "dashboard")["url"].rpartition("=")[2]
        assert Client(urlsplit(base).netloc).post("/api/login", code=code)["keep_at"] is None
        page.open(f"{base}#{url.fragment}")
        page.find(".live .heading")
        page.settle()
        token = page.browser.evaluate(OF_TAB)
    wait_lost(page)
    with listening(Impostor, forward.server_port) as impostor:
        page.find(".banner", "Another program answers")
        with new_tab(page, base):
            assert page.browser.evaluate("[document.title, localStorage.length + sessionStorage.length]") == [
                "foreign",
                0,
            ]
    assert [heard for heard in impostor.heard if token in heard] == []
    with listening(Forward, forward.server_port, url.port):
        page.find(".live .heading")


def test_a_bookmark_outlasts_the_browser_but_nothing_is_kept_under_another_name(machines: list[Node], tmp_path: Path):
    """A name stands for ``::1`` too, where anybody can listen while the node runs."""
    url = verb(machines[0], "dashboard")["url"]
    with open_browser(
        tmp_path, "--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
    ) as browser:
        page = Page(browser)
        page.open(verb(machines[0], "dashboard")["url"].replace("127.0.0.1", "localhost"))
        page.find(".live .heading")
        assert browser.evaluate("localStorage.length") == 0
        page.open(url)
        page.find(".live .heading")
    with open_browser(tmp_path) as browser:
        page = Page(browser)
        page.open(url.partition("#")[0])
        page.find(".live .heading")
