"""The writes of a tool call, as its hook reports them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from node.coordination.claims.claim import Claim
from node.coordination.claims.paths import covers, is_valid_path
from node.hooks.gate.claims import BELOW, TREES_MAX, WRITES_MAX


@dataclass(frozen=True, slots=True)
class Write:
    """A change of a file or, with ``below``, of whatever is at or below a path."""

    top: str
    path: str
    below: bool = False

    def reached(self, claim: Claim) -> str | None:
        """Return the path at which it changes what a claim covers, whatever their work trees."""
        for path in claim.paths:
            if covers(path, self.path, folds=claim.folds):
                return self.path
            if self.below and covers(self.path, path, folds=claim.folds):
                return path
        return None


def _is_top(text: object) -> bool:
    return isinstance(text, str) and text.startswith("/") and len(text) <= 4096 and "\0" not in text


def _items(decision: Mapping[str, Any] | None, name: str, count_max: int) -> list[Any]:
    found = (decision or {}).get(name)
    return found[:count_max] if isinstance(found, list) else []


def writes_untrusted(decision: Mapping[str, Any] | None) -> list[Write]:
    """List the known writes in a decision; invalid ones are left out."""
    rows = (row for row in _items(decision, "writes", WRITES_MAX) if isinstance(row, list) and len(row) == 3)
    return [
        Write(top, path, kind == BELOW)
        for top, path, kind in rows
        if _is_top(top) and isinstance(path, str) and is_valid_path(path)
    ]


def tops_untrusted(decision: Mapping[str, Any] | None) -> list[str]:
    """List the work trees in which a call may write more than is known."""
    return [top for top in _items(decision, "runs_in", TREES_MAX) if _is_top(top)]
