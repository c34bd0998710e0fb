"""Table of the agents whose transcripts are read: where each keeps them, and its parser.

opencode keeps a database instead of files of lines, and is read by :mod:`node.sessions.transcripts.opencode_db`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from node.base.agents.claude import transcript as claude
from node.base.agents.codex import transcript as codex
from node.base.agents.gemini import transcript as gemini
from node.base.agents.transcript import Owner, Row


@dataclass(frozen=True, slots=True)
class Format:
    """One agent's way of storing its sessions.

    Attributes:
        folders: Folders with transcripts, relative to the agent's own folder.
        owner_of: Takes the parts of a path below one of these folders; returns None if the file is no transcript.
        parse: Converts one record to its events; raises :class:`node.base.agents.transcript.BadLine`.
        sidecar_of: Returns the file with further facts about a transcript, such as its title, or None.
        parse_sidecar: Converts the end of that file to an event, given the session in the transcript's path.
        rewrites: A line replaces earlier ones with the same message id.
        lacks_prose: Tells cheaply that a line has no prompt, reply or title; False if that is not sure.
    """

    folders: tuple[str, ...]
    owner_of: Callable[[Sequence[str]], Owner | None]
    parse: Callable[[bytes], Sequence[Row]]
    sidecar_of: Callable[[str], str | None]
    parse_sidecar: Callable[[bytes, str], Row | None]
    rewrites: bool = False
    lacks_prose: Callable[[bytes], bool] = lambda _: False


def _single(parse: Callable[[bytes], Row | None]) -> Callable[[bytes], Sequence[Row]]:
    """Adapt the parser of a format in which a line is at most one event."""
    return lambda line: () if (row := parse(line)) is None else (row,)


FORMATS = {
    "claude": Format(
        ("projects",),
        claude.owner_of,
        _single(claude.parse_line_untrusted),
        claude.sidecar_of,
        claude.parse_sidecar_untrusted,
        lacks_prose=claude.lacks_prose,
    ),
    "codex": Format(
        ("sessions", "archived_sessions"),
        codex.owner_of,
        _single(codex.parse_line_untrusted),
        codex.sidecar_of,
        codex.parse_sidecar_untrusted,
        lacks_prose=codex.lacks_prose,
    ),
    "gemini": Format(
        ("tmp",),
        gemini.owner_of,
        gemini.parse_line_untrusted,
        gemini.sidecar_of,
        gemini.parse_sidecar_untrusted,
        rewrites=True,
    ),
}
