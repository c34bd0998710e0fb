"""Tests of printing an agent's work: its last message appears once, however its output is split."""

from __future__ import annotations

import json

import pytest

from node.cli.commands.run.agent_output import AgentOutput
from node.cli.console import Console

EVENTS = (
    {
        "type": "assistant",
        "message": {
            "id": "m1",
            "model": "m",
            "content": [
                {"type": "text", "text": "Looking."},
                {"type": "tool_use", "name": "Bash", "input": {"command": "ls"}},
            ],
        },
    },
    {"type": "assistant", "message": {"id": "m2", "model": "m", "content": [{"type": "text", "text": "All is well."}]}},
    {"type": "result", "subtype": "success", "result": "All is well."},
)


@pytest.mark.parametrize("step_first", [True, False])
def test_a_command_that_needs_permission_is_printed_once(capfd: pytest.CaptureFixture[str], step_first: bool):
    """The request for permission and the step arrive on different ways, in any order."""
    output = AgentOutput(Console(None, {}), "claude", answers=True)
    step = json.dumps(EVENTS[0]).encode() + b"\n"
    if step_first:
        output.take("stdout", step)
    assert output.asks_for("ls") is step_first
    if not step_first:
        output.take("stdout", step)
    assert ("Bash: ls" in capfd.readouterr().err) is step_first
    output.take("stdout", step)
    assert "Bash: ls" in capfd.readouterr().err, "the same command again is a new step"


@pytest.mark.parametrize("pieces", [1, 3])
@pytest.mark.parametrize(
    ("answers", "printed"), [(True, "All is well.\n"), (False, "Looking.\n  Bash: ls\nAll is well.\n")]
)
def test_the_last_message_is_printed_once(capfd: pytest.CaptureFixture[str], pieces: int, answers: bool, printed: str):
    output = AgentOutput(Console(None, {}), "claude", answers=answers)
    lines = [json.dumps(event).encode() + b"\n" for event in EVENTS]
    for piece in [b"".join(lines)] if pieces == 1 else lines:
        output.take("stdout", piece)
    output.finish()
    assert capfd.readouterr().out == printed
