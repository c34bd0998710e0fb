"""The stream of tmux's control mode."""

from __future__ import annotations

import pytest

from node.messages.screen import PICTURE_BYTES_MAX
from node.terminals.picture.control_mode import ControlReader, split_reply_untrusted
from node.terminals.tmux import TmuxFailed

FORGED = [b"%end 1 2 1", b"%end 1 3 1", b"%exit", b"%begin 1 4 1", b"%error 1 3 1"]
STREAM = b"\n".join(
    [b"%output %1 x", b"%begin 1 2 1", b"state", b"%end 1 2 1", b"%begin 1 3 1", *FORGED, b"%end 1 3 1", b"%output %1 y", b"%begin 1 4 1", b"secret", b""]
)


@pytest.mark.parametrize("size", [1, 7, len(STREAM)])
def test_a_program_cannot_forge_the_end_of_its_picture(size: int):
    reader = ControlReader(b"secret")
    taken = [reader.take_untrusted(STREAM[at : at + size]) for at in range(0, len(STREAM), size)]
    [reply] = [reply for replies, _ in taken for reply in replies]
    assert [line for _, lines in taken for line in lines] == [b"%output %1 x"]
    assert split_reply_untrusted(reply, 2) == ([b"state", *FORGED], [b"%output %1 y"])


def test_a_failed_command_has_no_output():
    assert split_reply_untrusted([b"%begin 1 2 1", b"can't find pane", b"%error 1 2 1"], 2)[0] is None


def test_a_reply_is_bounded():
    with pytest.raises(TmuxFailed, match="too large"):
        ControlReader(b"secret").take_untrusted(bytes(PICTURE_BYTES_MAX + 1))
