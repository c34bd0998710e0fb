"""Prints which answers each phone may give to each kind of inbox item. It runs with a release's code too."""

from __future__ import annotations

import itertools
import json
import sys
from typing import Any

from node.web.actions import answer_kind, answer_refusal
from node.web.tokens import Token

_QUOTA = {"kind": "problem", "mode": "decision", "starts": "either", "options": ["wait", "codex on mini", "dismiss"]}
_SCREEN = {"kind": "question", "mode": "screen", "agent": "codex", "command": "Switch the model?"}
ITEMS: dict[str, dict[str, Any]] = {
    "call": {"kind": "permission", "mode": "dialog"},
    "dangerous call": {"kind": "permission", "mode": "dialog", "dangerous": True},
    "call that a rule asks about": {"kind": "permission", "mode": "pass", "dangerous": True, "by_own_rules": True},
    "plan of Codex": {"kind": "permission", "mode": "dialog", "wakes": True},
    "question": {"kind": "question", "mode": "dialog"},
    "question for a permission": {"kind": "question", "mode": "dialog", "rest": '# with {"asks_for_permission": true}'},
    "question of a task": {"kind": "question", "mode": None},
    "question of a job": {"kind": "question", "mode": "decision", "options": ["retry", "accept"]},
    "dialog": _SCREEN,
    "dialog at the start": {**_SCREEN, "starts": "outside"},
    "dialog at the start in a sandbox": {**_SCREEN, "starts": "inside"},
    "dialog about hooks": {**_SCREEN, "command": "Hooks need review"},
    "quota": _QUOTA,
    "ended session": {**_QUOTA, "options": ["continue", "dismiss"]},
    "broken turn": {"kind": "problem", "mode": "decision", "says": True, "options": ["continue", "dismiss"]},
    "limit": {"kind": "proposal", "mode": "proposal", "raises_limit": True, "raised_today": False},
    "rule": {"kind": "proposal", "mode": "proposal"},
    "lesson": {"kind": "proposal", "mode": "decision", "options": ["accept", "reject"]},
    "plan of a job": {"kind": "gate", "mode": "decision", "options": ["approve", "reject"]},
    "task": {"kind": "task"},
}
ANSWERS: dict[str, dict[str, Any]] = {
    "allow": {"answer": "allow"},
    "always": {"answer": "allow", "always": True},
    "auto mode": {"answer": "allow", "mode": "auto"},
    "edits": {"answer": "allow", "also": "edits"},
    "agent's rule": {"answer": "allow", "also": "rule"},
    "deny": {"answer": "deny"},
    "deny with a reason": {"answer": "deny", "reason": "Run ./x."},
    "words": {"answer": "Run ./x."},
    "first choice": {"answer": "choose", "choices": ["1"], "words": [""]},
    "second choice": {"answer": "choose", "choices": ["2"], "words": [""]},
    "choice with words": {"answer": "choose", "choices": ["2"], "words": ["Run ./x."]},
}


def _words(item: dict[str, Any], sent: dict[str, Any]) -> str:
    """Return the text that the route makes of an answer."""
    if "choices" in sent and "options" in item:
        return str(item["options"][int(sent["choices"][0]) - 1])
    if sent["answer"] in ("allow", "deny"):
        return str(sent.get("reason", ""))
    return str(sent["answer"])


def permitted(way: str, consents: list[str]) -> list[str]:
    """List the phone's rights, and each permitted answer as ``ITEM: ANSWER``."""
    rights = Token("id", "", "device", "phone", way, 0, None, consents=frozenset(consents)).rights
    cells = sorted(rights)
    for (name, item), (answer, sent) in itertools.product(ITEMS.items(), ANSWERS.items()):
        if answer_refusal(rights, item, answer_kind(sent), _words(item, sent)) is None:
            cells.append(f"{name}: {answer}")
    return cells


if __name__ == "__main__":
    json.dump([permitted(way, consents) for way, consents in json.load(sys.stdin)], sys.stdout)
