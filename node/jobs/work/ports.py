"""Values that the users of a job's work pass in and get back."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class JobSite:
    """The job of an action, and its repository.

    Attributes:
        job: Its id; a worker's approval holds for all tasks with this one.
        top: A folder of the work tree.
        title: Its first line, for a request for approval.
        by_agent: An agent started it, so a worker without a sandbox asks first.
        is_snapshot: Its commits can be sent as they are; else submodules and a shallow history are resolved first.
    """

    job: str
    top: Path
    title: str = ""
    by_agent: bool = False
    is_snapshot: bool = True


@dataclass(frozen=True, slots=True)
class Machine:
    """An own machine that takes the tasks of jobs.

    Attributes:
        node: Its id as text.
        asks: A person has to approve each job there.
    """

    node: str
    name: str
    platform: str
    slots: int
    agents: tuple[str, ...]
    has_sandbox: bool
    asks: bool = False
    network: str = ""


@dataclass(frozen=True, slots=True)
class WorkSettings:
    """The settings ``jobs.alone_s`` and ``jobs.stall_s``; 0 turns each off."""

    alone_s: int = 0
    stall_s: int = 600
