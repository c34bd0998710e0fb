"""Tests of the terminal filter: colours stay, other control characters become visible, and no text is lost."""

from __future__ import annotations

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.cli.terminal_safe import HELD_CHARS_MAX, TerminalFilter

PIECES = st.lists(
    st.one_of(
        st.binary(max_size=12),
        st.sampled_from(
            [
                b"\x1b",
                b"\x1b[",
                b"\x1b[31",
                b"m",
                b"\x1b[?25",
                b"l",
                b"K",
                b";1",
                b"\x1b]0;owned\x07",
                b"\x1b[2J",
                b"\xc2\x9b2J",
                b"\xe2\x80\xae",
                b"\r",
                b"\n",
                b"\t",
            ]
        ),
    ),
    max_size=12,
)


def said(pieces: list[bytes]) -> str:
    harmless = TerminalFilter()
    return "".join(harmless.take(piece) for piece in pieces) + harmless.take(b"", last=True)


@settings(max_examples=40)
@given(PIECES)
def test_nothing_but_colours_and_plain_motion_gets_through_however_it_is_cut(pieces: list[bytes]):
    """ANSI bombs and bytes that are not UTF-8."""
    shown = said(pieces)
    assert shown == said([b"".join(pieces)]), "where it is cut changes nothing"
    plain = re.sub(r"\x1b\[[0-9;:]*[mK]", "", shown)
    assert not [c for c in plain if ord(c) < 32 and c not in "\b\t\n\r"]
    assert not set(plain) & set("\x7f\x9b\u202e\u2066\u200f")


@settings(max_examples=40)
@given(st.text(st.characters(codec="utf-8", exclude_categories=("C", "Z")), max_size=30))
def test_plain_text_stays_as_it_is(text: str):
    assert said([bytes([byte]) for byte in text.encode()]) == text


@pytest.mark.parametrize(
    ("sent", "shown"),
    [
        (b"\x1b[1;31mred\x1b[0m\x1b[K\r\n", "\x1b[1;31mred\x1b[0m\x1b[K\r\n"),
        (b"\x1b]52;c;aGk=\x07", "\\x1b]52;c;aGk=\\x07"),
        (b"\x1b[6n\x1b[2J\x1b[1A", "\\x1b[6n\\x1b[2J\\x1b[1A"),
        (b"\x1b[?25la\x1b[?12l\x1b[?25h", "a"),
        (b"\x1b[\x1b[?25l2J\x1b[?25;1049h", "\\x1b[2J\\x1b[?25;1049h"),
        (b"\x1bPq\x1b\\", "\\x1bPq\\x1b\\"),
        (b"\xff\xfe\x9b2J", "\\xff\\xfe\\x9b2J"),
        ("a\u202eb".encode(), "a\\u202eb"),
        (b"\x00\x08\x0e", "\\x00\x08\\x0e"),
        (b"\x1b[" + b"1" * 100 + b"m", "\x1b[" + "1" * 100 + "m"),
    ],
)
def test_what_a_terminal_would_obey_is_shown(sent: bytes, shown: str):
    assert said([sent]) == shown


def test_a_sequence_without_an_end_is_not_held_for_ever():
    harmless = TerminalFilter()
    assert harmless.take(b"a\x1b[" + b"1" * (HELD_CHARS_MAX - 2)) == "a"
    assert harmless.take(b"1") == "\\x1b[" + "1" * (HELD_CHARS_MAX - 1)
