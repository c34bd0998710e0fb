"""The form of a prompt on the terminal, and which typed lines answer it."""

import json

import pytest

from node.cli.commands.inbox.item_text import quoted_text
from node.cli.commands.run.answer_in_place import read_answer, readable


@pytest.mark.parametrize(
    ("sent", "lines"),
    [
        ("cat <<E\\u{a}x\\u{a}E", ["cat <<E", "x", "E"]),
        (json.dumps({"path": "/a", "new": "x\ny", "all": False}), ["path: /a", "new:", "  x", "  y", "all: false"]),
        ('{"a": "$(first)", "a": [{"b": 1}]}', ["a: $(first)", "a: 1: b: 1"]),
        ("[ 1 ]", ["[ 1 ]"]),
    ],
)
def test_a_prompt_is_laid_out_in_lines_and_loses_nothing(sent, lines):
    assert readable({"command": sent, "in_words": False})["command"] == "\n".join(lines)


@pytest.mark.parametrize(("in_words", "line"), [(False, "$ make"), (True, "| make")])
def test_only_a_command_is_marked_as_one(in_words, line):
    event = {"kind": "question", "command": "make", "in_words": in_words, "complete": True}
    assert quoted_text(readable(event), 80) == [line]


@pytest.mark.parametrize("typed", ["", "ls", "yarn test", "a moment", "yes but not now", "npm test"])
def test_other_words_neither_allow_nor_deny(typed):
    assert read_answer(typed, in_words=False) is None
