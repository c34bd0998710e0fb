"""Decides when the bell rings: once for each session that begins to need the user, never for a delegated agent."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.recent import put_newest
from node.base import replies
from node.cli.shared.sessions.fleet_table import on_screen
from node.cli.tui.options import Options
from node.cli.tui.state import FleetState

REMEMBERED_MAX = 4096
"""Sessions and inbox items whose last state is kept; the one that was not listed for longest is forgotten."""
_OWN_ITEMS = ("task", "gate", "problem")
"""Kinds of inbox items that ring by themselves; a prompt rings through its session, a proposal never."""


class Alerts:
    """Compares each list with the earlier ones. Rows that vanish for a while, as in a restart of the node, do not ring
    again.
    """

    def __init__(self, state: FleetState) -> None:
        self._last: dict[str, str] = {}
        self._due: set[str] = set()
        self.see_rows(state.rows)
        self.see_inbox(state.inbox)
        self._due.clear()

    def see_rows(self, rows: Sequence[replies.Session]) -> None:
        """Take a list of ``fleet``."""
        for row in map(on_screen, rows):
            if row["task"] or row["stale"] or "shared_by" in row or row["status"] == "unknown":
                continue
            before = self._note(f"{row['node']}/{row['session']}", row["status"])
            if row["status"] == "needs_you" != before:
                self._due.add("attention")
            elif (before, row["status"]) == ("working", "your_turn"):
                self._due.add("attention" if row.get("cut_short") else "done")

    def see_inbox(self, items: Sequence[replies.InboxItem]) -> None:
        """Take a list of ``inbox``."""
        for item in items:
            if item["kind"] in _OWN_ITEMS and self._note(item["id"], "listed") is None:
                self._due.add("attention")

    def rings(self, options: Options) -> bool:
        """Return True if something since the last call deserves the bell."""
        due, self._due = self._due, set()
        return (options.bell_attention and "attention" in due) or (options.bell_done and "done" in due)

    def _note(self, key: str, status: str) -> str | None:
        before = self._last.get(key)
        put_newest(self._last, key, status, REMEMBERED_MAX)
        return before


def window_title(waiting: int) -> str:
    """Return the title of the terminal's window; it holds nobody's text."""
    return f"({waiting}) hivemesh" if waiting else "hivemesh"
