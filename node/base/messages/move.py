"""Messages that move a session between machines: tags 200 to 213.

The machine where the command is typed sends ``Locate`` and ``Release`` to the source, and ``Expect`` to the target. The
source sends ``Offer`` with the files, then ``Marked``. Each request opens a channel; any of them can be answered by
``Failed``.

Closing the ``Release`` channel cancels the move, unless the source has already marked the session as moved. ``Marked``
and ``Claim`` are repeated until they are answered. Only the other machine of the last move may send ``Claim``. If both
machines send one, the lower id wins.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Registry, Size
from node.base.messages.agent_config import CarriedRules
from node.base.messages.agents import LoginName
from node.base.messages.terminals import CommitId, GitName, Name, PathBytes, SessionId, Text
from node.base.messages.transfer import PackChunk, PackEnd

TEXT_BYTES_MAX = 1_024
SNAPSHOTS_MAX = 16
"""Snapshots of a moved session's tree that a machine keeps as bases for a merge; older ones are deleted."""

Agent = Annotated[str, Size(1, 16)]
MoveId = Id16
Machine = Id16
Agreed = Annotated[tuple[Annotated[str, Size(0, 32)], ...], Count(64)]
"""Digests of the questions to which the person has said yes."""
Commits = Annotated[tuple[CommitId, ...], Count(SNAPSHOTS_MAX)]


@dataclass(frozen=True, slots=True)
class Locate:
    """Question about a session, by the start of its id."""

    session: SessionId


@dataclass(frozen=True, slots=True)
class Location:
    """Reply to ``Locate``.

    Attributes:
        holder: Machine that has the session, as far as the sender knows.
        home: Machine on which it began.
        login: Name of its login on the sender; empty while it has no transcript.
    """

    agent: Agent
    session: SessionId
    holder: Machine
    home: Machine
    login: LoginName = ""


@dataclass(frozen=True, slots=True)
class Expect:
    """Order to the target to take one offer. Consent comes this way, never from the source.

    Attributes:
        fork: The session gets a new id and goes on at the source too.
        name: Name of the new terminal; empty for that of the old one.
        yes: Merge although the tree there was changed since the session left it.
        yes_executes: Also change files that programs run later without asking.
        login: As in ``Location``, so that a target that lacks it refuses before the agent is ended.
    """

    move: MoveId
    agent: Agent
    session: SessionId
    source: Machine
    fork: bool = False
    name: Name = ""
    yes: bool = False
    yes_executes: bool = False
    login: LoginName = ""
    agreed: Agreed = ()


@dataclass(frozen=True, slots=True)
class Release:
    """Order to the source to send a session; it replies with notes and ``Arrived``.

    Attributes:
        name: Name of the terminal of a fork that stays on the source.
        yes: Send all untracked files, and end the agent although a draft or background work ends with it.
    """

    move: MoveId
    agent: Agent
    session: SessionId
    target: Machine
    fork: bool = False
    name: Name = ""
    yes: bool = False
    agreed: Agreed = ()


@dataclass(frozen=True, slots=True)
class Tree:
    """The tree of an offered session.

    Attributes:
        snapshots: Snapshots from which it descends, oldest first; the last one is the tree as it is.
        head: Commit of HEAD; empty before the first one.
        branch: Empty with a detached HEAD.
        folder: The session's folder, relative to the top.
        identity: Marks of its repository, by which the new checkout finds the project's notes.
    """

    snapshots: Commits
    head: CommitId
    branch: GitName
    folder: PathBytes
    refs: PackEnd
    identity: Annotated[str, Size(0, 64)] = ""


@dataclass(frozen=True, slots=True)
class Offer:
    """Start of a transfer. After ``Want`` follow the pack and the files, each as ``Part``, chunks, and ``Done`` at the
    end of all.

    Attributes:
        name: Name of its terminal at the source, or empty.
        tree: None outside a repository.
        login: Name of the session's login; the target stores it under the same name.
        rules: The ``deny`` and ``ask`` rules that hold for it at the source, with its agent's denials.
    """

    move: MoveId
    home: Machine
    project: Name
    name: Name
    tree: Tree | None
    login: LoginName = ""
    rules: CarriedRules = ()


@dataclass(frozen=True, slots=True)
class Want:
    """Acceptance of an offer, with commits that need not be sent."""

    known: Commits = ()


@dataclass(frozen=True, slots=True)
class Part:
    """Start of the next file of the conversation; the chunks before the first one are the pack."""

    name: Annotated[str, Size(1, 512)]


@dataclass(frozen=True, slots=True)
class Marked:
    """News that the source has given the session up for good; the reply is ``Arrived``."""

    move: MoveId
    agent: Agent
    session: SessionId


@dataclass(frozen=True, slots=True)
class Claim:
    """News that a person has said that the sender's copy goes on."""

    agent: Agent
    session: SessionId


@dataclass(frozen=True, slots=True)
class Arrived:
    """The end of a move.

    Attributes:
        session: Its id at the target.
        terminal: Id of its terminal; empty if none could be opened, and ``problem`` says why.
    """

    session: SessionId
    folder: PathBytes
    terminal: Annotated[str, Size(0, 32)] = ""
    title: Name = ""
    problem: Text = ""


@dataclass(frozen=True, slots=True)
class Note:
    """A line for the user, before a reply."""

    text: Text


@dataclass(frozen=True, slots=True)
class Done:
    """Confirmation, and the end of the files."""


@dataclass(frozen=True, slots=True)
class Failed:
    """Reply that a request was not carried out.

    Attributes:
        family: ``refused``, ``usage``, ``unreachable`` or ``failed``.
        reason: The error's code, or empty.
        facts: For a question, the hash of what it is about.
    """

    family: Annotated[str, Size(1, 16)]
    reason: Annotated[str, Size(0, 32)]
    message: Text
    hint: Text
    facts: Annotated[str, Size(0, 32)] = ""


MOVE_TAGS: dict[int, type] = {
    200: Locate,
    201: Location,
    202: Expect,
    203: Release,
    204: Offer,
    205: Want,
    206: Part,
    207: PackChunk,
    208: Marked,
    209: Claim,
    210: Arrived,
    211: Note,
    212: Done,
    213: Failed,
}
MOVE_MESSAGES = Registry(MOVE_TAGS)
