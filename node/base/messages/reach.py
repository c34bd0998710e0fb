"""Messages of ``open`` and ``terminal put``: each request opens a channel to the machine of a terminal or session.

Closing the channel before the empty ``Piece`` resets the connection or discards the file. ``Connect`` can name
``task:ID`` in place of a terminal.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry, Size

PIECE_BYTES_MAX = 56 * 1024
"""Bytes of a connection or file in one message."""
FILE_BYTES_MAX = 100 << 20
"""Bytes of a file for ``put``; a larger one is refused."""
FILE_NAME_BYTES_MAX = 255
"""Bytes of the name of a file; the sender cuts off the rest."""
PATH_BYTES_MAX = 4096
"""Bytes of a path in a reply."""
WORDS_CHARS_MAX = 400
"""Characters of an explanation; the rest is cut off."""

_Id = Annotated[str, Size(1, 128)]
_Path = Annotated[bytes, Size(0, PATH_BYTES_MAX)]
_Words = Annotated[str, Size(0, 4 * WORDS_CHARS_MAX)]


@dataclass(frozen=True, slots=True)
class FindSession:
    """Request for the place of a session that is in no terminal of HiveMesh."""

    agent: Annotated[str, Size(1, 16)]
    session: _Id


@dataclass(frozen=True, slots=True)
class SessionPlace:
    """Place of a session: whether it is in a pane of the user's tmux, and the folder in which it began, or nothing."""

    in_pane: bool
    folder: _Path


@dataclass(frozen=True, slots=True)
class Connect:
    """Request for a connection to a port on the loopback of a terminal; with ``check_only`` none is made."""

    terminal: _Id
    port: Annotated[int, Range(1, 65535)]
    check_only: bool


@dataclass(frozen=True, slots=True)
class PutFile:
    """Request to store a file where the program of a terminal can read it."""

    terminal: _Id
    name: Annotated[bytes, Size(0, FILE_NAME_BYTES_MAX)]
    size_bytes: Annotated[int, Range(0, FILE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Accepted:
    """Reply to ``Connect`` and ``PutFile``, after which pieces follow."""


@dataclass(frozen=True, slots=True)
class Piece:
    """Bytes of a connection or file; an empty piece ends its direction."""

    data: Annotated[bytes, Size(0, PIECE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class FileStored:
    """Last reply to ``PutFile``, once the file is on disk."""

    path: _Path


@dataclass(frozen=True, slots=True)
class Declined:
    """Reply in place of any other; ``reason`` is that of a refusal, or else the kind of the error."""

    reason: Annotated[str, Size(1, 32)]
    message: _Words
    hint: _Words


REACH_MESSAGES = Registry(
    {
        190: FindSession,
        191: SessionPlace,
        192: Connect,
        193: PutFile,
        194: Accepted,
        195: Piece,
        196: FileStored,
        197: Declined,
    }
)
"""Messages on channels with purpose 190 only."""
