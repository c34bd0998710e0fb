"""The interface of an engine: a scheduler that runs commands as jobs. It may run one twice or never; ``ticket`` makes
that harmless.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

Phase = Literal["waiting", "running", "suspended", "ended"]
JobKey = tuple[str, int]
"""Name of a submission, and the index of one of its commands."""


@dataclass(frozen=True, slots=True)
class EngineJob:
    """A job as its engine lists it.

    Attributes:
        id: The engine's id.
        state: The engine's own word for the state.
        reason: Its explanation, or empty.
        patience_s: If only a person can end its wait, the time that they get to do so.
    """

    id: str
    phase: Phase
    state: str
    reason: str = ""
    patience_s: float | None = None


class Engine(Protocol):
    """A scheduler. Each method raises Unreachable if it may succeed later, and Refused if it will not; with the reason
    ``limit``, until other jobs have ended.
    """

    async def submit(self, name: str, commands: Sequence[Sequence[str]], limit_s: int) -> list[str]:
        """Queue a job for each command, and return their ids. Every user of the cluster may read name and commands."""
        ...

    async def time_limit_s(self) -> int | None:
        """Return the longest time that a job may ask for; None if there is none, or it is unknown."""
        ...

    async def jobs(self) -> dict[JobKey, EngineJob]:
        """List this user's jobs; ended ones may be missing."""
        ...

    async def outcome(self, name: str, job: str) -> str:
        """Return the last state of a job that is no longer listed; empty if it is unknown, or if its id now belongs to
        a job of another name.
        """
        ...

    async def cancel(self, job: str) -> None:
        """End a job, or take it out of the queue. The id must come from a new listing, since ids are used again."""
        ...
