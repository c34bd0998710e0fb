"""Tests of the search for writes to the clipboard."""

from __future__ import annotations

from node.terminals.attach.copies import HELD_BYTES_MAX, last_copy_untrusted


def test_a_write_is_found_once_wherever_the_output_is_cut_and_a_query_never() -> None:
    whole = b"a\x1b]52;c;YWI=\x1b\\b\x1b]52;c;?\x07\x1b]52;p;eA==\x07"
    for cut in range(len(whole)):
        first, held = last_copy_untrusted(whole[:cut])
        assert first + last_copy_untrusted(held + whole[cut:])[0] == b"ab"


def test_an_endless_write_is_dropped() -> None:
    text, held = last_copy_untrusted(b"\x1b]52;c;" + b"A" * HELD_BYTES_MAX)
    assert (text, len(held) < 10, last_copy_untrusted(held + b"\x07")[0]) == (b"", True, b"")
