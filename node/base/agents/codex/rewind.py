"""Where a rollout of Codex has its history (0.177.3).

A rewind goes on in a new file, ``rollout-TIME-THREAD_SEGMENT.jsonl``, and a fork in that of a new thread. Neither
copies the history: the first line names the earlier file by the last id in its name, and a length in it.
"""

from __future__ import annotations

import glob
import re

from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.parts.sessions import HistoryBase
from node.base.agents.transcript import count, load_object_untrusted, mapping, word

_SEGMENT = re.compile(r"_[0-9a-f-]{36}\.jsonl(?:\.zst)?\Z")
_PLACE = re.compile(r"(.*)/(?:sessions/[0-9]+/[0-9]+/[0-9]+|archived_sessions)/[^/]+")


def history_base(path: str, first_line: bytes) -> HistoryBase | None:
    """Read the start of a rollout; None for one that began empty. Raises BadLine."""
    row = load_object_untrusted(first_line)
    base = mapping(mapping(row.get("payload")).get("history_base"))
    is_rewind = _SEGMENT.search(path) is not None
    at_ms = parse_rfc3339_ms(word(row.get("timestamp")) or "")
    if at_ms is None or not (base or is_rewind):
        return None
    name, place = word(base.get("thread_id")) or "", _PLACE.fullmatch(path)
    patterns: tuple[str, ...] = ()
    if place and re.fullmatch("[0-9a-f-]{36}", name):
        folders = ("sessions/*/*/*", "archived_sessions")
        patterns = tuple(f"{glob.escape(place[1])}/{folder}/rollout-*{name}.jsonl*" for folder in folders)
    return HistoryBase(at_ms, is_rewind, patterns, count(base.get("end_byte_offset")) or 0)
