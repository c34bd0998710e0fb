"""Claude Code's permission suggestions: a lasting yes grants what its label names, and nothing else."""

from __future__ import annotations

import pytest

from node.base.agents.claude.suggestions import read_suggestions

MODE = {"type": "setMode", "mode": "acceptEdits", "destination": "session"}
RULES = {
    "type": "addRules",
    "rules": [{"toolName": "Bash", "ruleContent": "make test *"}, {"toolName": "WebSearch"}],
    "behavior": "allow",
    "destination": "localSettings",
}
FOLDERS = {"type": "addDirectories", "directories": ["/data"], "destination": "session"}


def test_each_kind_is_named_in_full_and_comes_back_without_unknown_fields() -> None:
    choices = read_suggestions([MODE | {"more": 1}, RULES, FOLDERS, RULES | {"destination": "userSettings"}], "/shop")
    assert choices == [
        ("edits", "accept edits in this session", [MODE]),
        ("rule", "do not ask again for Bash(make test *), every use of WebSearch in this project", [RULES]),
        ("folder", "give access to /data in this session", [FOLDERS]),
    ]


@pytest.mark.parametrize(
    "suggestion",
    [
        {},
        MODE | {"mode": "bypassPermissions"},
        MODE | {"destination": ["session"]},
        MODE | {"destination": "policySettings"},
        RULES | {"type": "removeRules"},
        RULES | {"behavior": "deny"},
        RULES | {"rules": "Bash"},
        RULES | {"rules": [{"toolName": "Bash", "ruleContent": ["a"]}]},
        FOLDERS | {"directories": ["/shop"]},
        FOLDERS | {"directories": "/data"},
        FOLDERS | {"directories": [1]},
    ],
)
def test_anything_else_is_no_choice(suggestion: dict[str, object]) -> None:
    assert read_suggestions([suggestion], "/shop") == []


def test_accepting_edits_never_outlasts_the_session() -> None:
    (choice,) = read_suggestions([MODE | {"destination": "userSettings"}], "/shop")
    assert choice.value == [MODE]
