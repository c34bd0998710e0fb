"""What passes between the user's terminal and that of another machine."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from node.base.messages.attach import Copied, Entered, Keys, Output, Text
from node.base.system.late_keys import steady_ms
from node.cli.client import NodeError
from node.cli.commands.terminal.attach_view import AttachView
from node.cli.commands.terminal.local_terminal import LocalTerminal
from node.cli.commands.terminal.prefix_key import parse_prefix
from tests.support.fakes.command_user import HOSTILE, refusal


class Screen(LocalTerminal):
    def __init__(self) -> None:
        super().__init__(-1)
        self.written = b""

    def write(self, data: bytes) -> None:
        self.written += data


class Viewer:
    def __init__(self, *, read_only: str = "", copies: bool = False) -> None:
        self.screen, self.sent = Screen(), []
        link = SimpleNamespace(send=self.sent.append, close=lambda: None)
        self.view = AttachView(self.screen, link, (80, 24), None, parse_prefix("", {}), "mini", copies=copies)
        self.view._take_all([Entered("api", read_only), Output(steady_ms(), 0, b"$ ")])

    def keys_after(self, typed: bytes) -> bytes:
        self.view._read_keys(typed)
        return b"".join(message.data for message in self.sent if isinstance(message, Keys))


def test_pictures_and_scrollback_are_filtered():
    viewer, hostile = Viewer(), f"{HOSTILE}text".encode()
    viewer.view._take_all([Output(0, 0, hostile), Text(hostile), Output(0, 0, b"", scrolled=True)])
    viewer.screen.show(hostile)
    assert viewer.screen.written.count(b"text") == 3
    assert b"]52;" not in viewer.screen.written


@pytest.mark.parametrize(("copies", "read_only"), [(True, ""), (False, ""), (True, "you only watch")])
def test_the_clipboard_is_written_only_if_allowed_and_while_the_user_may_type(copies: bool, read_only: str):
    viewer = Viewer(copies=copies, read_only=read_only)
    viewer.view._take_all([Copied(b"x", True)])
    assert (b"]52;" in viewer.screen.written) == (copies and not read_only)


def test_keys_are_not_sent_by_a_watcher_during_a_loss_or_after_a_gap(monkeypatch):
    monkeypatch.setattr("node.cli.commands.terminal.attach_view.steady_ms", lambda now_ms=steady_ms(): now_ms)
    assert Viewer().keys_after(b"ls") == b"ls"
    assert Viewer(read_only="you only watch").keys_after(b"ls") == b""
    silent = Viewer()
    silent.view._note_loss()
    assert silent.keys_after(b"ls") == b""
    stopped = Viewer()
    stopped.screen.stale, stopped.screen.typed_ms = True, 0
    assert stopped.keys_after(b"ls") == b""


def test_a_viewer_that_has_lost_its_right_does_not_connect_again():
    with pytest.raises(NodeError):
        Viewer().view._lose(refusal("right"))
    Viewer().view._lose(refusal("unreachable"))
