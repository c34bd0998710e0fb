"""The AGENTS.md files that an exported CLAUDE.md would hide, and the imports that keep them in force.

Claude Code reads no AGENTS.md, in any folder, once the session's folder or one above it has a CLAUDE.md.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.base.agents.extras import LIBRARY
from node.base.git.command import Git
from node.learning.sync.files import line_end

SHARED = "AGENTS.md"
"""The instruction file that most agents read."""
RULES_FILE = f"{LIBRARY.project_folder}/rules/hivemesh-lessons.md"
"""A file that Claude Code loads beside AGENTS.md; it gets the lessons where imports cannot help."""
IMPORTS_MAX = 8
"""Files that an export imports. Each is then loaded in every session, and not only for work in its folder."""

_IMPORTABLE = re.compile(r"(?!\.\./)[\w./-]+", re.ASCII)


async def hidden_in(git: Git, top: Path) -> list[str]:
    """List the files that a CLAUDE.md at the top of a project hides, by their paths from there."""
    names = {SHARED, f"{LIBRARY.project_folder}/{SHARED}"}
    names.update(f"{'../' * depth}{SHARED}" for depth in range(1, len(top.parts)))
    with suppress(MeshError):  # It is no repository.
        listed = await git.run(["ls-files", "-zco", "--exclude-standard"], cwd=top, stdout_bytes_max=1 << 28)
        names.update(name for name in os.fsdecode(listed).split("\0") if name.endswith(f"/{SHARED}"))
    return await trio.to_thread.run_sync(_in_force, top, names)


def _in_force(top: Path, names: set[str]) -> list[str]:
    if os.path.exists(top / LIBRARY.project_folder / LIBRARY.instructions):  # They are hidden already.
        return []
    return sorted(name for name in names if os.path.isfile(top / name))


def can_import(names: Sequence[str]) -> bool:
    """Tell whether imports keep files in force. One from outside the project would need each person's approval."""
    return len(names) <= IMPORTS_MAX and all(map(_IMPORTABLE.fullmatch, names))


def not_imported(text: str, names: Sequence[str]) -> list[str]:
    """List the files that a text does not import."""
    return [name for name in names if f"@{name}" not in text.split()]


def with_imports(text: str, names: Sequence[str]) -> str:
    """Put the missing imports before a text."""
    return "".join(f"@{name}{line_end(text)}" for name in not_imported(text, names)) + text


def has_only_imports(text: str, names: Sequence[str]) -> bool:
    """Tell whether a text has no line but the imports of some files."""
    return set(text.splitlines()) <= {f"@{name}" for name in names}
