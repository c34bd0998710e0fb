"""Suggests roles from a session's folder, branch and title. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress

from mesh.base.errors import Refused
from node.coordination.roles.address import check_not_reserved, is_role

SUGGESTIONS_MAX = 4
_BY_WORD = {
    "review": "reviewer",
    "test": "tester",
    "plan": "planner",
    "doc": "docs",
    "frontend": "frontend",
    "backend": "backend",
    "impl": "impl",
}
_USUAL = ("impl", "reviewer", "tester", "planner")


def suggest(project: str, folder: str, branch: str, title: str, taken: Collection[str]) -> list[tuple[str, str]]:
    """Return free roles, the most fitting first, each with its reason.

    Args:
        project: Name of the project.
        folder: Last part of the folder's path.
        branch: The branch, or empty.
        title: The session's title, or empty.
        taken: Roles that others have in the project.
    """
    found: dict[str, str] = {}
    for source, text in (("title", title), ("folder", folder), ("branch", branch)):
        for word, role in _BY_WORD.items():
            if re.search(rf"(?<![a-z]){word}(s|er|ing|ning|ement|umentation)?(?![a-z])", text.lower()):
                found.setdefault(role, f"by the {source}")
    found.setdefault(folder.lower().removeprefix(project).strip("-_."), "by the folder")
    for role in _USUAL:
        found.setdefault(role, "a usual one")
    free = []
    for role, why in found.items():
        with suppress(Refused):
            check_not_reserved(role)
            free += [(role, why)] * (is_role(role) and role not in taken)
    return free[:SUGGESTIONS_MAX]
