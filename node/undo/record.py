"""Reads the record of a call in one work tree."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

from node.undo.snapshots.changes import COMMITTED, PLACE, SAVED
from node.undo.snapshots.recorder import BETWEEN_CALLS
from node.undo.snapshots.tree_store import TreeStore

if TYPE_CHECKING:
    from node.undo.snapshots.changes import Changes, Version


@dataclass
class Record:
    """A call in one work tree; ``node.undo.snapshots.recorder`` describes the fields."""

    store: TreeStore
    fields: dict[str, Any]

    @property
    def top(self) -> str:
        """The work tree."""
        return str(self.fields["top"])

    @property
    def has_ended(self) -> bool:
        """True if there was a snapshot after the call."""
        return "changes" in self.fields

    @property
    def destroyed(self) -> list[str]:
        """The uncommitted work that was seen to vanish. Version 0.4.0 did not note it for a loss between calls."""
        if self.fields["what"] == BETWEEN_CALLS:
            return sorted(self.changes)
        return list(self.fields.get("destroyed", ()))

    @cached_property
    def snapshot(self) -> dict[str, Any]:
        """The snapshot before the call."""
        return self.store.get_snapshot(self.fields["snapshot"])

    @cached_property
    def changes(self) -> Changes:
        """The steps of each file that the call changed. A new file counts only if it undoes an uncommitted deletion."""
        has_same_head, found = self.fields.get("head_after") == self.fields["head"], {}
        for name, steps in self.fields.get("changes", {}).items():
            if own := [step for step in steps if step["old"] or (has_same_head and step["new"][PLACE] == COMMITTED)]:
                found[name] = own
        return found

    def replaced(self) -> dict[str, Version]:
        """Return the saved versions that the call has replaced; before its end, those written while it waited."""
        if not self.has_ended:
            return dict(self.fields.get("renewed", {}))
        return {name: old for name, steps in self.changes.items() if (old := steps[0]["old"]) and old[PLACE] == SAVED}

    def files(self) -> dict[str, Version]:
        """Return the saved files as they were when the call began."""
        files, scope = self.snapshot["files"] | self.fields.get("renewed", {}) | self.replaced(), self.fields["scope"]
        return {name: version for name, version in files.items() if scope is None or name in scope}
