"""Lets the commands of one kind of thing, such as ``terminal screen``, take every name that fits.

The operation gets the typed text first, so a name that it knows keeps its meaning and costs no search.
"""

from __future__ import annotations

from mesh.base.errors import BAD_NAME, NOT_FOUND, Usage
from node.cli.client import NodeError
from node.cli.console import Console, shown
from node.cli.names.resolve import UNIQUE_CHARS, resolve, similar_name
from node.cli.names.targets import NO_MATCH, SHORT_PREFIX, Target, split_machine

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from node.base.replies import Reply

_ENDING = ("task cancel", "terminal kill", "terminal remove")
_INSTEAD = {
    "task cancel": {"job": "job cancel", "session": "stop", "task": "stop"},
    "task retry": {"job": "job retry", "terminal": "terminal restart", "session": "terminal new --resume"},
    "terminal kill": {"job": "job cancel", "session": "stop", "task": "stop"},
    "terminal restart": {"job": "job retry", "task": "task retry", "session": "terminal new --resume"},
    "terminal attach": {"task": "open", "session": "open"},
    "terminal screen": {"job": "logs", "task": "logs", "session": "logs"},
}
"""By command and kind of thing, the command that fits; for all others it is ``show``."""


def with_any_name(
    console: Console,
    command: str,
    text: str,
    act: Callable[[str], Reply],
    for_job: Callable[[Target], Reply] | None = None,
) -> Reply:
    """Return ``act(text)``; if its operation does not know the text, ``act`` gets the id of the thing of that name.

    Args:
        console: The console.
        command: Such as ``task cancel``; its first word is the kind of thing that it needs.
        text: The name as it was typed.
        act: Calls the operation with a name or id.
        for_job: Acts on a job or step instead.

    Raises:
        NodeError: The operation's first error. If the thing exists, it says what that is and which command fits.
    """
    try:
        return act(text)
    except NodeError as error:
        if not _is_unknown_name(error):
            raise
        unknown = error
    kind, name = command.split()[0], split_machine(text)[1]
    target = _find(console, text, unknown)
    if target.kind == "job" and for_job is not None:
        return for_job(target)
    if target.step and kind == "session":  # Its agent is that of its newest task.
        task = next((one["task"] for one in target.facts.get("steps", ()) if one["step"] == target.step), None)
        # A whole id would end the search before the rows of fleet, which have the session.
        target = (resolve(console, task[:12]) if task else None) or target
    if command in _ENDING and target.kind in ("terminal", "task") and target.rank(name) == NO_MATCH:
        _confirm(console, text, target)
    for id_ in _ids(target, kind):
        try:
            if id_ != text:
                return act(id_)
        except NodeError as error:
            if not _is_unknown_name(error):
                raise
    unknown.message = f"{target.label} on {target.machine} {_why_not(target, kind)}"
    unknown.hint = f"hivemesh {_INSTEAD.get(command, {}).get(target.kind, 'show')} {target.short_name}"
    raise unknown


def _find(console: Console, text: str, unknown: NodeError) -> Target:
    """Find the thing of a name, or raise the operation's error with a suggestion."""
    target, name = resolve(console, text), split_machine(text)[1]
    if target is None:
        unknown.hint = similar_name(console, text) or unknown.hint
    elif target.rank(name) == SHORT_PREFIX and len(name) < UNIQUE_CHARS:
        unknown.hint = f"an id needs {UNIQUE_CHARS} characters here; did you mean {target.short_name}?"
    elif (target.kind, target.facts.get("kind")) != ("task", "terminal"):  # Else it is a removed terminal's task.
        return target
    raise unknown


def _is_unknown_name(error: NodeError) -> bool:
    return error.kind == "unknown_terminal" or (error.kind == Usage.kind and error.reason in (NOT_FOUND, BAD_NAME))


def _confirm(console: Console, text: str, target: Target) -> None:
    """Ask before a machine's name ends its agent: whoever types ``terminal remove mini`` may mean the machine."""
    console.confirm(
        shown(f"{text} stands for the {target.label} on {target.machine}. End it?"),
        "nothing was ended",
        reason="needs_yes",
    )


def _ids(target: Target, kind: str) -> list[str]:
    """List the ids by which an operation for a kind of thing may know a thing."""
    own = target.id if kind != "session" and target.kind in ("terminal", "task") else None
    return [one for one in (own, target.session if kind != "task" else None) if one]


def _why_not(target: Target, kind: str) -> str:
    if "shared_by" in target.row:
        return f"is {target.row['shared_by']}'s, and a share gives no right to this"
    if kind == "task":
        return "was requested by another machine" if target.kind == "task" else "is not a task"
    if kind == "terminal":
        return "has no terminal of HiveMesh"
    return "has no transcript where this command needs it" if target.session else "has no session of an agent"
