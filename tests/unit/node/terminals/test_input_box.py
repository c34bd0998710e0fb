"""The agents' input boxes, as Claude Code 2.1.357 and Codex 0.177.3 draw them, and the commands that a session leaves
running.
"""

from __future__ import annotations

import os
import signal
import subprocess

import pytest

from node.base.system.process_table import process_table
from node.terminals.host.drafts_and_background import find_commands
from node.terminals.picture.input_box import InputBox, find_input_box
from tests.process.nodes import until

RULE = "\x1b[0;38;5;244m" + "\u2500" * 20 + "\x1b[0m"
CLAUDE, CODEX, CURSOR = "\u276f\xa0", "\x1b[0;1m\u203a\x1b[0m ", "\x1b[0;7m \x1b[0m"


@pytest.mark.parametrize(
    ("box", "cursor", "text"),
    [
        ([CLAUDE + CURSOR], 0, ""),
        ([CLAUDE + '\x1b[0;7mT\x1b[0;2mry "fix it"\x1b[0m'], 0, ""),
        ([CODEX + "\x1b[0;2mAsk Codex to do anything\x1b[0m"], 0, ""),
        ([CLAUDE + "\x1b[0;7mx\x1b[0m"], 0, "x"),
        ([CLAUDE + "one", "  two" + CURSOR], 1, "one\ntwo"),
        ([CLAUDE + CURSOR, "  x"], 0, "\nx"),
        ([CODEX + "one", ""], 1, "one\n"),
        ([CODEX, "", "  \u2500\u2500"], 0, "\n\n\u2500\u2500"),
        (["!\xa0" + CURSOR], 0, "!"),
    ],
)
def test_every_line_of_a_draft_is_seen_and_a_hint_is_none(box: list[str], cursor: int, text: str):
    found = find_input_box([CLAUDE + "an earlier prompt", "", RULE, *box, RULE, "  ? for shortcuts"], 3 + cursor)
    assert found is not None
    assert (found.text, found.stashed) == (text, False)


@pytest.mark.parametrize("cursor_y", [0, 2, 3, 99])
def test_a_menu_is_no_box(cursor_y: int):
    assert find_input_box([CLAUDE + "/model", RULE, "  \u276f 1. Default", "    2. Opus"], cursor_y) is None
    assert find_input_box([], cursor_y) is None


def test_a_stashed_draft_is_seen():
    found = find_input_box(["    medium \u00b7 draft stashed", RULE, CLAUDE + CURSOR, RULE], 2)
    assert found is not None
    assert (found.text, found.stashed) == ("", True)


@pytest.mark.parametrize(
    ("agent", "start"),
    [("claude", "sh -c 'sleep 71 && pwd -P >/dev/null'"), ("codex", "CODEX_THREAD_ID=s sh -c 'sleep 71; true'")],
)
def test_a_background_command_is_named_and_the_agents_servers_are_not(agent: str, start: str):
    with subprocess.Popen(["sh"], stdin=subprocess.PIPE, start_new_session=True) as process:
        try:
            assert process.stdin is not None
            os.write(process.stdin.fileno(), f"sleep 72 &\nCODEX_THREAD_ID=other sleep 73 &\n{start} &\n".encode())
            until(
                "only the command is found",
                lambda: find_commands(process_table(), agent, "s", process.pid, 0) == ["sleep 71"],
            )
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ("one two\nthree", True),
        ("three", True),
        ("[Pasted Content 2047 chars][Pasted Content\n2047 chars] #2ree", True),
        ("", False),
        ("one two", False),
        ("one two three x", False),
        ("!one two three", False),
        ("![Pasted Content 2047 chars]", False),
    ],
)
def test_a_paste_is_recognised_wrapped_scrolled_or_folded_but_not_with_other_keys(shown: str, expected: bool) -> None:
    assert InputBox(shown).shows_only("one two three ") is expected


@pytest.mark.parametrize(
    ("shown", "typed", "expected"),
    [
        ("a draft, one\ntwo and more", "one two", True),
        ("one t", "one two", False),
        ("word " * 10, "first " + "word " * 90, True),
        ("", "\u4f60\u597d", False),
        ("\u4f60\u597d", "\u4f60\u597d", True),
    ],
)
def test_typed_keys_are_recognised_by_their_end(shown: str, typed: str, expected: bool) -> None:
    assert InputBox(shown).shows_end_of(typed) is expected
