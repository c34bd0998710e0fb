"""A person's words teach wherever they were typed, and nobody else's do."""

from __future__ import annotations

import pytest

from tests.support.fakes.learner import open_machine, session
from tests.support.fakes.transcripts import Codex

RULE = "Never commit without signing."


async def learned(folder, made) -> list[str]:
    with open_machine(folder) as machine:
        await machine.learn(made)
        return [unit.text for unit in machine.units("lesson")]


@pytest.mark.parametrize(
    ("entrypoint", "text", "origin", "counts"),
    [
        ("cli", RULE, "human", True),
        ("claude-desktop", RULE, None, True),
        ("claude-vscode", f"<ide_opened_file>Always use tabs here.</ide_opened_file>\n{RULE}", None, True),
        ("sdk-ts", RULE, "human", True),
        ("sdk-cli", RULE, None, False),
        ("claude-code-github-action", RULE, None, False),
        ("cli", RULE, "peer", False),
        ("cli", f"<task-notification>done</task-notification>\n{RULE}", None, False),
        (
            "cli",
            f"<command-message>x</command-message><command-name>/x</command-name><command-args>Go. {RULE}",
            None,
            False,
        ),
    ],
)
async def test_a_message_to_claude_code(tmp_path, entrypoint, text, origin, counts):
    made = session("talk", entrypoint=entrypoint)
    made.prompt(text, **({"origin": {"kind": origin}} if origin else {}))
    assert await learned(tmp_path, made) == [RULE] * counts


@pytest.mark.parametrize(
    ("meta", "counts"),
    [
        ({"source": "vscode", "originator": "codex_vscode"}, True),
        ({"source": "vscode", "originator": "Codex Desktop"}, True),
        ({"source": "vscode", "originator": "Codex Desktop", "thread_source": "automation"}, False),
        ({"source": "exec", "originator": "Codex Desktop"}, False),
    ],
)
async def test_a_message_to_codex(tmp_path, meta, counts):
    made = Codex("talk", **meta)
    made.start()
    made.reply()
    made.start(f"# Context from my IDE setup:\n\n## Selection:\nAlways use tabs.\n\n## My request for Codex:\n{RULE}\n")
    assert await learned(tmp_path, made) == [RULE] * counts
