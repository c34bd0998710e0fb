"""Tests of the width of text on a terminal, and of line breaks."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.text_width import width_of, wrapped


@pytest.mark.parametrize(
    ("text", "columns"),
    [("abc", 3), ("한글", 4), ("é", 1), ("e\u0301", 1), ("ก\u0e31", 1), ("नि", 2), ("\u200d", 0), ("漢é", 3)],
)
def test_wide_letters_take_two_columns_and_combining_marks_none(text, columns):
    assert width_of(text) == columns


def test_a_sentence_breaks_between_words_and_never_inside_a_command():
    text = "result: 1 commit, 1 file; next: hivemesh diff pin2dgalk5ty, then hivemesh apply pin2dgalk5ty"
    assert wrapped(text, 60) == [
        "result: 1 commit, 1 file; next: hivemesh diff pin2dgalk5ty,",
        "  then hivemesh apply pin2dgalk5ty",
    ]
    assert wrapped(text, 40)[1:] == ["  hivemesh diff pin2dgalk5ty, then", "  hivemesh apply pin2dgalk5ty"]
    assert wrapped("    to undo, run `git revert abc` or $ git stash; git checkout -", 24) == [
        "    to undo, run",
        "      `git revert abc`",
        "      or",
        "      $ git stash; git checkout -",
    ]
    assert wrapped("run: hivemesh run mini -- sh -c 'a; b, c'; then go on", 20) == [
        "run:",
        "  hivemesh run mini -- sh -c 'a; b, c';",
        "  then go on",
    ]


def test_further_lines_begin_below_the_text():
    assert wrapped("why    because it is so", 14, indent=7) == ["why    because", "       it is", "       so"]
    assert wrapped("file   /a/very/long/path/to/it", 14, indent=7) == ["file   /a/very/long/path/to/it"]


@given(st.text(), st.integers(1, 100))
def test_a_break_loses_nothing(text, columns):
    assert "".join("".join(wrapped(text, columns)).split()) == "".join(text.split())
