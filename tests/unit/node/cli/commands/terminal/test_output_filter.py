"""Tests of the allow-list for another machine's output."""

from __future__ import annotations

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.commands.terminal.output_filter import (
    COPY_BYTES_MAX,
    HELD_CHARS_MAX,
    LINK_CHARS_MAX,
    OutputFilter,
    styled_text_untrusted,
)
from tests.support.fakes.sequences import ALLOWED, FORBIDDEN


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


END_LINK = b"\x1b]8;;\x1b\\"


def generous() -> OutputFilter:
    one = OutputFilter()
    one.links = one.copies = True
    return one


def in_pieces(one: OutputFilter, data: bytes, size: int) -> bytes:
    return b"".join(one.take_untrusted(data[at : at + size]) for at in range(0, len(data), size))


def test_links_and_copies_are_all_that_passes_in_addition() -> None:
    passed = {generous().take_untrusted(sequence + b"z") for sequence in FORBIDDEN}
    assert passed == {b"z", b"\x1b]8;;https://canary.invalid\x1b\\z", b"\x1b]52;c;Y2FuYXJ5\x07z"}


@pytest.mark.parametrize("size", [1, 1000, 100_000])
@pytest.mark.parametrize(
    ("given", "passed"),
    [
        ("id=a-1;http://[::1]:80/a?b=c;d#e", "id=a-1;http://[::1]:80/a?b=c;d#e"),
        ("id=a:other=b;https://a.invalid/\u00e4 %20", ";https://a.invalid/%C3%A4%20%20"),
        *(
            (f";{address}", ";")
            for address in (
                "",
                "file:///etc/passwd",
                "javascript:alert(1)",
                "ssh://a.invalid",
                "vscode://a/http://b",
                "https://bank.invalid@a.invalid",
                "https://bank.invalid\\@a.invalid",
                "https://b\u0430nk.invalid",
                "https://a.invalid/\r\n",
                "https://a.invalid/\u202e",
                "https://a.invalid/" + "a" * LINK_CHARS_MAX,
                "https://a.invalid/" + "a" * 2 * HELD_CHARS_MAX,
            )
        ),
    ],
    ids=lambda text: ascii(text[:40]),
)
def test_a_link_leads_to_the_web_or_only_ends_the_one_before(given: str, passed: str, size: int) -> None:
    one = generous()
    one.take_untrusted(b"\x1b]8;;https://before.invalid\x07")
    assert in_pieces(one, f"\x1b]8;{given}\x1b\\z".encode(), size) == f"\x1b]8;{passed}\x1b\\z".encode()
    assert one.reset().startswith(END_LINK) == (passed != ";")


def test_scrollback_keeps_links_and_leaves_none_open() -> None:
    link = b"\x1b]8;;https://a.invalid\x1b\\a"
    assert styled_text_untrusted(link + b"\x1b]52;c;YQ==\x07\x1b\\") == link + END_LINK


@pytest.mark.parametrize("size", [16_000, 1 << 30])
def test_a_copy_is_whole_text_or_nothing(size: int) -> None:
    def copy(text: bytes, target: bytes = b"c", end: bytes = b"\x07") -> bytes:
        return b"\x1b]52;%s;%s%s" % (target, base64.b64encode(text), end)

    largest = b"x" * COPY_BYTES_MAX
    for sent, passed, count in (
        (copy(b"a\x1b[201~\x03\xc2\x9b\t\n", b"", b"\x1b\\"), copy(b"a[201~\t\n"), 8),
        (copy(largest), copy(largest), COPY_BYTES_MAX),
        (copy(largest + b"x"), b"", 0),
        (copy(largest * 3), b"", 0),
        (copy(b""), b"", 0),
        (b"\x1b]52;c;Y\x07", b"", 0),
        (b"\x1b]52;c;?\x07", b"", None),
        (copy(b"selected", b"p"), b"", None),
        (copy(b"broken", end=b"\x1b[m"), b"\x1b[m", None),
    ):
        one = generous()
        assert (in_pieces(one, sent, size), one.copied) == (passed, count)
