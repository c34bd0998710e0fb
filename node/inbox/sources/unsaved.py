"""The inbox item that names the work which agents discarded without a copy. It stays, also over a restart, until it is
answered.
"""

from __future__ import annotations

from functools import partial

import trio

from mesh.base.clock import rfc3339
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.hooks.protocol import AFTER_CALL, PRE_TOOL_USE
from node.hooks.report import text_of
from node.hooks.unsaved import NOTES_MAX, UNSAVED, drop_notes, note_names, read_note
from node.inbox.sources.questions import NodeQuestions, Question

_KEY = "unsaved"
_LINE_CHARS_MAX = 600


class UnsavedWork:
    """Keeps one item for all the notes that hooks have left in ``gate_dir``."""

    def __init__(self, gate_dir: str, questions: NodeQuestions) -> None:
        self._gate_dir = gate_dir
        self._questions = questions
        self._shown: list[str] = []
        self._changed = Wakeup()

    def observe(self, event: HookEvent) -> None:
        """Look for new notes around each tool call; a hook may write one after its report."""
        if event.name in (PRE_TOOL_USE, *AFTER_CALL) and self._names() != self._shown:
            self._changed.set()

    async def run(self) -> None:
        """Keep the item current until cancelled."""
        while True:
            self._shown = self._names()
            notes = await trio.to_thread.run_sync(
                lambda: [read_note(self._gate_dir, UNSAVED, name) for name in self._shown]
            )
            if notes := [note for note in reversed(notes) if type(note.get("at_ms")) is int]:
                what = (
                    "an agent discarded work that was not saved"
                    if len(notes) == 1
                    else f"{len(notes)} calls of agents discarded work that was not saved"
                )
                text = "\n".join(
                    f"{rfc3339(note['at_ms'])} {text_of(note, 'text')[:_LINE_CHARS_MAX]}" for note in notes
                )
                await self._questions.ask_person(
                    Question(_KEY, "problem", what, text, partial(self._settle, self._shown), ("ok",))
                )
            await self._changed.wait()

    def _names(self) -> list[str]:
        return note_names(self._gate_dir, UNSAVED)[-NOTES_MAX:]

    async def _settle(self, names: list[str], *_: str) -> str:
        drop_notes(self._gate_dir, UNSAVED, names)
        return "noted"
