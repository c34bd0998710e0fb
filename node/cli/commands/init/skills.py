"""The skills that the setup suggests."""

from __future__ import annotations

from typing import Any

from mesh.base.errors import MeshError
from node.cli.console import Console, shown

LIST_S = 120.0
"""Longest wait for the node, which asks the other machines and reads transcripts."""
NAMED_MAX = 5
"""Skills that the setup names; it counts the others."""


def name_skills(console: Console) -> None:
    """Name the first few that can be installed, at the end of a setup that must not fail for them."""
    if not console.has_node():
        return
    try:
        found: Any = console.call("lesson.skills.list", timeout_s=LIST_S)
    except MeshError:
        return
    names = list(dict.fromkeys(shown(row["name"]) for row in found["skills"] if not row["withheld"]))
    if not names:
        return
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    console.warn(f"Skills from your other machines and your repeated prompts: {', '.join(names[:NAMED_MAX])}{more}.")
    console.warn("To see them: hivemesh lesson skills")
