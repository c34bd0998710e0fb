"""Tests of the allow-list for another machine's output."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.terminals.output_filter import HELD_CHARS_MAX, OutputFilter, styled_text_untrusted
from tests.fakes.sequences import ALLOWED, FORBIDDEN


def through(*pieces: bytes) -> bytes:
    one = OutputFilter()
    return b"".join(map(one.take_untrusted, pieces))


def test_forbidden_sequences_vanish_and_allowed_ones_pass_wherever_they_are_cut() -> None:
    for sequence in (*FORBIDDEN, *ALLOWED):
        whole = b"a" + sequence + b"z"
        for cut in range(len(whole)):
            assert through(whole[:cut], whole[cut:]) == (whole if sequence in ALLOWED else b"az"), (sequence, cut)


@given(
    st.lists(
        st.sampled_from(
            [
                b"\x1b",
                b"[",
                b"]",
                b"P",
                b"6",
                b"n",
                b"c",
                b"52;c;",
                b"\x07",
                b"\x00",
                b"\x18",
                b"\xc2",
                b"\x9b",
                b"\\",
                *FORBIDDEN[:9],
            ]
        )
    )
)
def test_removals_form_no_new_sequence(pieces: list[bytes]) -> None:
    passed = through(*pieces)
    assert passed == through(b"".join(pieces)) == through(passed)


def test_a_title_follows_the_name_of_the_machine_and_all_modes_are_reset() -> None:
    one = OutputFilter()
    one.machine = "mini"
    assert one.take_untrusted("\x1b]0;a\u202eb\x07".encode()) == b"\x1b[22;2t\x1b]2;mini: a\\u202eb\x07"
    one.take_untrusted(b"\x1b[?1049;1003;2004h\x1b[>1u\x1b[>4;2m\x1b[5 q\x1b]52;c;")
    reset = one.reset()
    assert reset.startswith(b"\x1b[<1u\x1b[?1049l")
    assert all(
        part in reset
        for part in (b"\x1b[?1003l", b"\x1b[?2004l", b"\x1b[>4m", b"\x1b[0 q", b"\x1b[23;2t", b"\x1b[?25h")
    )
    assert one.take_untrusted(b"text") == b"text"


@pytest.mark.parametrize("start", [b"\x1b]52;c;", b"\x1bP", b"\x1b[", b"\x1b_G"])
def test_an_endless_sequence_takes_no_memory(start: bytes) -> None:
    one = OutputFilter()
    assert not any(one.take_untrusted(piece) for piece in (start, *[b"1" * 16_000] * 50))
    assert len(one._held) <= HELD_CHARS_MAX


def test_invalid_utf8_becomes_replacement_characters_and_scrollback_keeps_only_colours() -> None:
    assert through(b"\xff\x9b6n\xe2\x82", b"\xac") == "\ufffd\ufffd6n\u20ac".encode()
    assert styled_text_untrusted(b"\x1b[31ma\x1b[?1049h\x1b[>4;2m\x1b]2;t\x07\x1b7\r\x1b(0b\n") == b"\x1b[31mab\r\n"
