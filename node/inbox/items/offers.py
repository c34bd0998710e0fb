"""What an inbox item offers: its questions, choices and actions. The command line and the screens only draw these."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any, cast

from mesh.base.errors import Usage
from node.base import replies
from node.base.agents.calls import edited_paths
from node.base.messages.inbox import (
    DECISION,
    EDIT,
    GATE,
    PERMISSION,
    PROBLEM,
    PROPOSAL,
    QUESTION,
    QUESTIONS_MAX,
    SCREEN,
    Lasting,
    Pick,
)
from node.inbox.items.call_text import ACCEPT_EDITS, PATCH_TOOL
from node.inbox.items.choices import Asked, Choice, Spans, answers_to, check_picks, read_spans
from node.inbox.items.ticks import takes_ticks
from node.inbox.items.title import card_title, item_tool

SUMMARY_CHARS_MAX = 200
CHOOSE = "choose"
"""The ``answer`` that comes with ``choices`` and ``words``."""
_USUAL = ("approve", "accept", "ok")
"""First options of a decision that are its usual answer."""
_NO_RULE = "no rule can cover exactly this call"


def with_offers(
    row: replies.InboxItem,
    spans: Spans = (),
    *,
    quotes: Sequence[Sequence[str]] = (),
    may_deny: bool = True,
    yes_label: str = "",
    lasting: Sequence[Lasting] = (),
    no_lasting: str | None = None,
    no_rule: bool = False,
    covers_tool: bool = False,
    waives: str = "",
) -> replies.InboxItem:
    """Add the questions, the title, the summary and the actions to an item's row.

    Args:
        row: The item.
        spans: Positions of the questions in its text.
        quotes: For each choice of its first question, the user's own words.
        may_deny: This machine may deny it.
        yes_label: Says what a yes to a proposal does.
        lasting: The agent's own lasting choices.
        no_lasting: The reason why this machine may allow it only once.
        no_rule: No rule can cover exactly its call.
        covers_tool: An "always" allows all calls of its tool.
        waives: The folder in which deletions need no copy after an "always".
    """
    questions, rest = _questions(row, spans)
    actions = _actions(row, may_deny, yes_label)
    if always := next((action for action in actions if action["do"] == "always"), None):
        no_yes = actions[0]["refused"]
        if waives:
            always["refused"] = no_yes
            always["warning"] = (
                f"From now on, let agents delete files in {waives} without asking, even if undo cannot restore them?"
            )
        if covers_tool:
            always["warning"] = "From now on, let this agent start any work in this project with this tool?"
        actions += [_also(choice, no_yes or no_lasting) for choice in lasting]
        always["refused"] = always["refused"] or (_NO_RULE if no_rule else no_lasting)
    asked = [_question_json(row, one) for one in questions]
    if asked and asked[0]["several"]:
        for choice, words in zip(asked[0]["choices"], quotes, strict=False):
            choice["quotes"] = list(words)
    return {
        **row,
        "asked": asked,
        "rest": rest if questions else None,
        "title": card_title(row),
        "tool": item_tool(row),
        "summary": _summary(row, questions)[:SUMMARY_CHARS_MAX],
        "actions": actions,
        "actionable": bool(row["can_answer"] or may_deny),
    }


def answer_arguments(row: replies.InboxItem, action: replies.ItemAction, given: Mapping[str, Any]) -> dict[str, Any]:
    """Build the arguments of the operation ``answer`` from an item's action and what the person gave for it."""
    return {"id": row["id"], "digest": row["digest"], **action["send"], **given}


def is_only_dismissed(row: replies.InboxItem) -> bool:
    """Tell whether an item reports something that has happened, so that there is nothing to allow or deny."""
    return row.get("mode") == PROBLEM


def action_of(row: replies.InboxItem, do: str) -> replies.ItemAction | None:
    """Return an item's action with a name, even if it is refused; None if it has none."""
    return next((one for one in row["actions"] if one["do"] == do), None)


def _questions(row: replies.InboxItem, spans: Spans) -> tuple[list[Asked], str]:
    text = row["command"]
    if row.get("mode") == DECISION:
        return read_spans(text, spans) or ([Asked(text, tuple(map(Choice, row["options"] or ())))], "")
    if row["kind"] != QUESTION or not row["complete"]:
        return [], ""
    if found := read_spans(text, spans):
        return found
    # The positions did not fit into the item, so it is answered in words.
    count = min(row.get("questions") or 1, QUESTIONS_MAX)
    return [Asked(text), *(Asked("") for _ in range(1, count))], ""


def _question_json(row: replies.InboxItem, question: Asked) -> replies.ItemQuestion:
    choices: list[replies.ItemChoice] = [
        {"label": one.label, "about": one.about or None, "action": None, "asks": None, "draft": None}
        for one in question.choices
    ]
    is_decision = row.get("mode") == DECISION
    if is_decision and choices and not question.several:
        choices[-1]["action"] = "deny"
        choices[0]["action"] = "allow"
        for choice in choices:
            if (row["kind"], choice["label"]) == (PROPOSAL, EDIT):
                choice.update({"asks": "new text", "draft": question.text.partition("\n")[0]})
            elif (row["kind"], choice["label"]) == (GATE, "changes"):
                choice.update({"asks": "what should be different"})
    words: str | None = "instead"
    if row.get("mode") == SCREEN or row.get("starts") or row.get("says"):
        words = None
    elif question.several or (is_decision and row["kind"] != PROPOSAL):
        words = "also"
    return {"text": question.text, "several": question.several, "words": words, "choices": choices}


def _summary(row: replies.InboxItem, questions: Sequence[Asked]) -> str:
    if row.get("mode") in (DECISION, PROPOSAL, PROBLEM):
        return str(row["what"])
    lines = (questions[0].text if questions else row["command"]).split("\n")
    if questions:  # An explanation, or in a terminal earlier output, can stand before the question.
        lines = [line.strip() for line in reversed(lines) if line.rstrip().endswith("?")] or lines
    if row.get("form") == "diff" and lines[0].startswith("--- "):
        return f"edit {lines[0].removeprefix('--- ').rpartition('/')[2]}"
    if row.get("form") == "diff" and (paths := edited_paths(PATCH_TOOL, {"command": row["command"]})):
        return "edit " + ", ".join(path.rpartition("/")[2] for path in paths)
    return str(lines[0] or row["what"])


def _action(do: str, label: str, needs: str | None, refused: str | None, **more: object) -> replies.ItemAction:
    send = {"answer": {"deny": "deny", "answer": CHOOSE}.get(do, "allow")}
    done = {"deny": "denied", "answer": "answered"}.get(do, "allowed")
    action: replies.ItemAction = {"do": do, "label": label, "needs": needs, "refused": refused}
    return {**action, "send": send, "done": done, "usual": False, "warning": None, **cast("replies.ItemAction", more)}


def _actions(row: replies.InboxItem, may_deny: bool, yes_label: str) -> list[replies.ItemAction]:
    elsewhere = row.get("how") or f"answer on {row['name']} or on another machine; this one requested the task"
    no_yes, no_deny = None, None if may_deny else elsewhere
    if not row["can_answer"]:
        no_yes = elsewhere
    elif not row["complete"]:
        no_yes = (
            f"it is not shown in full; to read all of it, type on {row['name']}: hivemesh inbox show {row['id'][:12]}"
        )
    answer = _action("answer", "Answer", "text", no_yes)
    if takes_ticks(row):
        reject = _action("deny", "Reject all", "confirm", no_deny, warning="Reject all of them for good?")
        accept = _action("answer", "Accept ticked", "text", no_yes)
        return [_action("allow", "Accept all", "confirm", no_yes), accept, reject]
    if row.get("mode") == DECISION:
        options = row["options"] or ()
        usual = options if row.get("from_outsider") else _USUAL  # A reply's preview is there to be sent.
        first = [_action("allow", one.capitalize(), "confirm", no_yes, usual=one in usual) for one in options[:1]]
        last = options[-1].capitalize() if options else "Deny"
        return [*first, answer, _action("deny", last, "confirm", no_deny, warning=f"{last}?" if options else None)]
    if row["kind"] == PROBLEM:
        return [_action("deny", "Dismiss", None, no_deny, done="dismissed")]
    if row["kind"] == QUESTION:
        return [answer, _action("deny", "Deny", None if row.get("mode") == SCREEN else "text", no_deny)]
    if row["kind"] not in (PERMISSION, "task"):
        accept = _action("allow", yes_label or "Accept", "confirm", no_yes, usual=True)
        return [accept, _action("deny", "Deny", None, no_deny)]
    modes = [
        _action("mode", _mode_label(mode), "confirm", no_yes, send={"answer": "allow", "mode": mode})
        for mode in (row.get("modes") or ())[1:]
    ]
    allow = _action("allow", "Allow", "confirm", no_yes, usual=True)
    return [allow, _always(row, no_yes), _action("deny", "Deny", "text", no_deny), *modes]


def _mode_label(mode: str) -> str:
    return "Approve, and accept its edits" if mode == ACCEPT_EDITS else f"Allow, then {mode} mode"


def _always(row: replies.InboxItem, refused: str | None) -> replies.ItemAction:
    if row.get("modes") or row.get("wakes"):
        refused = refused or "a plan is approved only once"
    elif row.get("why"):
        refused = refused or "a rule asks about this call, and no allow rule overrides that"
    if row["kind"] == "task":  # Its policy line names the person and the repository, but not the command.
        warning = (
            "Allow more than this request? From now on this person's tasks of this kind and repository run there "
            "without asking, with any command or prompt."
        )
    else:
        warning = (
            f"Allow exactly this request {'until its task ends' if row['task'] else 'from now on'}, without asking?"
        )
    send = {"answer": "allow", "always": True}
    return _action("always", "Allow always", "confirm", refused, send=send, warning=warning)


def _also(choice: Lasting, refused: str | None) -> replies.ItemAction:
    label = f"Allow, and {choice.label}"
    send = {"answer": "allow", "also": choice.name}
    return _action("also", label, "confirm", refused, send=send, warning=f"{label}?")


def read_picks(row: replies.InboxItem, choices: Sequence[str], words: Sequence[str]) -> tuple[tuple[Pick, ...], str]:
    """Read an answer that has for each question the numbers of choices, such as ``1,3``, and own words.

    Returns:
        The picks, and the same answer as text, for decisions and dialogs.

    Raises:
        Usage, Refused: The answer does not fit the item.
    """
    if not row["asked"]:
        why = "has no choices" if row["complete"] else "was not shown in full"
        raise Usage(f"that item {why}", hint=f"hivemesh inbox show {row['id'][:12]}")
    picks = []
    for numbers, own in zip_longest(choices, words, fillvalue=""):
        if not re.fullmatch(r"([0-9]{1,9}(,[0-9]{1,9})*)?", numbers):
            raise Usage("choices are numbers with commas between them, such as 1,3")
        picks.append(Pick(tuple(dict.fromkeys(map(int, re.findall("[0-9]+", numbers)))), own))
    questions = [
        Asked(one["text"], tuple(Choice(each["label"]) for each in one["choices"]), one["several"])
        for one in row["asked"]
    ]
    check_picks(questions, picks)
    answers = answers_to(questions, "", picks)
    if row.get("mode") == SCREEN and picks[0].choices:
        return tuple(picks), str(picks[0].choices[0])
    if row.get("mode") == DECISION:
        return tuple(picks), ": ".join(answers[0])
    return tuple(picks), "\n".join(", ".join(parts) for parts in answers)
