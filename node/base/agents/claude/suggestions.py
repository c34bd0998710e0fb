"""Claude Code's permission suggestions, as the lasting choices of a prompt.

Its hook for ``PermissionRequest`` gets them as ``permission_suggestions``, and applies those that come back as
``updatedPermissions``. Each update is built anew from the parts that its label names, so a yes grants nothing else.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from node.base.agents.parts.prompts import EDITS, FOLDER, RULE, LastingChoice

Json = Mapping[str, Any]

_SCOPES = {
    "session": "in this session",
    "localSettings": "in this project",
    "projectSettings": "in this project, for everybody",
    "userSettings": "in any project",
}
"""The places in which Claude Code keeps an update, each with its words."""


def read_suggestions(suggestions: Sequence[Json], cwd: str) -> list[LastingChoice]:
    """Return at most one choice of each kind; a suggestion of an unknown kind or shape gives none."""
    choices: dict[str, LastingChoice] = {}
    for suggestion in suggestions:
        try:
            choice = _read(suggestion, cwd)
        except (KeyError, TypeError):
            continue
        if choice is not None:
            choices.setdefault(choice.name, choice)
    return list(choices.values())


def _read(suggestion: Json, cwd: str) -> LastingChoice | None:
    kind = suggestion["type"]
    scope = _SCOPES[suggestion["destination"]]
    update = {"type": kind, "destination": suggestion["destination"]}
    if kind == "setMode" and suggestion["mode"] == "acceptEdits":
        # A phone may give this choice, so it never outlasts the session.
        update |= {"destination": "session", "mode": "acceptEdits"}
        return LastingChoice(EDITS, "accept edits in this session", [update])
    if kind == "addRules" and suggestion["behavior"] == "allow" and suggestion["rules"]:
        rules = [_rule(rule) for rule in suggestion["rules"]]
        label = f"do not ask again for {', '.join(map(_rule_text, rules))} {scope}"
        return LastingChoice(RULE, label, [update | {"behavior": "allow", "rules": rules}])
    if kind == "addDirectories" and isinstance(suggestion["directories"], list):
        folders = [folder for folder in suggestion["directories"] if folder != cwd]
        if folders:
            label = f"give access to {', '.join(folders)} {scope}"
            return LastingChoice(FOLDER, label, [update | {"directories": folders}])
    return None


def _rule(rule: Json) -> dict[str, str]:
    kept = {"toolName": rule["toolName"]}
    if rule.get("ruleContent"):
        kept["ruleContent"] = rule["ruleContent"]
    if not all(isinstance(value, str) for value in kept.values()):
        raise TypeError
    return kept


def _rule_text(rule: Mapping[str, str]) -> str:
    """Write a rule as Claude Code's settings do."""
    if "ruleContent" in rule:
        return f"{rule['toolName']}({rule['ruleContent']})"
    return f"every use of {rule['toolName']}"
