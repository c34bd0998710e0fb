"""Decides which call made a change. A scan sees only that a file changed, while several calls may be open."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from typing import Any, TypedDict

    Version = Sequence[Any]
    """A file's mode, id, place and size. The id is git's for the content, or the mark of a file that was not read. The
    place is ``SAVED``, ``COMMITTED`` or the reason why it was left out. The size of a committed file is not kept.
    """

    class Step(TypedDict):
        """A change of one file, seen at ``at_ms``; None is no file. With ``is_shared``, a younger call was open too."""

        old: Version | None
        new: Version | None
        at_ms: int
        is_shared: bool

    Changes = dict[str, list[Step]]

    class OpenCall(TypedDict):
        """A call that has not ended. ``scope`` has the files of a tool that changes no others, such as Edit."""

        marker: str
        at_ms: int
        scope: list[str] | None
        has_waited: bool
        changes: Changes


MODE, ID, PLACE, SIZE = range(4)
SAVED, COMMITTED = "saved", "committed"
EDIT_MS = 10_000
"""Time after which a tool such as Edit has either written its files, or is waiting or was refused."""
START_MS = 2_000
"""Time by which a call may have started earlier than its duration says, since its last hook starts after its end."""
STEPS_MAX = 16
"""Changes of one file in one call; for a further one, the two that are closest in time become one."""


def is_same(first: Version | None, second: Version | None) -> bool:
    """Return whether two versions have the same mode and content."""
    if first is None or second is None:
        return first is second
    return (first[MODE], first[ID]) == (second[MODE], second[ID])


def is_kept(version: Version | None) -> bool:
    """Return whether the content of a version can be restored."""
    return version is not None and version[PLACE] in (SAVED, COMMITTED)


def is_wipe(step: Step) -> bool:
    """Return whether a step deletes a file, empties it or resets it to a committed version."""
    old, new = step["old"], step["new"]
    if old is None:
        return False
    return new is None or (new[ID] != old[ID] and (new[PLACE] == COMMITTED or new[SIZE] == 0))


def assign(steps: Mapping[str, Step], calls: Iterable[OpenCall], ending: OpenCall | None) -> Changes:
    """Add the steps of a scan to the open calls that may have made them; returns those of no call."""
    unclaimed: Changes = {}
    by_age = sorted(calls, key=lambda call: (call is ending or not call["has_waited"], call["at_ms"]))
    for name, step in steps.items():
        possible = [call for call in by_age if call["scope"] is None or name in call["scope"]]
        certain = [
            call
            for call in possible
            if call["scope"]
            and (call is ending or (not call["has_waited"] and step["at_ms"] - call["at_ms"] < EDIT_MS))
        ]
        if not possible:
            unclaimed[name] = [step]
        elif not certain or certain[-1] is not possible[-1]:
            certain = possible  # A call that began after the edit may have changed the file as well.
        for call in certain:
            own = step.copy()
            own["is_shared"] = call is not certain[-1]
            _append(call["changes"].setdefault(name, []), own)
    return unclaimed


def _append(steps: list[Step], step: Step) -> None:
    steps.append(step)
    if len(steps) > STEPS_MAX:
        at = min(range(1, len(steps)), key=lambda at: steps[at]["at_ms"] - steps[at - 1]["at_ms"])
        steps[at - 1 : at + 1] = [_joined(steps[at - 1], steps[at])]


def _joined(first: Step, second: Step) -> Step:
    is_shared = first["is_shared"] or second["is_shared"] or not is_same(first["new"], second["old"])
    return {"old": first["old"], "new": second["new"], "at_ms": first["at_ms"], "is_shared": is_shared}


def simplified(changes: Changes) -> Changes:
    """Join the steps between which nobody else changed the file, and drop those that end where they began."""
    found: Changes = {}
    for name, steps in changes.items():
        joined: list[Step] = []
        for step in steps:
            if joined and is_same(joined[-1]["new"], step["old"]) and joined[-1]["is_shared"] == step["is_shared"]:
                joined[-1] = _joined(joined[-1], step)
            else:
                joined.append(step)
        if joined := [step for step in joined if not is_same(step["old"], step["new"])]:
            found[name] = joined
    return found


def split_at_start(changes: Changes, started_ms: int | None, ended_ms: int) -> tuple[Changes, Changes]:
    """Divide the steps of a call that has waited at a prompt into those made while it waited, and its own.

    No hook runs at a yes in the agent's own dialog, so the start is known only roughly, or not at all. In doubt, a
    wipe is the call's and an edit is somebody else's.
    """
    certain_ms = ended_ms if started_ms is None else min(started_ms, ended_ms)
    possible_ms = 0 if started_ms is None else started_ms - START_MS
    waiting: Changes = {}
    own: Changes = {}
    for name, steps in changes.items():
        at = sum(step["at_ms"] < certain_ms for step in steps)
        while at and steps[at - 1]["at_ms"] >= possible_ms and is_wipe(steps[at - 1]):
            at -= 1
        waiting[name], own[name] = steps[:at], steps[at:]
    return waiting, own


def destroyed_by(changes: Changes) -> dict[str, Version]:
    """Return the uncommitted versions that were wiped, by name; a file that was only moved is not among them."""
    created = [step["new"] for steps in changes.values() for step in steps if step["new"]]
    ids = {version[ID] for version in created}
    unread_sizes = {version[SIZE] for version in created if not is_kept(version)}
    found = {}
    for name, steps in changes.items():
        for step in filter(is_wipe, steps):
            old = step["old"]
            if old is None or old[PLACE] == COMMITTED or old[SIZE] == 0:
                continue
            if not (old[ID] in ids if is_kept(old) else old[SIZE] in unread_sizes):
                found[name] = old
    return found
