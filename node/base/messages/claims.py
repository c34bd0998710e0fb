"""Messages between machines of one owner about their soft claims."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

_TIME = Range(0, (1 << 47) - 1)


@dataclass(frozen=True, slots=True)
class ClaimsRequest:
    """Request for a machine's soft claims; the reply is one ``ClaimRow`` for each, and ``ClaimsEnd``.

    Attributes:
        free: Id of a claim that a person ends; only that one is sent.
    """

    free: Annotated[str, Size(0, 32)] = ""


@dataclass(frozen=True, slots=True)
class ClaimRow:
    """A soft claim; its times are relative, since the machines' clocks may differ.

    Attributes:
        kind: The kind of its holder.
    """

    id: Annotated[str, Size(1, 32)]
    repository: Annotated[str, Size(0, 32)]
    project: Annotated[str, Size(0, 64)]
    branch: Annotated[str, Size(0, 128)]
    paths: Annotated[tuple[Annotated[str, Size(1, 1024)], ...], Count(32)]
    kind: Annotated[str, Size(1, 16)]
    agent: Annotated[str, Size(0, 16)]
    session: Annotated[str, Size(0, 128)]
    task: Annotated[str, Size(0, 64)]
    role: Annotated[str, Size(0, 64)]
    why: Annotated[str, Size(0, 200)]
    age_ms: Annotated[int, _TIME]
    left_ms: Annotated[int, _TIME]
    queued: bool
    automatic: bool


@dataclass(frozen=True, slots=True)
class ClaimsEnd:
    """End of the reply."""


CLAIM_MESSAGES = Registry({300: ClaimsRequest, 301: ClaimRow, 302: ClaimsEnd})
"""Messages on channels with the purpose of claims only."""
