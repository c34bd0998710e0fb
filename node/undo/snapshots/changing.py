"""Decides when a large file that changes at every call, such as a database, is saved again."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Container
    from typing import Any

LARGE_BYTES = 1_000_000
VERSIONS_MAX = 4
"""Size from which a file counts as large, and its versions that are saved while it changes at every call."""
PAUSE_S = 3_600
"""Time between further copies. It is also saved as soon as a whole call has passed without a change."""


class ChangingFiles:
    """The large files of a work tree that have changed lately; the facts stay in its ``state``."""

    def __init__(self, state: dict[str, Any], now_s: float) -> None:
        self._files: dict[str, dict[str, Any]] = state.setdefault("changing", {})
        self._call: int = state.get("calls_begun", 0)
        self._now_s = now_s

    def any_due(self) -> bool:
        """Return whether one of these should be saved now."""
        return any(facts["waits"] and self._is_due(facts) for facts in self._files.values())

    def postpones(self, name: str, mark: int, *, is_urgent: bool) -> bool:
        """Note a version of a large file that is not saved yet, and return whether it stays unsaved for now."""
        facts = self._files.setdefault(name, {"mark": None, "versions": 0, "call": self._call, "saved_s": 0.0})
        if self._has_rested(facts):
            facts["versions"] = 0
        if facts["mark"] != mark:
            facts.update(mark=mark, versions=facts["versions"] + 1, call=self._call, waits=True)
        if facts["waits"] and (is_urgent or facts["versions"] <= VERSIONS_MAX or self._is_due(facts)):
            facts.update(waits=False, saved_s=self._now_s)
        return bool(facts["waits"])

    def keep_only(self, names: Container[str]) -> None:
        """Forget all files but some."""
        for name in [name for name in self._files if name not in names]:
            del self._files[name]

    def _has_rested(self, facts: dict[str, Any]) -> bool:
        return bool(self._call - facts["call"] >= 2)

    def _is_due(self, facts: dict[str, Any]) -> bool:
        return self._has_rested(facts) or not 0 <= self._now_s - facts["saved_s"] < PAUSE_S
