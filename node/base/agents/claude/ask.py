"""Asks Claude Code for its models, or one question without tools; it then runs with the user's own files."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from node.base.agents.credentials import Login
from node.base.agents.program_run import NO_TOOLS, ProgramRun

_QUESTION_OPTIONS = (
    *("-p", "--output-format", "stream-json", "--verbose", "--no-session-persistence"),
    *("--safe-mode", "--setting-sources", "user", "--tools", "", "--strict-mcp-config", "--disable-slash-commands"),
    *("--permission-mode", "dontAsk", "--system-prompt", NO_TOOLS, "--max-turns", "1", "--max-budget-usd", "1"),
)
_VARIABLES = {
    "CLAUDE_CODE_DISABLE_ATTACHMENTS": "1",  # Else `@PATH` in the prompt sends that file, even without tools.
    "CLAUDE_CODE_DISABLE_ADVISOR_TOOL": "1",
    "CLAUDE_CODE_MAX_OUTPUT_TOKENS": "16000",
}
_INITIALIZE = '{"type":"control_request","request_id":"1","request":{"subtype":"initialize"}}\n'
_MODELS_OPTIONS = (
    "-p",
    "--input-format",
    "stream-json",
    "--output-format",
    "stream-json",
    "--verbose",
    "--setting-sources",
    "",
    "--strict-mcp-config",
    "--no-session-persistence",
)


async def without_tools(program: ProgramRun, login: Login) -> tuple[Sequence[str], str] | None:
    """Return the options, and no model, since the output names it."""
    # It can use logins that tasks cannot: the keychain, a key helper, a cloud provider.
    if login.why_not and await program.run("auth", "status"):
        return None
    # Variables in the user's settings would replace those of the environment.
    return (*_QUESTION_OPTIONS, "--settings", json.dumps({"env": _VARIABLES})), ""


async def list_models(program: str, environment: Callable[[str], dict[str, str]]) -> bytes:
    """Return the reply to the control request ``initialize``; ``environment`` gets the temporary folder."""
    with tempfile.TemporaryDirectory() as empty:
        run = ProgramRun((program,), Path(empty), environment(empty))
        await run.run(*_MODELS_OPTIONS, stdin=_INITIALIZE)
        return run.output
