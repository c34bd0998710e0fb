"""The part of a message's delivery that outlives the node: how often it woke a session, and the process to which it was
shown.

A process that is gone, although its session never reported its end, has crashed. The file is not synced: without it, a
message can wake a session more often, and one that was shown is not offered again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import astuple, dataclass

from mesh.base.errors import OurFault
from mesh.base.recent import put_newest
from node.base.operations.caller import ProcessKey
from node.base.storage.state_file import StateFile

ENTRIES_MAX = 1_000
"""Messages that are remembered; for a further one the oldest is forgotten."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Entry:
    wake_ups: int = 0
    session: str = ""
    pid: int = 0
    start_ticks: int = 0


class History:
    """The entries by the id of their message; the file exists only while there is one."""

    def __init__(self, path: str) -> None:
        self._file = StateFile[dict[str, _Entry]](
            path,
            {},
            lambda fields: {id_: _Entry(*row) for id_, row in fields["messages"].items()},
            lambda entries: {"messages": {id_: astuple(one) for id_, one in entries.items()}} if entries else None,
            failure="the history of delivered mail was not written",
        )
        self._entries, self._is_saved = self._file.state, True

    def _changed(self, id_: str) -> _Entry:
        self._is_saved = False
        if id_ not in self._entries:
            put_newest(self._entries, id_, _Entry(), ENTRIES_MAX)
        return self._entries[id_]

    def wake_ups(self, id_: str) -> int:
        """Count the wake-ups for a message."""
        return self._entries[id_].wake_ups if id_ in self._entries else 0

    def note_wake_up(self, ids: Iterable[str]) -> None:
        """Count a wake-up for some messages."""
        for id_ in ids:
            self._changed(id_).wake_ups += 1

    def note_shown(self, id_: str, session: str, process: ProcessKey | None) -> None:
        """Remember the process that has a message."""
        entry = self._changed(id_)
        entry.session, (entry.pid, entry.start_ticks) = session, process or (0, 0)

    def note_end(self, session: str) -> None:
        """Forget the messages of a session that has ended in order, also by ``/clear``."""
        for id_ in [id_ for id_, entry in self._entries.items() if entry.session == session]:
            self.forget(id_)

    def forget(self, id_: str) -> None:
        """Forget a message."""
        if self._entries.pop(id_, None):
            self._is_saved = False

    def orphans(self, is_alive: Callable[[ProcessKey], bool]) -> list[str]:
        """List the messages that were shown to a process that has crashed."""
        shown = {id_: ProcessKey(entry.pid, entry.start_ticks) for id_, entry in self._entries.items() if entry.pid}
        dead = {process for process in set(shown.values()) if not is_alive(process)}
        return [id_ for id_, process in shown.items() if process in dead]

    def save(self) -> None:
        """Write the file if something has changed."""
        if self._is_saved:
            return
        self._is_saved = True
        try:
            self._file.write(self._entries, durable=False)
        except OurFault as fault:
            _log.warning("%s", fault.message)
