"""The pastes in which a message is typed, and the input box that shows it."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from node.terminals.attach.typist import as_pasted, small_pastes
from node.terminals.picture.input_box import InputBox, find_input_box


def test_the_box_of_claude_code_is_read_when_it_scrolls_or_hints_at_arguments() -> None:
    rule = "\u2500" * 3
    box = find_input_box(["said", f"{rule} \u2191 65 more {rule}", "  line 66", "  the end", rule, "  mode on"], 3)
    assert box is not None
    assert [box.shows_only(text) for text in ("line 65\nline 66\nthe end ", "line 66\nthe ")] == [True, False]
    boxes = map(InputBox, ("/compact  <optional instructions>", "/compact my draft"))
    assert [box.shows_only("/compact ") for box in boxes] == [True, False]


@given(st.lists(st.sampled_from(["\n", "\r", "\r\n", "word ", "\u00e9" * 599, "\x1b[201~", "\x03"]), max_size=12))
def test_pastes_hold_the_whole_text_and_no_key(parts: list[str]) -> None:
    text = as_pasted("".join(parts))
    pastes = small_pastes(text)
    assert "".join(pastes) == text
    assert not any(paste.endswith("\n") or {"\r", "\x1b", "\x03"} & set(paste) for paste in pastes)
