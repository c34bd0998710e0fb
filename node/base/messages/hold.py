"""Holds, and the sealed records that carry them between the machines of one owner.

The hold records with the keys 0 to 6 list every hold that the author knows, whoever set it. Key 7 lists released holds,
for 7 days or as long as any machine still lists the hold. A hold is in force while its ``round`` counter is higher than
the round in its release. The records are renewed daily.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size, added_later
from node.base.messages.tasks import WallMs

MESSAGE_BYTES_MAX = 8_192
FLEET, MACHINE, PROJECT, SESSION = range(1, 5)
SCOPES = {FLEET: "fleet", MACHINE: "machine", PROJECT: "project", SESSION: "session"}
REASON_BYTES_MAX = 160
"""Bytes of the reason for a hold; a longer one is a usage error."""
TARGET_BYTES_MAX = 96
ROUND_MAX = (1 << 32) - 1
HELD_REPOSITORIES_MAX = 2
"""Repositories that a hold names, the newest; other machines must know further ones from a session, task or rule."""
ENDS_MAX = 28
"""Ended holds in one record."""
COMMANDS_MAX = 6
"""Commands of a session that a stop names in one list; further ones are counted."""
COMMAND_BYTES_MAX = 120
"""Bytes of a command that a stop names; the rest is cut off."""
PID_MAX = (1 << 31) - 1

Pid = Annotated[int, Range(2, PID_MAX)]
HoldId = Annotated[bytes, Size(8, 8)]
Round = Annotated[int, Range(1, ROUND_MAX)]
Commands = Annotated[tuple[Annotated[str, Size(0, COMMAND_BYTES_MAX)], ...], Count(COMMANDS_MAX)]


@dataclass(frozen=True, slots=True)
class Hold:
    """An order to start nothing new, or to pause a session.

    Attributes:
        round: 1, and one more each time that its machine repeats it; an end of an earlier round does not end it.
        target: Name of the project, or ``AGENT:SESSION``; else empty.
        by: Name of the machine on which it was set.
        repositories: Identities of the repositories with the project's name; only in records.
        is_stop: A person has stopped this one session by hand, so a prompt at its keyboard ends the hold.
    """

    id: HoldId
    round: Round
    scope: Annotated[int, Range(FLEET, SESSION)]
    target: Annotated[str, Size(0, TARGET_BYTES_MAX)]
    reason: Annotated[str, Size(0, REASON_BYTES_MAX)]
    by: Annotated[str, Size(0, 64)]
    since_ms: WallMs
    by_agent: bool = False
    repositories: Annotated[tuple[Annotated[str, Size(1, 32)], ...], Count(HELD_REPOSITORIES_MAX)] = added_later(())
    is_stop: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class HoldEnd:
    """End of a hold, up to and including one round."""

    id: HoldId
    round: Round


@dataclass(frozen=True, slots=True)
class HoldBody:
    """Content of a ``hold`` record: holds and ends that its author has committed to its task store."""

    holds: Annotated[tuple[Hold, ...], Count(16)] = ()
    ends: Annotated[tuple[HoldEnd, ...], Count(ENDS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class AskWaiting:
    """Question how many tasks wait on a machine because of a hold.

    Attributes:
        ends: Ends that are about to be published; the question itself ends no hold.
        resume: ``AGENT:SESSION`` of a session whose pauses by rules are to end, or empty.
    """

    ends: Annotated[tuple[HoldEnd, ...], Count(256)] = ()
    resume: Annotated[str, Size(0, TARGET_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class Waiting:
    """Reply to :class:`AskWaiting`.

    Attributes:
        freed: Those of the ``tasks`` that the ends would let go.
        resumed: A pause by a rule was ended.
        refused: Why a pause by a rule was not ended, or empty.
    """

    tasks: Annotated[int, Range(0, 1 << 32)]
    freed: Annotated[int, Range(0, 1 << 32)]
    resumed: bool = False
    refused: Annotated[str, Size(0, 512)] = ""


@dataclass(frozen=True, slots=True)
class EndCommands:
    """Order to end the running commands of the session ``AGENT:SESSION``, or with ``only_list`` to name them.

    Attributes:
        background: Process of a command in the background that ends in spite of ``only_list``, as an earlier reply
            named it.
    """

    target: Annotated[str, Size(1, TARGET_BYTES_MAX)]
    only_list: bool = False
    background: Pid | None = None

    @property
    def ends_nothing(self) -> bool:
        """It only asks for names."""
        return self.only_list and self.background is None


@dataclass(frozen=True, slots=True)
class LeftProcess:
    """The process that a person signals to end a command in the background, or with ``is_group`` a process group."""

    pid: Pid
    is_group: bool


@dataclass(frozen=True, slots=True)
class CommandsEnded:
    """Reply to :class:`EndCommands`; the commands are redacted.

    Attributes:
        ended: Commands that were seen to end.
        running: Commands and other calls that go on.
        background: Commands in the background, which were left alone.
        refused: Why nothing was tried, or empty.
        processes: Those of the commands that ``background`` names, in the same order.
    """

    ended: Commands = ()
    running: Commands = ()
    background: Commands = ()
    refused: Annotated[str, Size(0, 512)] = ""
    processes: Annotated[tuple[LeftProcess, ...], Count(COMMANDS_MAX)] = ()


HOLD_MESSAGES = Registry({230: AskWaiting, 231: Waiting, 232: EndCommands, 233: CommandsEnded})
