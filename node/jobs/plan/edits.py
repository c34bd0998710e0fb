"""Files of ``[[edit]]`` tables, as anthrex writes them: they change single steps, where a plan file replaces all."""

from __future__ import annotations

from typing import Any, NamedTuple

from node.jobs.plan.document import read_document_untrusted
from node.jobs.plan.errors import PlanError, Problem, quoted

Table = dict[str, Any]
_AMENDED = {
    "brief": "prompt",
    "acceptance": "done_when",
    "test_mode": "test",
    "deps": "after",
    "size": "size",
    "stage": "stage",
    "pair": "pair",
}
MESSAGES = {
    "info": ("say", ""),
    "change": ("say", "The plan or the code around your step has changed. "),
    "stop_and_wait": ("pause", "Your step was paused, and goes on now. The reason was: "),
}
"""Kinds of a message to a step, each with its order and the start of its text."""
_WITHOUT_EFFECT = ("test_mode_reason", "priority", "race")
_OPERATIONS = (
    "add_task, split_task, cancel_task, amend_task, add_dep, answer, message, refresh, pause, resume and finish"
)


class Edited(NamedTuple):
    """The result of a file of edits.

    Attributes:
        plan: The new plan, not yet checked; None if it stays.
        orders: Verb, step and text of each order that follows the change.
    """

    plan: Table | None
    orders: list[tuple[str, str, str]]


class _EditError(Exception):
    """An edit cannot be applied."""


def apply_edits_untrusted(data: bytes, source: str, plan: Table, *, is_approved: bool = True) -> Edited | None:
    """Apply a file's edits to a plan, as ``job show --document plan`` has it; None if the file has no edits.

    Raises:
        PlanError: The file or an edit is invalid.
    """
    document = read_document_untrusted(data, source)
    match document.value:
        case {"edit": list(edits), **rest} if not rest:
            pass
        case _:
            return None
    steps, orders, problems = [dict(step) for step in plan.get("task", ())], [], []
    for at, edit in enumerate(edits):
        try:
            orders += _apply(edit, steps, is_approved)
        except _EditError as error:
            problems.append(Problem(("edit", at), str(error)))
    if problems:
        raise PlanError(document.sentences(problems))
    return Edited(None if steps == plan.get("task", []) else plan | {"task": steps}, orders)


def _apply(edit: object, steps: list[Table], is_approved: bool) -> list[tuple[str, str, str]]:
    match edit:
        case {"op": "add_task", "task": dict(task)}:
            steps.append(task)
        case {"op": "split_task", "task_id": str(name), "into": list(parts)} if parts and all(
            isinstance(one, dict) and isinstance(one.get("id"), str) for one in parts
        ):
            _split(steps, name, [one | ({"replaces": name} if is_approved else {}) for one in parts])
        case {"op": "cancel_task", "task_id": str(name)}:
            step = _step(steps, name)
            if is_approved:
                return [("cancel", name, "")]
            steps.remove(step)
        case {"op": "amend_task", "task_id": str(name), **fields}:
            _amend(_step(steps, name), fields)
        case {"op": "add_dep", "task_id": str(name), "dep": str(other)}:
            _set(step := _step(steps, name), "after", [*_after(step), other])
        case _:
            return [_order(edit, steps)]
    return []


def _order(edit: object, steps: list[Table]) -> tuple[str, str, str]:
    match edit:
        case {"op": "answer", "task_id": str(name), "text": str(text)}:
            _step(steps, name)
            return "say", name, text
        case {"op": "message", "to": str() | [str(), *_] as to, "text": str(text), **rest} if to and (
            kind := rest.get("kind", "info")
        ) in tuple(MESSAGES):
            return MESSAGES[kind][0], to if isinstance(to, str) else ",".join(map(str, to)), MESSAGES[kind][1] + text
        case {"op": "refresh", "task_id": str(name)}:
            _step(steps, name)
            return "refresh", name, ""
        case {"op": "pause" | "resume" | "finish" as verb}:
            return verb, "", ""
        case _:
            raise _EditError(f"this edit is unknown, or lacks a key; 'op' is one of {_OPERATIONS}")


def _split(steps: list[Table], name: str, parts: list[Table]) -> None:
    at = steps.index(_step(steps, name))
    steps[at : at + 1] = parts
    for step in steps:
        if name in (after := _after(step)):
            _set(step, "after", [one for one in after if one != name] + [one["id"] for one in parts])


def _step(steps: list[Table], name: str) -> Table:
    for step in steps:
        if name in (step.get("name"), step.get("id")):
            return step
    raise _EditError(f"the plan has no step {quoted(name)}")


def _after(step: Table) -> list[object]:
    found = step.get("after", step.get("deps"))
    return found if isinstance(found, list) else []


def _set(step: Table, key: str, value: object) -> None:
    """Set a key, which a step of the same file may have under its older name."""
    step.pop(next(old for old, new in _AMENDED.items() if new == key), None)
    step[key] = value


def _amend(step: Table, fields: dict[Any, Any]) -> None:
    for key, value in fields.items():
        if key in _AMENDED:
            _set(step, _AMENDED[key], value)
        elif key == "route":
            for name in ("agent", "model", "effort"):
                step.pop(name, None)
            step[key] = value
        elif key not in _WITHOUT_EFFECT:
            raise _EditError(f"amend_task cannot change {quoted(key)}")
