"""The targets of ``open``, ``put`` and ``run -t``."""

from __future__ import annotations

import re
from contextlib import suppress

from mesh.base.errors import OurFault
from node.base.messages.reach import REACH_MESSAGES, Connect, FindSession, Piece, PutFile
from node.base.system.tty_frames import TtyFrame, split_frames_untrusted
from node.terminals.reach.focus import objects_untrusted
from node.terminals.reach.remote import parse_untrusted
from node.terminals.reach.uploads import file_name_untrusted
from node.terminals.user_tmux import pane_with_untrusted
from tests.fuzz.target import Target


def _message(data: bytes) -> None:
    with suppress(OurFault):  # The other machine has declined.
        parse_untrusted(data, object)


def _file_name(data: bytes) -> None:
    name = file_name_untrusted(data)
    assert re.fullmatch(r"[\w.+-]+", name)
    assert name.strip(".")
    assert len(name.encode()) <= 255


def _pane(data: bytes) -> None:
    assert re.fullmatch(r"(\$\d+%\d+)?", "".join(pane_with_untrusted(data, "/dev/pts/3") or ()))


def _windows(data: bytes) -> None:
    assert all(isinstance(one, dict) for one in objects_untrusted(data, "tabs", "windows"))


_MESSAGES = (
    FindSession("claude", "abcd"),
    Connect("t", 3000, check_only=False),
    PutFile("t", b"a.png", 3),
    Piece(b"abc"),
)

REACH: dict[str, Target] = {
    "node.base.system.tty_frames.split_frames_untrusted": Target(
        split_frames_untrusted, (TtyFrame(1, 2, 0, 80, 24, b"ls").encode() * 2,)
    ),
    "node.terminals.reach.remote.parse_untrusted": Target(_message, tuple(map(REACH_MESSAGES.encode, _MESSAGES))),
    "node.terminals.reach.uploads.file_name_untrusted": Target(_file_name, (b"../a b.png", "ü".encode() * 120)),
    "node.terminals.user_tmux.pane_with_untrusted": Target(_pane, (b"$0 %1 /dev/pts/2 0\n$1 %4 /dev/pts/3 1\n",)),
    "node.terminals.reach.focus.objects_untrusted": Target(
        _windows, (b'[{"tabs": [{"windows": [{"id": 1, "pid": 7}]}]}]',)
    ),
}
