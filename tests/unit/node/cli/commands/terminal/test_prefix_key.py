"""Tests of the prefix key and of pastes."""

from __future__ import annotations

import pytest

from mesh.base.errors import Usage
from node.base.system.late_keys import PASTE_END, PASTE_START, TEXT_BYTES_MAX
from node.cli.commands.terminal.extended_keys import Key
from node.cli.commands.terminal.prefix_key import (
    PASTE_QUIET_MS,
    QUIET_MS,
    Colour,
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


@pytest.mark.parametrize("prefix", [b"\x02", b"\x1b[98;5u", b"\x1b[27;5;98~", b"\x1b[98;197u", b"\x1b[1080::98;5u"])
def test_the_prefix_twice_is_sent_and_other_keys_after_it_are_commands(prefix: bytes) -> None:
    assert KeyReader(Prefix(2, "")).read(b"a" + prefix * 2 + b"b" + prefix + b"\x1b[Id") == [b"a\x02b\x1b[I", "d"]
    assert (is_report(b"\x1b[I\x1b[<35;1;1M"), is_report(b"\x1b[<0;1;1M")) == (True, False)


def test_a_key_that_would_lose_its_modifier_stands_alone_and_a_release_ends_no_prefix() -> None:
    assert KeyReader(Prefix(2, "")).read(b"a\x1b[13;2ub\x1b[98;5u\x1b[98;5:3u\x1b[100u") == [
        b"a",
        Key(b"\r", b"\x1b[13;2u"),
        b"b",
        "d",
    ]


def test_replies_about_colours_are_never_keys_however_slowly_they_arrive() -> None:
    whole = b"\x1b]10;rgb:ffff/8080/0000\x1b\\\x1b]11;rgba:1/2/3/f\x07\x1b]11;unknown\x07k"
    for cut in range(len(whole)):
        pastes, keys = PasteReader(), KeyReader(Prefix(2, ""))
        # Escape and Alt-] are keys too, and cannot wait.
        gap_ms = 0 if whole[:cut].endswith((b"\x07\x1b", b"\\\x1b", b"]")) or cut == 1 else PASTE_QUIET_MS - 1
        parts = pastes.read(whole[:cut], 1) + pastes.read(b"", 1 + gap_ms) + pastes.read(whole[cut:], 1 + gap_ms)
        found = [key for part, _ in parts for key in keys.read(part) + keys.read(b"")]
        assert found == [Colour(10, 0xFF8000), Colour(11, 0x112233), b"k"], cut
    assert read_all(b"\x1b]") == [(b"\x1b]", False)]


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
