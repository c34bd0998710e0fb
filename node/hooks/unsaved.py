"""Notes about work that a hook could not set aside. They are files, so that a node which is down finds them at its
start.
"""

from __future__ import annotations

import os
import time

from node.base.storage.checksummed import digest, read_object, write_object
from node.base.system.fast_json import dumps

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Any

NOTES_MAX = 20
"""Calls that the inbox names as not saved; the oldest is dropped for a further one."""
UNSAVED, ASKED = "unsaved", "unsaved-asked"
"""Folders in the gate's: for the calls that were seen afterwards to have destroyed files, and for those about
which the agent's dialog asks.
"""


def note_names(gate_dir: str, kind: str) -> list[str]:
    """List the notes of one kind, oldest first."""
    try:
        return sorted(name for name in os.listdir(f"{gate_dir}/{kind}") if name.endswith(".json"))
    except OSError:
        return []


def write_note(gate_dir: str, kind: str, report: Mapping[str, Any], text: str, folder: str = "") -> None:
    """Store a note about the call of a report; with a full disk there is none."""
    try:
        write_object(
            f"{gate_dir}/{kind}/{time.time_ns():020}{_ending(report)}",
            {"at_ms": report["at_ms"], "text": text, "folder": folder},
        )
    except OSError:
        return
    drop_notes(gate_dir, kind, note_names(gate_dir, kind)[:-NOTES_MAX])


def read_note(gate_dir: str, kind: str, name: str) -> dict[str, Any]:
    """Read a note; empty if it is gone or damaged."""
    return read_object(f"{gate_dir}/{kind}/{name}") or {}


def asked_about(gate_dir: str, report: Mapping[str, Any], kind: str = ASKED) -> dict[str, Any]:
    """Return, once, the note on why the hook has asked about a call; empty if there is none."""
    names = [name for name in note_names(gate_dir, kind) if name.endswith(_ending(report))]
    fields = read_note(gate_dir, kind, names[-1]) if names else {}
    drop_notes(gate_dir, kind, names)
    return fields


def drop_notes(gate_dir: str, kind: str, names: Iterable[str]) -> None:
    """Delete notes, as far as they exist."""
    for name in names:
        try:
            os.unlink(f"{gate_dir}/{kind}/{name}")
        except OSError:
            continue


def _ending(report: Mapping[str, Any]) -> str:
    subject = report.get("decision", {}).get("subject")  # After a call there is no decision.
    return f"-{digest(dumps([report['session'], report['tool'], subject]))}.json"
