"""Whose words a prompt in Claude Code's transcript is. The marks are those that 2.1.157 to 2.1.358 write."""

from __future__ import annotations

import json
from typing import Any

import pytest

from node.base.agents.claude.transcript import parse_line_untrusted, parse_typed_untrusted
from node.sessions.transcripts.stored_text import persons_words

AT_MS = 1_799_098_984_000
HUMAN = {"kind": "human"}
MOD = {"kind": "plugin", "name": "hivemesh", "asUser": True}


@pytest.mark.parametrize(
    ("marks", "may_teach", "typed_ms"),
    [
        ({}, True, None),
        ({"origin": HUMAN, "promptSource": "typed"}, True, AT_MS),
        ({"origin": HUMAN, "promptSource": "queued", "sentAtMs": AT_MS - 9_000}, True, AT_MS - 9_000),
        ({"origin": HUMAN, "promptSource": "queued"}, True, None),
        ({"origin": MOD, "promptSource": "system", "sentAtMs": AT_MS - 11}, True, None),
        ({"origin": MOD, "promptSource": "system", "sentAtMs": AT_MS - 31_000}, False, None),
        ({"origin": MOD, "promptSource": "system"}, False, None),
        ({"origin": MOD | {"name": "other"}, "promptSource": "system", "sentAtMs": AT_MS}, False, None),
    ],
)
def test_which_prompts_may_teach_and_which_were_typed(marks: dict[str, Any], may_teach: bool, typed_ms: int | None):
    fields = {"type": "user", "message": {"content": "Use tabs."}, "timestamp": "2027-01-04T21:43:04.000Z"}
    line = json.dumps(fields | marks).encode()
    row, typed = parse_line_untrusted(line), parse_typed_untrusted(line)
    assert row is not None
    assert bool(persons_words(row)) == may_teach
    assert (typed and typed.at_ms) == typed_ms
