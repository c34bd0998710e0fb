"""The ``deny`` and ``ask`` lines that came from another machine with a moved session, or a copy without a sandbox.

They are kept for a work tree that was made for that work, so that a new session in it has them too. Where the tree is
the person's own, they are kept for the session. Those of an agent whose work another has taken over are kept for the
tree, as long as the successor's terminal exists.
"""

from __future__ import annotations

import os

from node.hooks.gate.seen_repository_rules import Entry

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any

_KIND = "carried"


def store_carried(gate_dir: str, key: str, folder: str, rules: list[dict[str, Any]], *, durable: bool = True) -> None:
    """Replace the compiled lines of a tree's top or a session's id; they stay while a folder exists.

    Raises:
        OurFault: The disk failed.
    """
    Entry(gate_dir, _KIND, key).replace({"common_dir": folder, "rules": rules}, durable=durable)


def add_carried(gate_dir: str, top: str, holder: str, rules: list[dict[str, Any]]) -> None:
    """Add lines to those of a tree, for as long as the folder ``holder`` exists; raises OurFault."""
    store_carried(gate_dir, top, top, [*read_carried(gate_dir, [top]), *({**rule, "holder": holder} for rule in rules)])


def read_carried(gate_dir: str, keys: Iterable[str]) -> list[dict[str, Any]]:
    """Read the lines of some tops and sessions; a damaged file gives one that asks about every call."""
    if not os.path.lexists(f"{gate_dir}/{_KIND}"):
        return []
    rules = []
    for key in keys:
        entry = Entry(gate_dir, _KIND, key)
        stored = entry.read()
        if stored is None:
            why = f"the rules that came with this work cannot be read; to go on without them, delete {entry.path}"
            rules.append({"id": _KIND, "action": "ask", "tool": "*", "text": "ask tool=*", "say": why, "file": ""})
        else:
            rules += [rule for rule in stored.get("rules", ()) if os.path.isdir(rule.get("holder", "/"))]
    return rules
