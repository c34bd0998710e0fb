"""Recognises the path of a task's tree on its worker, so that output can name the files of this machine."""

from __future__ import annotations

import os
import re

_START = rb"(?:(?<![\w./~-])|(?<=//)|(?<=[\d\[]m)|(?<=\[K)|(?<=-[IL]))"
"""Start of a path, also directly after a colour or a compiler's option."""
_UNFINISHED = re.compile(rb"(?<!\S)[^\s/\x1b]*[/\x1b]\S*\Z")
_BUFFER_BYTES_MIN = 1024
"""A piece of this size may come from a full buffer, which ends anywhere."""


class TreePaths:
    """Replaces that path in one stream of output.

    Args:
        project: Name of the task's project.
        top: The work tree that was sent.
    """

    def __init__(self, project: str, top: str) -> None:
        inside = re.escape(os.fsencode(f"/tree/{project}"))
        outside = rb"/[^\s'\"():;=\x1b]{0,400}?/tasks/[a-z2-7]{16}(?:-\d+)?/tree"
        self._tree = re.compile(rb"(?=/)%s(?!//)(?:%s|%s)(?![\w-]|\.\w)" % (_START, inside, outside))
        self._top = os.fsencode(top)
        self._held = b""

    def replace(self, data: bytes) -> bytes:
        """Replace the path in a whole text."""
        return self._tree.sub(lambda _: self._top, data) if b"/tree" in data else data

    def take(self, piece: bytes) -> bytes:
        """Replace it in the next piece. A path at the end of a long piece waits for its rest; a prompt never does."""
        data, self._held = self._held + piece, b""
        if len(piece) >= _BUFFER_BYTES_MIN and (found := _UNFINISHED.search(data, len(data) - 400)):
            data, self._held = data[: found.start()], found[0]
        return self.replace(data)
