"""Joins the rows in which releases up to 0.9.0 stored the parts of a clone's answer."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Size, added_later, decode_untrusted
from mesh.base.names import base32
from node.base.messages.access import Ports
from node.tasks.requester.clone_answer import CloneAnswer, Machines, read_answer, write_answer
from node.tasks.state.store import TaskStore

_KINDS = ("yes", "no", "options", "later", "send", "asked", "folder", "declined", "kept", "builds")
_CLONE_BYTES = 32


async def migrate_clone_answers(store: TaskStore) -> None:
    """Replace each clone's rows by one answer. A failure must stop the node, which would overlook a no."""
    rows: dict[bytes, list[bytes]] = defaultdict(list)
    parts: dict[bytes, dict[str, list[bytes]]] = defaultdict(lambda: defaultdict(list))
    for kind in _KINDS:
        start = f"clone {kind} ".encode()
        # Without the space, since the store's search misses a row whose next byte is 255.
        for row in store.agreed_setups(start[:-1]):
            if row.startswith(start):
                rest = row.removeprefix(start)
                clone = rest[:_CLONE_BYTES]
                rows[clone].append(row)
                parts[clone][kind].append(rest[_CLONE_BYTES:])
    for clone, replaced in rows.items():
        earlier, answer = from_earlier_rows(parts[clone]), read_answer(store, clone)
        if answer is None:
            answer = earlier
        else:  # A backup or a downgrade has brought the rows back, and nothing tells which is later.
            answer.kept = sorted({*answer.kept, *earlier.kept})
        await write_answer(store, clone, answer, replaced)


@dataclass(frozen=True, slots=True)
class _EarlierOptions:
    keep_dirty: bool = False
    as_me: bool = False
    paths: Annotated[tuple[Annotated[bytes, Size(0, 16 << 10)], ...], Count(32)] = ()
    ports: Ports = ()
    auto: bool = added_later(False)


def from_earlier_rows(rows: Mapping[str, list[bytes]]) -> CloneAnswer:
    """Convert the rows of earlier releases, by their kind and without their start. No yes gets wider."""

    def texts(kind: str) -> list[str]:
        return [os.fsdecode(row[1:]) for row in rows[kind]]

    answer = CloneAnswer(paths=texts("send"), declined=texts("declined"), kept=texts("kept"))
    answer.asked = [row[1:].hex() for row in rows["asked"]]
    answer.builds = {text[1:]: text[0] for text in texts("builds")}
    answer.folder = Machines([base32(row[1:]) for row in rows["folder"] if len(row) > 3], b":no" in rows["folder"])
    options = _EarlierOptions()
    if rows["yes"] and rows["options"]:
        options = decode_untrusted(_EarlierOptions, rows["options"][0], bytes_max=32 << 10)
    if rows["yes"] or rows["no"]:
        answer.install = bool(rows["yes"])
        answer.keep_dirty = options.keep_dirty
        answer.ports = list(options.ports)
        answer.paths = list(dict.fromkeys([*map(os.fsdecode, options.paths), *answer.paths]))
    # Without the bare row, the first answer was also the one about these two options.
    is_decided = answer.install is not None and b"" not in rows["later"]
    for name in ("as_me", "auto"):
        if getattr(options, name) or f"{name}=1" in texts("later"):
            setattr(answer, name, True)
        elif is_decided or f"{name}=0" in texts("later"):
            setattr(answer, name, False)
    return answer
