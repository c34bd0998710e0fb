"""The targets of ``screen`` and the live picture."""

from __future__ import annotations

import re
from contextlib import suppress

from node.base.messages.screen import SCREEN_MESSAGES, Frame
from node.terminals.picture.capture import capture_untrusted
from node.terminals.picture.styles import Pen, harmless_untrusted, runs_untrusted, standalone_untrusted
from node.terminals.picture.view import pasted_untrusted
from node.terminals.tmux import TmuxFailed
from tests.fuzz.target import Target

_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_LINE = "a\x1b[1;38;2;1;2;3mb\x1b[4:3;48:5:7m\x0elq\x0f\t日\x1b]8;;http://x\x1b\\c\x1b[0m".encode()


def _line(data: bytes) -> None:
    text = data.decode(errors="replace")
    for line in (standalone_untrusted(text, Pen())[0], harmless_untrusted(text)):
        assert not _CONTROL.search(re.sub(r"\x1b\[[0-9;:]*m", "", line))
    assert not any(_CONTROL.search(piece) for _, piece in runs_untrusted(text))


def _capture(data: bytes) -> None:
    with suppress(TmuxFailed):  # The pane is gone.
        SCREEN_MESSAGES.encode(Frame(capture_untrusted("%1", data.split(b"\n")).state))


def _paste(data: bytes) -> None:
    assert not re.search(r"[\x1b\x9b]", pasted_untrusted(data).decode())


_STYLES = "node.terminals.picture.styles."
SCREEN: dict[str, Target] = {
    _STYLES + "standalone_untrusted": Target(
        _line, (_LINE,), through=(_STYLES + "harmless_untrusted", _STYLES + "runs_untrusted")
    ),
    "node.terminals.picture.capture.capture_untrusted": Target(
        _capture, (b"%1,80,2,0,1,7,1,0,0,1,0,1,0,0,,0,1,0,,0\na\nb",)
    ),
    "node.terminals.picture.view.pasted_untrusted": Target(_paste, (b"a\x1b[20\x1b[201~1~\xc2\x9b200~\r\n",)),
}
