"""Notes of the calls that a person has undone. They wait in files for the hive, since ``undo`` needs no node."""

from __future__ import annotations

import time
from contextlib import suppress

from node.base.storage.checksummed import write_object
from node.hooks.unsaved import drop_notes, note_names, read_note

UNDONE = "undone"
"""Their folder in the gate's."""
UNDONE_MAX = 256
"""Notes that wait for the node; the oldest is dropped for a further one."""


def note_undone(gate_dir: str, call: list[str]) -> None:
    """Store the agent, the session and the id of a call; with a full disk the undo teaches nothing."""
    with suppress(OSError):
        write_object(f"{gate_dir}/{UNDONE}/{time.time_ns():020}.json", {"call": call})
    drop_notes(gate_dir, UNDONE, note_names(gate_dir, UNDONE)[:-UNDONE_MAX])


def read_undone(gate_dir: str) -> dict[str, tuple[str, str, str] | None]:
    """Return the calls by the names of their notes; None for a damaged note."""
    found: dict[str, tuple[str, str, str] | None] = {}
    for name in note_names(gate_dir, UNDONE):
        match read_note(gate_dir, UNDONE, name).get("call"):
            case [str(agent), str(session), str(call_id)]:
                found[name] = agent, session, call_id
            case _:
                found[name] = None
    return found
