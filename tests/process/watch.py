"""Reads the lines of ``run --watch``."""

from __future__ import annotations

import json
import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.process.nodes import Node


class Watch:
    """A running ``run --watch --json``."""

    def __init__(self, node: Node, top: Path, *words: str) -> None:
        self.process = node.begin("--json", "run", "--watch", *words, cwd=top)
        self._lines: queue.Queue[dict[str, Any]] = queue.Queue()
        self.reader = threading.Thread(target=self._read)
        self.reader.start()

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self._lines.put(json.loads(line))

    def next(self, field: str) -> Any:
        while field not in (line := self._lines.get(timeout=60)):
            assert "error" not in line, line
        return line[field]


@contextmanager
def watching(node: Node, top: Path, *words: str) -> Iterator[Watch]:
    watch = Watch(node, top, *words)
    try:
        yield watch
    finally:
        watch.process.kill()
        watch.reader.join()
        node.finish(watch.process, code=None)
