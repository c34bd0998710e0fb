"""Finds files that have rules but not the name under which rules are read, such as ``.hivemesh/rules.txt``."""

from __future__ import annotations

import os
import re
from contextlib import suppress

from node.base.projects.work_tree import RULES_FILE, is_within, resolved
from node.base.system.disk import read_start
from node.hooks.gate.repository import FILE_BYTES_MAX
from node.hooks.gate.rules.repository_file import parse_file_untrusted

FILES_MAX = 8
"""Files with a similar name that are read in one folder; further ones are not reported."""
_NAME = r"\.?rules?(\.(txt|md|conf|cfg|toml|ini|rtf)){0,2} ?"


def similar_files(folder: str, name: str = _NAME) -> list[str]:
    """List the files of a folder that may be meant as its rules."""
    with suppress(OSError, ValueError):
        return [
            os.path.join(folder, one) for one in sorted(os.listdir(folder)) if re.fullmatch(name, one, re.IGNORECASE)
        ][:FILES_MAX]
    return []


def rules_in(path: str, top: str) -> dict[str, int]:
    """Read the cautious lines of a file below a folder, each with its number."""
    data = read_start(real, FILE_BYTES_MAX) if is_within(real := resolved(path), resolved(top)) else None
    return {rule["text"]: rule["line"] for rule in parse_file_untrusted(RULES_FILE, data or b"")["rules"]}


def misnamed_files(top: str) -> dict[str, int]:
    """List the files of a work tree with lines that its rules file lacks, each with the number of the first."""
    paths = [
        *similar_files(f"{top}/.hivemesh"),
        *similar_files(f"{top}/hivemesh"),
        *similar_files(top, r"\.hivemesh([._-]?rules(\.txt)?)?"),
    ]
    # Where the disk ignores case, `Rules` is the rules file, and so has no other lines.
    read = rules_in(f"{top}/{RULES_FILE}", top) if paths else {}
    unread = {
        path: [line for text, line in rules_in(path, top).items() if text not in read]
        for path in paths
        if path != f"{top}/{RULES_FILE}"
    }
    return {path: lines[0] for path, lines in unread.items() if lines}
