"""The starter set: lines for reads, searches and test runs, which a person can accept before anything is learned."""

from __future__ import annotations

from node.base.config.gate_rules import format_rule
from node.learning.gate.accepted_lines import Line

NOTES = (
    "# plain=yes: only harmless options, and plain paths in the work tree.",
    "# Tests run the project's code, which an agent may have changed.",
    "# For Codex, a yes runs the command outside its sandbox.",
)
_COMMANDS = (
    "ls",
    "cat",
    "head",
    "tail",
    "wc",
    "sed -n",
    "grep",
    "rg",
    "find",
    "git status",
    "git diff",
    "git log",
    "git show",
    "git grep",
    "pytest",
    "python -m pytest",
    "uv run pytest",
    "cargo test",
    "go test",
    "npm test",
    "pnpm test",
    "yarn test",
)


def starter_lines(project: str) -> list[Line]:
    """Build the lines for one project, or with an empty name for all."""
    reads = [{"tool": tool, "path": "**/*"} for tool in ("Read", "Grep")]
    commands = [{"command": text} for text in ("pwd", "cd .", *(f"{start} *" for start in _COMMANDS), "make test")]
    scope = {"plain": "yes"} | ({"project": project} if project else {})
    return [Line(format_rule("allow", pairs | scope)) for pairs in (*reads, *commands)]
