"""Paths as ``sessions.db`` stores them: a name with a secret gives way to its checksum, by which it is found again in
its folder.
"""

from __future__ import annotations

import functools
import itertools
import os
import re
from contextlib import suppress

from hive.observation.command_kinds import checksum
from hive.redaction.redact import contains_secret

NAMES_SEARCHED_MAX = 10_000
"""Entries of a folder among which a name with a secret is looked for; beyond it the name stays unknown."""
_MARK = re.compile(r"<[0-9a-f]{8}>")
_HARMLESS = re.compile(r"[\w.-]{0,9}|(?:agent-|rollout-|session-)?[0-9a-fT-]+(?:\.jsonl)?")
_FOLDED = re.compile(r"[A-Za-z0-9]{16}")


def concealed(path: str) -> str:
    """Replace the names in a path that contain a secret."""
    return "/".join(map(_concealed_name, path.split("/")))


@functools.lru_cache(1024)
def _concealed_name(name: str) -> str:
    if _HARMLESS.fullmatch(name):
        return name
    # Claude Code names a transcript's folder after the working folder, with dashes for underscores.
    return (
        _mark(name)
        if contains_secret(name) or (_FOLDED.search(name) and contains_secret(name.replace("-", "_")))
        else name
    )


def _mark(name: str) -> str:
    return f"<{checksum(name):08x}>"


def revealed(path: str) -> str:
    """Undo :func:`concealed`, as far as the path exists."""
    if "<" not in path:
        return path
    names = path.split("/")
    for at, name in enumerate(names):
        if _MARK.fullmatch(name):
            with suppress(OSError, ValueError, StopIteration), os.scandir("/".join([*names[:at], ""])) as entries:
                names[at] = next(
                    one.name for one in itertools.islice(entries, NAMES_SEARCHED_MAX) if _mark(one.name) == name
                )
    return "/".join(names)
