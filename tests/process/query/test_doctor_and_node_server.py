"""The node keeps the outsiders' server running, and ``status`` and ``doctor`` notice when nothing serves."""

from __future__ import annotations

import http.client
import json
import os
import signal
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.system.port_owner import port_holder
from node.cli.client import call
from query.server.address import is_served
from tests.process.nodes import Node, open_network, until
from tests.process.troubles import named
from tests.support.fakes.ports import free_port
from tests.support.fakes.query_server import PATH, index_files, running

START_S = 120


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("mini").up()
        index_files(tmp_path / "kettle", {"guide.md": "# Boiling\n\nTo boil water, press.\n"}, node.home / "index")
        yield node


def grant(node: Node) -> str:
    return node.ask("share", "add", "kettle", "--outsider", "--label", "acme")["token"]


def warning(node: Node) -> str:
    return "".join(text for text in call(find_home(str(node.home), {}), "status")["warnings"] if "outsiders" in text)


def wait_answer(port: int, token: str, certificate: Path | None) -> None:
    def answers() -> bool:
        headers = {"content-type": "application/json", "authorization": f"Bearer {token}"}
        try:
            with closing(
                http.client.HTTPSConnection("127.0.0.1", port, context=ssl.create_default_context(cafile=certificate))
                if certificate
                else http.client.HTTPConnection("127.0.0.1", port)
            ) as connection:
                connection.request("POST", PATH, '{"question":"boil water"}', headers)
                return json.load(connection.getresponse())["status"] == "ok"
        except (OSError, http.client.HTTPException):
            return False

    until("the server answers", answers, START_S)


def test_an_active_grant_without_any_server_is_named(mini: Node):
    assert not warning(mini)
    grant(mini)
    assert named(mini, "unserved", "kettle")["mend"] == "hivemesh config set query.serve 0.0.0.0:8787"
    with running(mini.home):
        assert not warning(mini)
    assert warning(mini)
    mini.ask("share", "remove", "acme", "--outsider")
    assert not warning(mini)


def test_the_server_returns_after_a_crash_and_ends_with_the_node(mini: Node):
    port, token, certificate = free_port(), grant(mini), mini.home / "serve/certificate.pem"
    mini.ask("config", "set", "query.serve", f"127.0.0.1:{port}")
    assert mini.ask("share", "add", "kettle", "--outsider")["serve_at"] == f"https://127.0.0.1:{port}"
    wait_answer(port, token, certificate)
    os.kill(pid := port_holder(port).pid, signal.SIGKILL)
    wait_answer(port, token, certificate)
    assert port_holder(port).pid not in (pid, mini.process.pid)
    mini.kill()
    until("the server has ended", lambda: not is_served(mini.home), START_S)
