"""Reads a settings file of claudectl for the commands that import it."""

from __future__ import annotations

import re
from pathlib import Path

from mesh.base.errors import Usage
from node.base.config.file import read_keys, read_text
from node.hooks.gate.rules.claudectl_file import parse_lines_untrusted


def read_settings(path: Path) -> dict[str, object]:
    """Read the keys of a file: as TOML where it is that, else line by line, as claudectl does.

    Raises:
        Usage: It is too large, or has a line that is no setting. claudectl skips that, but it may be a rule's
            condition.
        Damaged: It cannot be read.
    """
    text = read_text(path)
    keys, skipped = parse_lines_untrusted(text)
    # TOML takes the dot in `[rules.no.env]` for a further table.
    if not skipped and re.search(r"(?m)^\[rules\.[\w-]+\.[\w.-]+\]", text):
        return keys
    try:
        return read_keys(path)
    except Usage:
        if skipped:
            raise Usage(
                f"{path}: line {skipped[0]} is neither a [section] nor KEY = VALUE", hint="fix that line, or delete it"
            ) from None
        if not keys:
            raise
        return keys
