"""The data that the sender's node adds to an interrupt, a hand-over or the step of a job."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta, Struct

FILES_MAX = 20
"""Changed files that a hand-over names; further ones are only counted."""
_Name = Annotated[str, Meta(max_length=200)]


class Attachment(Struct, frozen=True, omit_defaults=True):
    """The data of one message.

    Attributes:
        started: The session that the sender has started.
        commit: The sender's work tree at ``top``; ``head`` itself if nothing differed from that.
        ref: The ref that keeps it there.
        changed: Files in which the two differ, of ``count``.
        process: Id and start time of the sending agent's process, within whose limits a task stays.
        work: A hash that is the same for all attempts of a job's step.
        is_offline: The sending agent's session has no internet.
    """

    started: _Name = ""
    commit: Annotated[str, Meta(pattern=r"\A(?:[0-9a-f]{40}|[0-9a-f]{64})?\Z")] = ""
    head: Annotated[str, Meta(pattern=r"\A(?:[0-9a-f]{40}|[0-9a-f]{64})?\Z")] = ""
    top: Annotated[str, Meta(max_length=1024)] = ""
    ref: Annotated[str, Meta(pattern=r"\A(?:refs/[a-z0-9/-]{1,120})?\Z")] = ""
    changed: Annotated[tuple[_Name, ...], Meta(max_length=FILES_MAX)] = ()
    count: Annotated[int, Meta(ge=0, le=1 << 31)] = 0
    process: tuple[int, int] | None = None
    work: Annotated[str, Meta(pattern=r"\A(?:[0-9a-f]{32})?\Z")] = ""
    is_offline: bool = False

    def encoded(self) -> str:
        """Return it as the ``data`` of a draft."""
        return msgspec.json.encode(self).decode()


def attachment_untrusted(data: str) -> Attachment:
    """Parse the data of a message; invalid data counts as none."""
    try:
        return msgspec.json.decode(data or "{}", type=Attachment)
    except (msgspec.DecodeError, UnicodeError, RecursionError):
        return Attachment()
