"""Finds the turns of a conversation that were rewound, and the history that a fork has left in other files.

A rewind is described by a period: all that was said in it is no longer part of the conversation. All functions block.
"""

from __future__ import annotations

import glob
import os
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from mesh.base.recent import put_newest
from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import HistoryBase, PromptLink
from node.base.agents.transcript import BadLine
from node.sessions.transcripts.reader import each_line, time_in

INHERITED_MAX = 32
"""Files of other sessions from which a fork's history is read; older history is left out."""
PROMPTS_MAX = 10_000
"""Last prompts of a transcript to which a rewind is recognised."""
SCANS_MAX = 16
"""Transcripts whose prompts are remembered; any other is read again from its start."""


class Inherited(NamedTuple):
    """The start of another session's file, with which a fork begins."""

    path: str
    end_bytes: int


@dataclass(frozen=True, slots=True)
class Lineage:
    """The history that a conversation's own lines do not show; ``inherited`` has the oldest file first."""

    inherited: Sequence[Inherited] = ()
    rewound_ms: Sequence[range] = ()

    def is_rewound(self, at_ms: int | None) -> bool:
        """Tell whether something that was said at a time has been taken back."""
        return at_ms is not None and any(at_ms in period for period in self.rewound_ms)


@dataclass(slots=True)
class _Scan:
    """The prompts in the start of a file, by the line that each follows."""

    lock: threading.Lock = field(default_factory=threading.Lock)
    offset: int = 0
    prompts: dict[str, PromptLink] = field(default_factory=dict)
    rewound_ms: list[range] = field(default_factory=list)

    def add(self, prompt: PromptLink) -> None:
        earlier = self.prompts.pop(prompt.parent, None)
        if earlier is not None and earlier.own != prompt.own:
            self.rewound_ms = [*self.rewound_ms, range(earlier.at_ms, prompt.at_ms)][-PROMPTS_MAX:]
        put_newest(self.prompts, prompt.parent, prompt, PROMPTS_MAX)


def read_lineage(agent: str, paths: Sequence[str], *, in_sandbox: bool) -> Lineage:
    """Describe a conversation by its own files, oldest first. No name in a sandbox's file is followed."""
    part = sessions_of(agent)
    if part.rewinds_in_file:
        return Lineage((), [period for path in paths for period in _rewinds_in(agent, path)])
    if part.spans_files and not in_sandbox:
        return _follow_bases(agent, paths)
    return Lineage()


@lru_cache(SCANS_MAX)
def _scan_of(path: str, inode: int) -> _Scan:
    return _Scan()


def _rewinds_in(agent: str, path: str) -> list[range]:
    """Find the rewinds of a transcript; of one that has grown, only the new lines are read."""
    part = sessions_of(agent)
    try:
        status = os.stat(path)
        scan = _scan_of(path, status.st_ino)
        with scan.lock:
            if scan.offset > status.st_size:
                scan.offset, scan.prompts, scan.rewound_ms = 0, {}, []
            for offset, line in each_line(path, start=scan.offset):
                with suppress(BadLine):
                    if prompt := part.prompt_link(line):
                        scan.add(prompt)
                scan.offset = offset  # The last line may be incomplete, so it is read again.
    except (OSError, BadLine):
        return []
    return scan.rewound_ms


def _follow_bases(agent: str, paths: Sequence[str]) -> Lineage:
    rewound_ms = []
    for path in paths:
        if (base := _base_of(agent, path)) and base.is_rewind:
            earlier = _find(base)
            start_ms = time_in(_line_at(earlier, base.end_bytes)) if earlier else 0
            # Without an earlier file's name, the rewind went back to the start.
            if start_ms or not base.patterns:
                rewound_ms.append(range(start_ms, base.at_ms))
    inherited: list[Inherited] = []
    base = _base_of(agent, paths[0]) if paths else None
    while base and len(inherited) < INHERITED_MAX and (earlier := _find(base)) and earlier not in paths:
        inherited.insert(0, Inherited(earlier, base.end_bytes))
        base = _base_of(agent, earlier)
    return Lineage(inherited, rewound_ms)


def _base_of(agent: str, path: str) -> HistoryBase | None:
    with suppress(BadLine):
        return sessions_of(agent).history_base(path, _line_at(path, 0))
    return None


def _find(base: HistoryBase) -> str | None:
    return next((path for pattern in base.patterns for path in glob.iglob(pattern)), None)


def _line_at(path: str, offset: int) -> bytes:
    try:
        return b"".join(line for _, line in each_line(path, [offset]))
    except (OSError, BadLine):
        return b""
