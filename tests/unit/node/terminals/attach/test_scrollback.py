"""Tests of the place in a pane's history."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from node.terminals.attach.scrollback import NEAR_ROWS, Capture, Scrollback, parse_capture_untrusted


def captured(rows: list[bytes], count: int = 10**6, size: tuple[int, int] = (80, 24)) -> Capture:
    return Capture(len(rows), size, False, rows[-count:])


@given(st.lists(st.tuples(st.integers(0, 400), st.booleans()), max_size=10))
def test_every_line_arrives_once_while_tmux_drops_the_oldest_and_connections_change(
    steps: list[tuple[int, bool]],
) -> None:
    lines: list[bytes] = []
    history: list[bytes] = []
    place, got = Scrollback(0), b""
    for count, reconnects in steps:
        lines += (new := [b"%d\n" % number for number in range(len(lines), len(lines) + count)])
        history += new
        while len(history) > 500:
            del history[:50]
        place = Scrollback(place.mark) if reconnects else place
        text = place.advance(captured(history, NEAR_ROWS), whole=False)
        got += place.advance(captured(history), whole=True) if text is None else text
    assert got == b"".join(lines)


def test_equal_lines_are_counted_and_a_new_size_repeats_none() -> None:
    place = Scrollback(0)
    assert [len(place.advance(captured([b"y\n"] * count), whole=False)) // 2 for count in (30, 30, 35)] == [30, 0, 5]
    assert place.advance(captured([b"y\n"] * 20, size=(80, 39)), whole=False) == b""


def test_wrapped_rows_are_joined_and_an_empty_history_has_no_rows() -> None:
    assert parse_capture_untrusted(b"3 2 9 1\nab\nc \n\nabc \n\n", 200) == (3, (2, 9), True, [b"ab", b"c\n", b"\n"])
    assert parse_capture_untrusted(b"0 2 9 0\n$\n$\n", 200).rows == []
