"""Templates of ``fleet --format``. Fields come from a closed list, and ``str.format`` never sees a template."""

from __future__ import annotations

import re
from typing import Any, Final

from mesh.base.errors import Usage
from node.base import replies
from node.cli.console import shown
from node.cli.shared.sessions.fleet_table import git_marks

NUMBERS: Final = ("tokens", "cost_usd", "context_pct", "errors", "subagents", "age_s", "attached")
FIELDS: Final = (
    "node",
    "name",
    "session",
    "agent",
    "project",
    "title",
    "cwd",
    "branch",
    "model",
    "status",
    "status_source",
    "since",
    "waiting_for",
    "doing",
    "last_words",
    "last_active",
    "health",
    "task",
    "stale",
    "shared_by",
    "terminal",
    "terminal_name",
    "parent",
    "git",
    *NUMBERS,
)

_LITERALS = {"{{": "{", "}}": "}", "\\t": "\t", "\\n": "\n", "\\\\": "\\"}
_TOKEN = re.compile(r"\{\{|\}\}|\\[tn\\]|\{([^{}:]*)(?::([^{}]*))?\}|[{}]")
_SPEC = re.compile(r"([<>^]?(?:[1-9][0-9]{0,2})?)(?:\.([0-9]{1,3})(f?))?")


def formatted(template: str, row: replies.Session) -> str:
    """Fill a template with the fields of a session; an unknown value is a dash.

    Raises:
        Usage: The template is invalid, whatever the row is.
    """
    return _TOKEN.sub(lambda token: _LITERALS.get(token[0]) or _field(token[1], token[2] or "", row), template)


def _field(name: str | None, spec: str, row: replies.Session) -> str:
    if name is None:
        raise Usage("--format has a brace without its partner", hint="a field is {project}; a brace itself is {{ or }}")
    if name not in FIELDS:
        raise Usage(f"--format has no field {name[:40]!r}", hint=f"the fields are {', '.join(FIELDS)}")
    found = _SPEC.fullmatch(spec)
    if found is None or (found[3] and name not in NUMBERS):
        raise Usage(
            f"--format cannot show {name} as {spec[:40]!r}",
            hint="for example: {project:<12} {session:.8} {cost_usd:>6.2f}",
        )
    width, precision, _ = found.groups()
    value = _plain(name, next((row[field] for field in FIELDS if field == name and field in row), None))
    if value in (None, ""):
        return format("-", width)
    if name in NUMBERS and precision:
        return format(f"{value:.{precision}f}", width)
    return format(shown(value), spec)


def _plain(name: str, value: Any) -> Any:
    if name == "git" and value is not None:
        return git_marks(value)
    if isinstance(value, dict):
        return sum(count or 0 for count in value.values()) or None
    if isinstance(value, list):
        return len(value) if name in NUMBERS else ",".join(value)
    return str(value).lower() if isinstance(value, bool) else value
