"""The field ``actions`` of inbox items, tasks and lessons, and the rights that an answer needs."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from node.inbox.sources.questions import chosen
from node.tasks.state.task import FINAL

Row = Mapping[str, Any]


def action(do: str, label: str, needs: str | None = None, refused: str | None = None) -> dict[str, str | None]:
    """Describe one action of a row."""
    return {"do": do, "label": label, "needs": needs, "refused": refused}


def answer_refusal(rights: Collection[str], item: Row, do: str, words: str = "") -> str | None:
    """Return why a token may not give an answer, or None.

    With the right ``answer`` alone one may deny, and allow a tool call once. Words reach the agent as a ``say`` does,
    an allowed task is work that starts, and any other yes lasts.

    Args:
        rights: The token's rights.
        item: The inbox item.
        do: ``allow``, ``always``, ``deny`` or ``answer``.
        words: The answer, or the reason for a denial.
    """
    if "answer" not in rights:
        return "this token cannot answer; use `hivemesh dashboard` or `hivemesh inbox`"
    yes = {"permission": "answer", "task": "work"}.get(item["kind"], "always")
    needed = {"always": "always", "allow": yes}.get(do, "answer")
    has_words = do == "answer" or bool(words)
    if needed not in rights or (has_words and "always" not in rights and _is_order(item, words)):
        return "a device cannot give this answer; use a machine of the mesh"
    if has_words and "say" not in rights:
        return "this device may not write to agents; to let it, see on the machine: hivemesh dashboard phone set --help"
    return None


def _is_order(item: Row, words: str) -> bool:
    """Return whether words for an item do more than reach an agent.

    They press keys in a terminal's dialog, accept or edit a lesson, and approve a plan. Where a job's step asks, the
    word ``accept`` takes its result as it is.
    """
    if item["kind"] not in ("question", "permission", "task") or item.get("mode") == "screen":
        return True
    options = tuple(item.get("options") or ())
    return "retry" in options and chosen(options, True, words)[0] == "accept"


def with_item_actions(row: Row, rights: Collection[str]) -> dict[str, Any]:
    """Add its actions to an inbox item."""
    kind, how = row["kind"], row["how"] or "the machine that requested a task cannot approve it"
    no_yes = (
        None if row["can_answer"] and row["complete"] else how if not row["can_answer"] else "it is not shown in full"
    )
    may_deny = row["can_answer"] or how.startswith("hivemesh deny")
    offered = {
        "question": [("answer", "Answer", "text")],
        "problem": [],
        "permission": [("allow", "Allow", "confirm"), ("always", "Allow always", "confirm")],
        "task": [("allow", "Allow", "confirm"), ("always", "Allow always", "confirm")],
    }.get(kind, [("allow", "Accept", "confirm")])
    if row.get("mode") == "decision":
        first = [("allow", option.capitalize(), "confirm") for option in (row["options"] or ())[:1]]
        actions = [
            action(do, label, needs, answer_refusal(rights, row, do) or no_yes)
            for do, label, needs in (*first, ("answer", "Answer", "text"))
        ]
        deny = answer_refusal(rights, row, "deny") or (None if may_deny else how)
        return {
            **row,
            "actions": [*actions, action("deny", (row["options"] or ["deny"])[-1].capitalize(), "confirm", deny)],
        }
    actions = [action(do, label, needs, answer_refusal(rights, row, do) or no_yes) for do, label, needs in offered]
    deny = answer_refusal(rights, row, "deny") or (None if may_deny else how)
    reason = None if answer_refusal(rights, row, "answer") else "text"
    return {**row, "actions": [*actions, action("deny", "Dismiss" if kind == "problem" else "Deny", reason, deny)]}


def with_task_actions(row: Row) -> dict[str, Any]:
    """Add its actions to a task."""
    actions = (
        []
        if row["state"] in FINAL
        else [action("cancel", "Cancel", "confirm", "it is being cancelled" if row.get("cancel_requested") else None)]
    )
    if row["kind"] == "agent":
        refused = (
            "the agent is still working"
            if row["state"] not in FINAL
            else None
            if row["session"]
            else "its conversation was not kept"
        )
        actions.append(action("say", "Send a message", "text", refused))
    if (row.get("result") or {}).get("files_changed"):
        actions.append(action("diff", "Show the changes"))
    return {**row, "actions": actions}


def with_lesson_actions(row: Row) -> dict[str, Any]:
    """Add its actions to a lesson."""
    accept = [] if row["state"] in ("accepted", "mine") else [action("accept", "Accept", "confirm")]
    return {**row, "actions": [*accept, action("forget", "Forget", "confirm")]}
