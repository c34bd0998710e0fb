"""The text of a hand-over: a summary, and lines that begin with ``goal:``, ``done:``, ``tried:``, ``next:`` or
``files:``.
"""

from __future__ import annotations

import re

from mesh.base.printable import one_line
from node.coordination.roles.address import is_role
from node.coordination.roles.proven_caller import Party

PARTS = ("goal", "done", "tried", "next", "files")
_HEAD = re.compile(rf"^({'|'.join(PARTS)}):[ \t]*", re.IGNORECASE | re.MULTILINE | re.ASCII)


def parts_of(text: str) -> dict[str, str | None]:
    """Split a text into its ``summary`` and its parts, each of which lasts until the next; a missing one is None."""
    summary, *rest = _HEAD.split(text)
    found: dict[str, list[str]] = {name: [] for name in PARTS}
    for name, words in zip(rest[0::2], rest[1::2], strict=True):
        found[name.lower()].append(words.strip())
    return {
        "summary": summary.strip() or None,
        **{name: "\n".join(filter(None, words)) or None for name, words in found.items()},
    }


def named(party: Party) -> str:
    """Name a sender in a sentence of the node."""
    who = {"person": "a person", "node": "HiveMesh"}.get(
        party.kind
    ) or f"the agent {party.role if is_role(party.role) else (party.session or party.task)[:8]}"
    return one_line(f"{who} on {party.name}", 60)
