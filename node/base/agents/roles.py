"""The table ``[models]`` of the settings: its roles with their older names, and the grammar of its values."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from mesh.base.errors import Usage
from node.base.agents.registry import all_agents

ROLES: Mapping[str, tuple[str, ...]] = {
    "lead": ("orchestrator", "planner"),
    "writer.small": ("implementer.small",),
    "writer.medium": ("implementer.medium", "test_writer"),
    "writer.hard": ("implementer.hub", "writer.hub"),
    "reviewer": (),
    "helper": (
        "helpers",
        "research",
        *(
            f"helpers.{kind}"
            for kind in ("triage", "size_check", "check_summary", "blocked_reason", "ci_summary", "run_name")
        ),
    ),
    "brainstorm": (),
}
"""Roles, each with the other names that are read as it, in the order in which they count."""
FIELDS = {"model": "model", "effort": "effort", "fallback": "fallback", "first": "model", "second": "fallback"}
"""Keys of a row, each with the field that it sets."""
_AGENTS = "|".join(agent.name for agent in all_agents() if agent.works_in_jobs)
_MODEL = re.compile(rf"({_AGENTS})(:[A-Za-z0-9][\w.:/@\[\]-]{{0,99}})?", re.ASCII)
_EFFORT = re.compile(r"[a-z]{1,32}")
_DEPTH_MAX = 4


def role_of(name: str) -> str:
    """Return the role that a name means.

    Raises:
        Usage: There is none.
    """
    for role, others in ROLES.items():
        if name == role or name in others:
            return role
    raise Usage(f"{name[:40]!r} is not a role of the table of models", hint=f"the roles are {', '.join(ROLES)}")


def split_key(key: str) -> tuple[str, str]:
    """Split ``models.ROLE.FIELD`` into the role's name as written and the field.

    Raises:
        Usage: The role or the field does not exist.
    """
    name, _, last = key.removeprefix("models.").rpartition(".")
    if last not in FIELDS:
        raise Usage(
            f"{key[:64]!r} is not a setting",
            hint="a row of models has model, effort and fallback, as in models.reviewer.model",
        )
    role_of(name)
    return name, FIELDS[last]


def check_field(field: str, raw: object) -> str:
    """Validate a model, an effort or a fallback; empty is the default.

    Raises:
        Usage: It is invalid.
    """
    if isinstance(raw, str) and (raw == "" or (_EFFORT if field == "effort" else _MODEL).fullmatch(raw)):
        return raw
    expected = (
        "a word such as low, medium or high"
        if field == "effort"
        else "AGENT:MODEL, such as claude:opus or codex:default"
    )
    raise Usage(
        f"the {field} cannot be {str(raw)[:60]!r}: it must be {expected}", hint="list the choices: hivemesh job models"
    )


def flat_keys(key: str, value: object, depth: int = 0) -> Iterator[tuple[str, object]]:
    """Yield the values below a table with their dotted keys."""
    if not isinstance(value, dict) or depth == _DEPTH_MAX:
        yield key, value
        return
    for inner, deeper in value.items():
        yield from flat_keys(f"{key}.{inner}", deeper, depth + 1)
