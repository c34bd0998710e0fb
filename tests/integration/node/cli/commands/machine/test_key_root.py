"""The words of the root key do not stay on a terminal: ``mesh root export`` hides them again, and ``mesh root sign``
reads them through ``node.cli.hidden_input``.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, until
from tests.support.fakes.commands import PROGRAM, environ_of
from tests.support.fakes.screens import Terminal
from tests.support.fakes.windows import open_user_tmux


def test_the_words_are_not_shown_while_they_are_typed(tmp_path: Path):
    with Terminal(
        [*PROGRAM, "machine", "key", "root", "sign", "admin", "mini", "--out", str(tmp_path / "order")],
        environ_of(tmp_path),
    ) as screen:
        screen.until("(hidden): ")
        screen.say("zoo " * 24 + "\n")
        assert screen.end() == 2
    assert "zoo" not in screen.text


@pytest.fixture
def founder(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        yield network.node("founder").up()


@pytest.mark.parametrize(
    ("ending", "has_alternate_screen"), [("right", "on"), ("right", "off"), ("wrong", "on"), ("interrupted", "on")]
)
def test_exported_words_leave_screen_and_scrollback_before_they_are_asked_for(
    founder: Node, ending: str, has_alternate_screen: str
):
    with open_user_tmux({**founder.environ, "SHELL": "/bin/sh"}) as tmux:
        _, pane = tmux.start("new-session", "sh")
        tmux.run("set", "-g", "alternate-screen", has_alternate_screen)

        def shown() -> str:
            return tmux.run("capture-pane", "-p", "-J", "-S", "-", "-t", pane)

        def enter(text: str) -> None:
            tmux.run("send-keys", "-t", pane, "-l", text + "\r")  # Some words are names of keys.

        enter(shlex.join([*PROGRAM, "--home", str(founder.home), "machine", "key", "root", "export"]))
        until("it waits", lambda: re.search(r"24 [a-z]+\n.*:$", shown(), re.DOTALL))
        words = re.findall(r"\d+ ([a-z]+)", shown().partition("only now:")[2])[:24]
        if ending == "interrupted":
            tmux.run("send-keys", "-t", pane, "C-c")
            until("it has ended", lambda: re.search(r"[$#]$", shown()))
        else:
            enter("")
            for count in (1, 2) if ending == "right" else (1,):
                asked = until("it asks", lambda count=count: re.findall(r"type word (\d+):", shown())[count - 1 :])
                assert f"24 {words[23]}" not in shown()
                enter(words[int(asked[0]) - 1] if ending == "right" else "wrongly")
            until("it has ended", lambda: re.search("the only copy|word is wrong", shown()))
        assert not [word for number, word in enumerate(words, 1) if f"{number:2} {word}" in shown()]
    assert (founder.home / "identity/root.key").exists() == (ending != "right")


def test_with_yes_the_words_stay_and_the_person_is_told(founder: Node):
    with Terminal([*PROGRAM, "machine", "key", "root", "export", "--yes"], environ_of(founder.home)) as screen:
        assert screen.end() == 0
    assert re.search(r"24 [a-z]+", screen.text)
    assert "\x1b" not in screen.text
    assert "scrollback" in screen.text
