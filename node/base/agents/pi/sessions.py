"""pi's sessions: a file ``TIME_ID.jsonl`` for each, in a folder for each working folder."""

from __future__ import annotations

from collections.abc import Sequence

from node.base.agents.parts.sessions import SessionsPart
from node.base.agents.transcript import Owner, Row


class _Sessions(SessionsPart):
    roots = ("sessions",)
    depth = 1
    id_chars = 13  # An id begins with the time.
    knows_prices = True
    unsaved_option = "--no-session"
    message_mark = rb'"role" ?: ?"(?:user|assistant)"'
    by_folder = True
    process_name = "pi"
    owner_variable = "PI_SESSION_ID"

    def owner_of(self, parts: Sequence[str]) -> Owner | None:
        return Owner(parts[-1].removesuffix(".jsonl").rpartition("_")[2])

    def parse(self, line: bytes) -> Sequence[Row]:
        from node.base.agents.pi.transcript import parse_line_untrusted

        return parse_line_untrusted(line)


PART = _Sessions()
