"""Values that the users of a job's work pass in and get back."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from node.coordination.mail.message import Message
from node.jobs.state.events import Started


@dataclass(frozen=True, slots=True)
class JobSite:
    """The job of an action, and its repository.

    Attributes:
        job: Its id; a worker's approval holds for all tasks with this one.
        top: A folder of the work tree.
        title: Its first line, for a request for approval.
        by_agent: An agent started it, so a worker without a sandbox asks first.
        address: The session that submitted it by its tool, which its writers can ask; else empty.
        is_snapshot: Its commits can be sent as they are; else submodules and a shallow history are resolved first.
        setup: That key of its profile.
        base: The commit of the user's own tree; only what its setup makes is cached for other commits.
        first_commit: The job's base, whoever made it; its agents get their instructions from it.
        identity: Marks of the repository if another machine has it, and ``top`` is only a copy of its commits.
        is_auto: ``--auto`` is given.
        persons_words: What a person wrote of its prompts.
        commands: The commands that its agent has chosen, as one line.
        is_offline: Its tasks reach only their model and the package sources, on every worker.
    """

    job: str
    top: Path
    title: str = ""
    by_agent: bool = False
    is_snapshot: bool = True
    address: str = ""
    setup: str = ""
    base: str = ""
    first_commit: str = ""
    is_auto: bool = False
    identity: str = ""
    persons_words: str = ""
    commands: str = ""
    is_offline: bool = False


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
    has_sandbox: bool
    asks: bool = False
    network: str = ""
    has_auto_setup: bool = False


class RoleMail(Protocol):
    """Mail to the sessions that hold roles; the methods raise ``MeshError``."""

    async def offer(self, action: str, to: str, text: str, work: str, *, top: Path, only_here: bool) -> Message | None:
        """Send an action's message once; None if no session holds the role in the repository at ``top``. All attempts
        of a step have the same ``work``.
        """

    async def wait(self, id_: str, until: Callable[[Message], bool]) -> Message:
        """Wait for a state of a message."""

    async def withdraw(self, id_: str, reason: str) -> Message:
        """End a message that is not taken, and return its state."""

    async def give_up(self, message: Message, reason: str) -> None:
        """Tell the session that took a message that its work is no longer awaited."""

    def is_alive(self, message: Message) -> bool:
        """Return whether the session that took a message may still be running."""

    async def change(self, message: Message) -> bytes:
        """Return the patch that a message was acknowledged with."""


OnStarted = Callable[[Started], Awaitable[None]]
LoadRoleMail = Callable[[], Awaitable[RoleMail]]


@dataclass(frozen=True, slots=True)
class WorkSettings:
    """The settings ``jobs.alone_s`` and ``jobs.stall_s``; 0 turns each off."""

    alone_s: int = 0
    stall_s: int = 600
