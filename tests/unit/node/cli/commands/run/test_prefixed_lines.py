"""Lines with the name of their machine."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from node.cli.commands.run.prefixed_lines import LINE_BYTES_MAX, PrefixedLines


@given(st.lists(st.lists(st.sampled_from([b"a", b"\n", b"\r", b"\xff", b"\x0c"])).map(b"".join)))
def test_only_whole_lines_are_printed_and_no_byte_is_lost(pieces: list[bytes]) -> None:
    lines = PrefixedLines(b"m | ")
    printed = [*map(lines.take, pieces), lines.finish()]
    assert all(one.endswith(b"\n") for one in printed if one)
    assert all(line.startswith(b"m | ") for line in b"".join(printed).splitlines())
    assert b"".join(printed).replace(b"m | ", b"").removesuffix(b"\n") == b"".join(pieces).removesuffix(b"\n")


def test_a_line_without_an_end_is_not_held_for_ever() -> None:
    lines = PrefixedLines(b"m | ")
    assert lines.take(b"a" * LINE_BYTES_MAX) == b""
    assert lines.take(b"b") == b"m | " + b"a" * LINE_BYTES_MAX + b"b\n"
