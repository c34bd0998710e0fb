"""The links of outsiders on one machine: what they serve, how they end, and the server that the node keeps for them."""

from __future__ import annotations

import datetime
import json
import re
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from node.cli.commands.share.link_checks import answers
from node.cli.console import Console
from query.server.address import is_served, read_address
from query.server.self_signed import keep_certificate
from tests.features.fleet import open_network
from tests.process.nodes import Node, Ran, until
from tests.process.query.test_doctor_and_node_server import START_S, wait_answer, warning
from tests.process.query.test_link_upkeep import ADD, index_kettle
from tests.support.fakes.indexes import commit, git
from tests.support.fakes.ports import free_port

END = ("share", "remove", "--outsider", "kettle")


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("mini").up()
        index_kettle(node)
        yield node


def active(node: Node) -> set[str]:
    return {row["label"] for row in node.ask("share", "list", "--outsider") if row["state"] == "active"}


def typed(node: Node, words: Sequence[str], *dialog: tuple[str, str], code: int = 0, cwd: Path | None = None) -> Ran:
    """Run a command as a person at a terminal, who must be asked exactly these questions."""
    left = list(dialog)

    def read_answer(_: Console, question: str) -> str:
        assert left, question
        expected, line = left.pop(0)
        assert expected in question
        return f"{line}\n"

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Console, "on_terminal", True)
        patch.setattr(Console, "may_ask", lambda _: True)
        patch.setattr(Console, "read_answer", read_answer)
        ran = node.run(*words, code=code, cwd=cwd)
    assert left == []
    return ran


def test_links_end_by_project_only_after_a_yes(mini: Node) -> None:
    mini.run("share", "add", "--outsider", "other", "--label", "kept")
    for label in ("acme", "bolt"):
        mini.run(*ADD, "--label", label)
    for words in (("share", "remove", "kettle", "--yes"), END):
        said = mini.run(*words, code=2).err
        assert ("acme" in said, "not shared" in said) == (True, False)
    assert "not shared" not in mini.run("share", "remove", "acme", code=2).err
    typed(mini, END, ("End 2 links", ""), code=5)
    typed(mini, ("share", "remove", "kettle", "--yes"), code=2)
    typed(mini, ("share", "remove", "kettle"), ("End 2 links", ""), code=2)
    assert active(mini) == {"acme", "bolt", "kept"}
    typed(mini, ("share", "remove", "kettle"), ("End 2 links", "y"))
    assert active(mini) == {"kept"}


def test_a_label_wins_over_a_project_and_links_end_without_the_node(mini: Node) -> None:
    mini.run("share", "add", "--outsider", "other", "--label", "kept")
    for label in ("kettle", "cork"):
        mini.run(*ADD, "--label", label)
    for _ in range(2):
        assert "cork" in mini.run(*END, "--yes").err
    assert active(mini) == {"cork", "kept"}
    mini.end()
    ended = mini.ask("share", "remove", "--outsider", "other", "--yes")
    assert [row["label"] for row in ended["revoked"]] == ["kept"]
    assert active(mini) == {"cork"}


def test_a_script_gets_its_token_and_a_warning_if_the_server_does_not_answer(mini: Node) -> None:
    mini.ask("config", "set", "query.serve", f"127.0.0.1:{free_port()}")
    address = read_address(mini.home)
    until("the server answers", lambda: answers(address))
    assert not answers(address._replace(fingerprint="0" * 64))
    assert mini.ask("share", "audit") == []
    mini.ask("config", "set", "query.serve", "off")
    ran = mini.run(*ADD)
    assert ran.out.startswith("hmq_")
    assert "does not answer" in ran.err


def test_notebooks_are_named_and_added_only_by_a_yes_and_from_the_indexed_commit(mini: Node) -> None:
    top = mini.user / "teapot"

    def notebook(text: str) -> dict[str, str]:
        cell = {"cell_type": "markdown", "metadata": {}, "source": [f"# Descaling\n\nTo descale, use {text}.\n"]}
        return {"care.ipynb": json.dumps({"nbformat": 4, "cells": [cell]}, indent=1)}

    def served() -> list[str]:
        return re.findall(
            "vinegar|workshop|private", mini.run("share", "index", "ask", "teapot", "descale", "--json").out
        )

    api = "openapi: 3.0.0\ninfo:\n  description: To descale, call the workshop.\n"
    commit(top, {"guide.md": "# Boiling\n\nTo boil water, press.\n", "openapi.yaml": api, **notebook("vinegar")})
    mini.run("share", "index", "build", cwd=top)
    add = ("share", "add", "--outsider", "teapot", "--url", f"https://127.0.0.1:{free_port()}")
    assert "care.ipynb" in mini.run(*add, "--label", "acme").err
    said = typed(mini, add, ("c to choose]", ""), ("to your inbox?", ""), cwd=top).err
    assert all(text in said for text in ("care.ipynb", "openapi.yaml", "Existing links would get them too: acme"))
    assert served() == []

    commit(top, notebook("a private recipe"))
    choices = (("c to choose]", "c"), ("Add 1 notebook?", "y"), ("Add 1 API description?", ""))
    typed(mini, add, ("Rebuild the index first", "n"), *choices, ("to your inbox?", ""), cwd=top)
    assert served() == ["vinegar"]


def test_a_linked_file_and_new_text_are_served_only_after_their_own_yes(mini: Node) -> None:
    top = mini.user / "teapot"

    def served(words: str) -> bool:
        return words.encode() in (mini.home / "index/teapot.db").read_bytes()

    commit(top, {"guide.md": "Use [this](a.yml) or [that](b.yml).\n", "a.yml": "is: vinegar\n", "b.yml": "is: soda\n"})
    git(top, "remote", "add", "origin", str(top))
    git(top, "fetch", "-q", "origin")
    mini.run("share", "index", "build", cwd=top)
    add = ("share", "add", "--outsider", "teapot", "--scope", "query", "--url", f"https://127.0.0.1:{free_port()}")
    assert "a.yml, b.yml" in mini.run(*add, "--label", "acme").err
    said = typed(mini, add, ("push to origin/", ""), ("their names", "y"), ("their names", "a.yml"), cwd=top).err
    assert "Existing links would get them too: acme" in said
    typed(mini, add, cwd=top)
    assert (served("vinegar"), served("soda")) == (True, False)

    commit(top, {"more.md": "Rinse it twice.\n"})
    [item] = until("the inbox shows the new text", lambda: mini.ask("inbox"))
    assert (item["command"], item["quiet"], served("Rinse")) == ("@@ more.md\n+Rinse it twice.", True, False)
    mini.run("allow", item["id"], "--yes")
    until("the index is rebuilt", lambda: served("Rinse"))


def test_status_names_a_certificate_that_cannot_be_read(mini: Node, tmp_path: Path) -> None:
    mini.run(*ADD)
    own = keep_certificate(tmp_path / "own", {"127.0.0.1"}, datetime.datetime.now(datetime.UTC))
    mini.ask("config", "set", "query.key", str(own.key))
    mini.ask("config", "set", "query.certificate", str(tmp_path / "missing.pem"))
    assert "missing.pem" in mini.run("config", "set", "query.serve", f"127.0.0.1:{free_port()}").err
    until("the file is named", lambda: "missing.pem cannot be read" in warning(mini), START_S)
    assert warning(mini).endswith("config set query.certificate FILE")


def test_the_server_follows_the_setting_for_tls_and_ends_with_the_node(mini: Node) -> None:
    port, token = free_port(), mini.ask(*ADD)["token"]
    mini.ask("config", "set", "query.tls", "off")
    mini.ask("config", "set", "query.serve", f"127.0.0.1:{port}")
    wait_answer(port, token, None)
    assert mini.end() == 0
    assert not is_served(mini.home)


def test_status_names_a_taken_port(mini: Node) -> None:
    mini.run(*ADD)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        mini.run("config", "set", "query.serve", f"127.0.0.1:{port}")
        until("the port is named", lambda: f"{port}: Address already in use" in warning(mini), START_S)
