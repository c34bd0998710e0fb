"""The rights that a token needs for each answer."""

from __future__ import annotations

from typing import Any

from node.web.actions import answer_kind, answer_refusal, with_item_actions
from node.web.tokens import RIGHTS

CALL = {"kind": "permission", "mode": "dialog"}
DANGEROUS = CALL | {"dangerous": True}
OWN_RULE = DANGEROUS | {"by_own_rules": True}
PLAN = CALL | {"wakes": True}
QUESTION = {"kind": "question", "mode": "dialog"}
SCREEN = {"kind": "question", "mode": "screen", "agent": "codex", "command": "Which?"}
HOOKS = SCREEN | {"command": "Hooks need review"}
LIMIT = {"kind": "proposal", "mode": "proposal", "raises_limit": True, "raised_today": False}
DECISION = {"kind": "question", "mode": "decision"}
QUOTA = DECISION | {"starts": "either", "options": ["move", "wait"]}
STEP = DECISION | {"options": ["accept", "retry"]}
YES, ALWAYS, EDITS = {"answer": "allow"}, {"answer": "allow", "always": True}, {"answer": "allow", "also": "edits"}
PICK = {"answer": "choose", "choices": ["1"]}
RELAY = "answer ordinary_only"

NEEDS: list[tuple[dict[str, Any], dict[str, Any], str, str]] = [
    # The item, the answer, rights that are too few, and rights that are enough.
    (CALL, YES, "read", "answer"),
    (CALL, EDITS, "edits", "answer edits"),
    (CALL, ALWAYS, "answer say full", "answer always"),
    (CALL, YES | {"mode": "auto"}, "answer edits", "answer full"),
    (CALL, YES | {"also": "folder"}, "answer edits", "answer full"),
    (CALL, EDITS, "answer", "answer edits"),
    (CALL, {"answer": "deny", "reason": "push it"}, "answer", "answer say"),
    (CALL, {"answer": "2"}, "answer say", "answer say always"),
    (DANGEROUS, YES, f"{RELAY} allow_asked", "answer"),
    (OWN_RULE, YES, RELAY, f"{RELAY} allow_asked"),
    (PLAN, YES, "answer edits", "answer edits say"),
    (PLAN, YES, "answer say", "answer edits say"),
    ({"kind": "task"}, YES, "answer", "answer work"),
    ({"kind": "task"}, YES | {"mode": "auto"}, "answer full", "answer always"),
    ({"kind": "proposal"}, YES, "answer work say", "answer always"),
    ({"kind": "gate"}, {"answer": "approve"}, "answer say", "answer say always"),
    (QUESTION, {"answer": "green"}, "answer choose", "answer say"),
    (QUESTION, PICK, "answer", "answer choose"),
    (QUESTION, PICK | {"words": ["push it"]}, "answer choose", "answer say"),
    (QUESTION | {"rest": "and a permission"}, PICK, "answer choose", "answer say"),
    (SCREEN, PICK, "answer say choose", "answer full"),
    (HOOKS, {"answer": "deny"}, "answer full", "answer always"),
    (HOOKS, {"answer": "3"}, "answer say full", "answer say always"),
    (LIMIT, YES, "answer", "answer spend"),
    (LIMIT | {"raised_today": True}, YES, f"{RELAY} spend", "answer spend"),
    (DECISION | {"says": True}, YES, "answer", "answer say"),
    (DECISION | {"starts": "outside"}, {"answer": "go"}, "answer say", "answer start"),
    (DECISION | {"starts": "outside"}, YES, f"{RELAY} start", "answer start"),
    (QUOTA, {"answer": "move"}, "answer choose", "answer start"),
    (QUOTA, {"answer": "wait"}, "answer", "answer choose"),
    (STEP, {"answer": "accept"}, "answer say", "answer say always"),
]


def test_each_answer_needs_its_right() -> None:
    for item, sent, too_few, enough in NEEDS:
        row: Any = item
        do = answer_kind(sent)
        words = sent["answer"] if do in ("answer", "pick") else sent.get("reason", "")
        assert answer_refusal(too_few.split(), row, do, words), (item, sent)
        assert not answer_refusal(enough.split(), row, do, words), (item, sent)


def test_the_users_own_words_behind_a_lesson_reach_no_phone() -> None:
    asked = [{"choices": [{"label": "use make", "quotes": ["private words"]}]}]
    row: Any = {"kind": "proposal", "mode": "decision", "options": ["all"], "actions": [], "asked": asked}
    assert "private words" not in str(with_item_actions(row, RIGHTS["device"]))
    assert "private words" in str(with_item_actions(row, RIGHTS["page"]))
