"""Sets aside what an agent's call is about to discard. The hook loads this module only for calls that may discard
something.
"""

from __future__ import annotations

import _thread
import sys

from node.hooks.undo.calls import Discards, discards_of
from node.hooks.undo.loss import Limits, NotSaved
from node.hooks.unsaved import ASKED, UNSAVED, write_note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from node.base.home.paths import Home
    from node.hooks.gate.call import Call

SAVE_BYTES_MAX = 200_000_000
SAVE_S = 2.0
"""Size of a copy, and the time for it; past either a person is asked, or the call goes on and the inbox says so."""
HUNG_S = 10.0
"""Seconds after which a saving that hangs in the file system counts as failed; agents end a hook after 30."""
NAMES_SHOWN = 5
"""Files that a message names; the others are counted."""


def save_discarded(home: Home, call: Call, report: Mapping[str, Any], *, can_ask: bool) -> tuple[str, str]:
    """Save what a call discards, and leave a note if that fails.

    Returns:
        A line for the model, and the reason to ask a person; either may be empty, and the second is without
        ``can_ask``.
    """
    saving = _Saving(home.undo_dir, call, f"{report['agent']} {report['session'][:8]}")
    saving.run()
    if saving.error is None:
        return saving.told, ""
    discards = saving.discards
    if can_ask and isinstance(saving.error, NotSaved):
        reason = (
            f"it discards {_listed(saving.error.names, call)}, and no copy can be kept: {_plain(saving.error.why)}."
        )
        write_note(home.gate_dir, ASKED, report, reason)
        return "", reason
    error = saving.error if isinstance(saving.error, NotSaved) else NotSaved(f"saving failed with {saving.error}")
    names = _listed(error.names or [path for loss in discards.losses for path in loss.paths], call)
    note = (
        f"{saving.by} ran `{discards.what or call.tool}` in {_plain(call.cwd)}\n  not saved: {names}\n"
        f"  cause: {_plain(error.why)}"
    )
    write_note(home.gate_dir, UNSAVED, report, note)
    return "HiveMesh could not save all that this call discards.", ""


class _Saving:
    """One saving, in a thread, so that neither a fault nor a hanging file system keeps the hook from replying.

    Attributes:
        error: The name of an unforeseen exception, or why the store refused.
    """

    def __init__(self, store: str, call: Call, by: str) -> None:
        self._store, self._call, self.by = store, call, _plain(by)
        self._running = _thread.allocate_lock()
        self.discards = Discards()
        self.told = ""
        self.error: NotSaved | str | None = None

    def run(self) -> None:
        self._running.acquire()
        sys.unraisablehook = lambda fault: self._end(fault.exc_type.__name__)
        _thread.start_new_thread(self._save, ())
        if not self._running.acquire(timeout=HUNG_S):
            self.error = NotSaved(f"saving takes more than {SAVE_S:g} s")

    def _end(self, error: NotSaved | str | None) -> None:
        self.error = error
        self._running.release()

    def _save(self) -> None:
        self.discards = discards_of(self._call)
        try:
            if self.discards.losses:
                self._set_aside()
        except NotSaved as error:
            return self._end(error)
        return self._end(None)

    def _set_aside(self) -> None:
        # These are slow to import.
        from node.hooks.undo.revisions import completed
        from node.hooks.undo.save import set_aside

        losses = completed(self.discards, SAVE_S)
        if copy := set_aside(
            self._store, losses, what=self.discards.what, by=self.by, limits=Limits(SAVE_BYTES_MAX, SAVE_S)
        ):
            self.told = (
                "HiveMesh saved what this call discards. If that was a mistake, your user can run `hivemesh undo "
                f"{copy.id}`."
            )


def _listed(names: list[str], call: Call) -> str:
    shown = [
        "the work here" if name == call.cwd else _plain(name.removeprefix(call.cwd + "/"))
        for name in dict.fromkeys(names)
    ]
    more = f" and {len(shown) - NAMES_SHOWN} more" * (len(shown) > NAMES_SHOWN)
    return ", ".join(shown[:NAMES_SHOWN]) + more or "uncommitted work"


def _plain(text: str) -> str:
    return "".join(one if one.isprintable() else "?" for one in text[:120])
