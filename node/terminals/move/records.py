"""Durable records of the sessions that have moved from or to this machine: one file each, which the hook reads too."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated

import trio

from mesh.base.codec import Range, decode_untrusted, encode
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from node.base.messages.move import Agent, Commits, Machine
from node.base.messages.terminals import Name, PathBytes, SessionId
from node.base.storage.checksummed import read_object, store_object
from node.hooks.moved_session import FOLDER, record_path
from node.terminals.move.state import STATES, STORED, Custody

RECORDS_MAX = 2_000
"""Moved sessions that a machine keeps track of; a further one is refused."""
_RECORD_BYTES_MAX = 16 << 10

_Time = Annotated[int, Range(0, 1 << 47)]
Key = tuple[str, str]
"""Agent and id of a session."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Record:
    """A session that has taken part in a move.

    Attributes:
        home: Machine on which it began.
        name: Name of its terminal.
        folder: Its working folder on this machine.
        top: Top of its work tree here; empty outside a repository.
        made: A move has made that work tree.
        snapshots: Snapshots from which the work tree descends, oldest first.
        arrived_ms: Time when rows of another machine were last stored; 0 if never.
        changed_ms: Time of the latest move.
    """

    agent: Agent
    session: SessionId
    home: Machine
    name: Name = ""
    folder: PathBytes = b""
    top: PathBytes = b""
    made: bool = False
    snapshots: Commits = ()
    arrived_ms: _Time = 0
    changed_ms: _Time = 0
    custody: Custody = field(default_factory=Custody)

    @property
    def key(self) -> Key:
        """Agent and id of the session."""
        return self.agent, self.session


def _refusal(record: Record, peer: str) -> str:
    if record.custody.writes:
        return ""
    short = record.session[:13]
    where = (
        f"is on its way from {peer}, which has not released it"
        if record.custody.state == STORED
        else f"has moved to {peer}"
    )
    return (
        f"HiveMesh: this session {where}. To go there: hivemesh open {short}. To go on here instead: "
        f"hivemesh session move {short} --here"
    )


def _notice(record: Record) -> str:
    folder = record.folder.decode(errors="replace")
    text = (
        f"HiveMesh has moved this session from another machine. It now works in {folder}; "
        "absolute paths in earlier messages may be those of the other machine. "
        "Files that git ignores, scratch files and others outside the project have stayed there."
    )
    return text if record.arrived_ms else ""


class Records:
    """The records of this machine, kept in memory too.

    Args:
        gate_dir: Folder of the files from which the hook decides.
        machine_name: Returns the display name of a machine.

    Attributes:
        on_change: Called after each change.
    """

    def __init__(self, gate_dir: str, machine_name: Callable[[NodeId], str]) -> None:
        self._gate_dir = gate_dir
        self._machine_name = machine_name
        self._records = {
            record.key: record for path in Path(gate_dir, FOLDER).glob("*.json") if (record := _read(path))
        }
        self._writing = trio.Lock()
        self.on_change: Callable[[], None] = lambda: None

    def get(self, key: Key) -> Record | None:
        """Return the record of a session."""
        return self._records.get(key)

    def all(self) -> list[Record]:
        """List all records."""
        return list(self._records.values())

    def check_room(self, key: Key) -> None:
        """Refuse a further session beyond RECORDS_MAX."""
        if key not in self._records and len(self._records) >= RECORDS_MAX:
            raise Refused(
                f"{RECORDS_MAX} sessions have moved from or to this machine",
                reason="limit",
                hint="delete old transcripts, and restart the node",
            )

    async def advance(self, record: Record, step: Callable[[Custody], Custody]) -> Record:
        """Store a record with the next state of its session; the step is applied to the stored state, if there is one.

        Raises:
            Refused: The step is not allowed.
            OurFault: The disk failed.

        If cancelled: it is stored completely or not at all.
        """
        async with self._writing:
            known = self._records.get(record.key)
            record = replace(record, custody=step((known or record).custody))
            if record != known:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(self._write, record, self._machine_name(NodeId(record.custody.peer)))
                    self._records[record.key] = record
                    self.on_change()
            return record

    def _write(self, record: Record, peer: str) -> None:
        store_object(
            record_path(self._gate_dir, *record.key),
            {"refusal": _refusal(record, peer), "notice": _notice(record), "record": encode(record).hex()},
            failure="the record of the move cannot be written",
            hint="check the disk",
        )

    def forget(self, key: Key) -> None:
        """Delete a record.

        Raises:
            OSError: The disk failed.
        """
        os.unlink(record_path(self._gate_dir, *key))
        del self._records[key]
        self.on_change()


def _read(path: Path) -> Record | None:
    try:
        record = decode_untrusted(
            Record, bytes.fromhex((read_object(str(path)) or {})["record"]), bytes_max=_RECORD_BYTES_MAX
        )
    except (KeyError, TypeError, ValueError, MeshError):
        record = None
    if record is None or record.custody.state not in STATES:
        _log.error("%s is damaged; this machine no longer knows where that session is", path)
        return None
    return record
