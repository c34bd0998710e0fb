"""Agents' instruction files, which an index has for its owner and colleagues, but not for outsiders."""

from __future__ import annotations

import re
import unicodedata
from pathlib import Path

from mesh.base.db import Connection

INCLUDED = "included_instructions"
"""Entry of an index's description with those that ``query-include`` names; older versions wrote none."""
_PATH = re.compile(
    r"(^|/)((claude|agents?|gemini|qwen|skill)(\.[\w-]+)?\.md$|copilot-instructions\.md$"
    r"|\.(agents|clinerules|continue|junie|kiro|opencode|pi|qwen|roo|windsurf)/"
    r"|\.github/(agents|chatmodes|instructions|prompts|skills)/)|\.instructions\.md$"
)
_PAGE = re.compile(r"(^|/)docs?/([^./][^/]*/)*[a-z]+\.md$")
"""A page of a manual about an agent, such as ``docs/agents.md``; the agents' own names have capitals."""


def is_instruction_file(path: str) -> bool:
    """Tell whether coding agents read a file as their instructions."""
    found = _PATH.search(unicodedata.normalize("NFKC", path).casefold())
    return found is not None and (found[0].endswith("/") or not _PAGE.search(path))


def withheld_files(connection: Connection) -> list[str]:
    """List the files of an index that outsiders may not read."""
    included = connection.execute("SELECT value FROM meta WHERE name = ?", (INCLUDED,)).get or ""
    paths = (path for (path,) in connection.execute("SELECT path FROM blob"))
    return sorted(set(filter(is_instruction_file, paths)).difference(included.split("\n")))


def outsiders_path(index: Path) -> Path:
    """Return the path of the copy of an index for outsiders; it exists only if they may not read all."""
    return index.with_suffix(".outside")
