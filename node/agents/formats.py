"""Table of the agents whose transcripts are read: where each keeps them, and its parser."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from node.agents.claude import transcript as claude
from node.agents.codex import transcript as codex
from node.agents.transcript import Owner, Row


@dataclass(frozen=True, slots=True)
class Format:
    """One agent's way of storing its sessions.

    Attributes:
        folders: Folders with transcripts, relative to the agent's own folder.
        owner_of: Takes the parts of a path below one of these folders; returns None if the file is no transcript.
        parse: Converts one record to its events; raises :class:`node.agents.transcript.BadLine`.
    """

    folders: tuple[str, ...]
    owner_of: Callable[[Sequence[str]], Owner | None]
    parse: Callable[[bytes], Sequence[Row]]


def _single(parse: Callable[[bytes], Row | None]) -> Callable[[bytes], Sequence[Row]]:
    """Adapt the parser of a format in which a line is at most one event."""
    return lambda line: () if (row := parse(line)) is None else (row,)


FORMATS = {
    "claude": Format(("projects",), claude.owner_of, _single(claude.parse_line_untrusted)),
    "codex": Format(("sessions", "archived_sessions"), codex.owner_of, _single(codex.parse_line_untrusted)),
}
