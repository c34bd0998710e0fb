"""Tests of the prefix key and of pastes."""

from __future__ import annotations

import pytest

from mesh.base.errors import Usage
from node.base.system.late_keys import PASTE_END, PASTE_START, TEXT_BYTES_MAX
from node.cli.terminals.prefix_key import (
    PASTE_QUIET_MS,
    QUIET_MS,
    KeyReader,
    PasteReader,
    Prefix,
    is_report,
    parse_prefix,
)


def test_the_prefix_is_another_inside_tmux_and_can_be_set() -> None:
    assert [parse_prefix(*given) for given in (("", {}), ("", {"TMUX": "x"}), ("C-a", {"TMUX": "x"}))] == [
        (2, "Ctrl-b"),
        (29, "Ctrl-]"),
        (1, "Ctrl-a"),
    ]
    for setting in ("C-m", "b", "M-x"):
        with pytest.raises(Usage):
            parse_prefix(setting, {})


@pytest.mark.parametrize("prefix", [b"\x02", b"\x1b[98;5u", b"\x1b[27;5;98~"])
def test_the_prefix_twice_is_sent_and_other_keys_after_it_are_commands(prefix: bytes) -> None:
    assert KeyReader(Prefix(2, "")).read(b"a" + prefix * 2 + b"b" + prefix + b"\x1b[Id") == [
        b"a" + prefix + b"b\x1b[I",
        "d",
    ]
    assert (is_report(b"\x1b[I\x1b[<35;1;1M"), is_report(b"\x1b[<0;1;1M")) == (True, False)


def read_all(*pieces: bytes) -> list[tuple[bytes, bool]]:
    reader = PasteReader()
    found = [part for piece in pieces for part in reader.read(piece, 1)]
    return found + reader.read(b"", 1 + QUIET_MS) + reader.read(b"", 1 + PASTE_QUIET_MS)


def test_a_marker_inside_a_paste_does_not_end_it() -> None:
    whole = b"k" + PASTE_START + b"a" + PASTE_END + b"\x02drm\r" + PASTE_START + PASTE_END + b"\r"
    for cut in range(len(whole)):
        assert read_all(whole[:cut], whole[cut:]) == [(b"k", False), (b"a\x02drm\r", True), (b"\r", False)]


def test_a_lone_escape_passes_and_an_endless_paste_is_bounded() -> None:
    assert read_all(b"\x1b") == [(b"\x1b", False)]
    assert read_all(PASTE_START, b"rm\r") == []
    ((paste, _),) = read_all(PASTE_START, *[b"x" * 4096] * 1300, PASTE_END)
    assert TEXT_BYTES_MAX < len(paste) < TEXT_BYTES_MAX + 10_000
