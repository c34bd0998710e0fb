"""Notebooks of other machines."""

from __future__ import annotations

from node.base.messages.memory import Entry, NotedRepository
from node.learning.memory.merge import (
    INDEX,
    Notes,
    by_id,
    changed_files,
    combine,
    is_note_path,
    layout_of,
    pack,
    unpack_untrusted,
)
from node.learning.memory.view import change_text
from tests.fuzz.target import Target


def _notebook(data: bytes) -> None:
    _, notes = unpack_untrusted(data)
    assert all(is_note_path(name) and "/." not in f"/{name}" for name in layout_of(notes))
    change_text(changed_files(Notes(), combine(Notes(_ENTRIES), notes, tuple, 0)))


_ENTRIES = by_id(Entry(name, f"on {name}", 1, "mini", b"") for name in ("tax.md", "Tax.md", INDEX))
_SOUND = pack(NotedRepository("o" + 12 * "a", "", "shop"), Notes(_ENTRIES, {bytes(16): 1}))
MEMORY: dict[str, Target] = {"node.learning.memory.merge.unpack_untrusted": Target(_notebook, (_SOUND,))}
