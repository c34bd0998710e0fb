"""The message, its address and its states."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from node.base.projects.identity import differs
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR, Party

State = Literal["waiting", "arrived", "shown", "taken", "done", "expired", "refused"]
When = Literal["now", "turn", "idle", "person"]

INTERRUPTS = ("nudge", "input", "pause", "resume", "stop", "compact", "reroute", "release", "unblocked")
KINDS = ("mail", "task", "task.created", "result", "question", "handoff", "blocker", *INTERRUPTS)
"""Kinds that a caller may name."""
ANSWER, NOTICE = "answer", "notice"
"""Kinds that only the node makes: a person's answer, and the news that a message expired or was refused."""
ENDS = ("done", "expired", "refused")
UNREAD = ("waiting", "arrived")
RESTORED = "restored"
"""Reason for which an unread message of a backup is held."""
TTL_MS = 7 * 86_400_000
"""Life of a message, unless its sender names a shorter one; then it expires."""


@dataclass(frozen=True, slots=True)
class Address:
    """The reader of a message: a role, or a session, which for a delegated task is its id.

    Attributes:
        project: With a role, the only project whose holder is meant; empty for any, that of the sender first.
        node: Its machine when it was addressed, for a session that the list of agents does not have.
        repository: With a role, the identity of the one that is meant among the repositories with the project's name;
            empty for any.
    """

    role: str = ""
    project: str = ""
    session: str = ""
    node: str = ""
    repository: str = ""

    def __str__(self) -> str:
        """Write it as a sender does."""
        return self.session or (f"{self.role}@{self.project}" if self.project else self.role)


@dataclass(frozen=True, slots=True)
class Draft:
    """The parts of a message that its sender chooses.

    Attributes:
        to: None with ``reply_to``: the sender of that message.
        any: Work for whichever holder or subscriber of the role takes it first.
        reply_to: Id of a message, or its start.
        dedupe: While an unread message of this sender to this address has the same key, that one is returned instead.
        data: JSON that belongs to the kind, such as the parts of a hand-over; it is carried as it is.
        id: Makes sending repeatable for the node's own parts: a message with this id is sent only once. See
            :func:`node.coordination.mail.state.id_from`.
    """

    to: Address | None
    text: str
    kind: str = "mail"
    when: When = "now"
    priority: str = "normal"
    any: bool = False
    reply_to: str = ""
    dedupe: str = ""
    ttl_ms: int = TTL_MS
    data: str = ""
    id: str = ""


@dataclass(frozen=True, slots=True)
class Message:
    """One message. The sender's machine is its home and decides about it; the machines of its readers have copies.

    Times are milliseconds, and 0 until the event has happened.

    Attributes:
        text: At most 16 KiB. If ``size`` is set, this is only the start, and the whole is a file.
        project: Project of the holder to whom it was routed; until then that of the address or of the sender.
        streak: Its number in an exchange of two sessions since a file changed or a person spoke.
        held: ``person``, ``loop`` or ``restored`` while it waits for a person's word at its home.
        places: Machines that offer it to their sessions. Here and in ``home`` a machine is the id of its first key.
        version: Counts the changes at its home.
        reader: The party that took, acknowledged or refused it; before that, the first to which it was shown.
        attempt: Counts how often it was taken.
        taken_until_ms: Time at which ``--any`` work that was not renewed is free again; 0 if it stays taken.
    """

    id: str
    kind: str
    sender: Party
    to: Address
    text: str
    created_ms: int
    expires_ms: int
    thread: str = ""
    reply_to: str = ""
    project: str = ""
    when: When = "now"
    priority: str = "normal"
    any: bool = False
    dedupe: str = ""
    data: str = ""
    size: int = 0
    hops: int = 1
    streak: int = 1
    state: State = "waiting"
    reason: str = ""
    held: str = ""
    places: tuple[str, ...] = ()
    version: int = 1
    reader: Party | None = None
    attempt: int = 0
    result: str = ""
    arrived_ms: int = 0
    shown_ms: int = 0
    taken_ms: int = 0
    taken_until_ms: int = 0
    ended_ms: int = 0
    home: str = ""


def is_for_namesake(message: Message, reader: Party) -> bool:
    """Tell whether mail to a role is meant for another repository with the name of a reader's project."""
    return reader.project == (message.to.project or message.sender.project) and differs(
        message.to.repository, reader.repository
    )


def address_of(party: Party) -> Address:
    """Return the address at which a party gets answers; a role outlives its session."""
    if party.kind in ("person", "node"):
        return Address(PERSON if party.kind == "person" else SUPERVISOR)
    if party.role:
        return Address(party.role, party.project, repository=party.repository)
    return Address(session=party.session or party.task, node=party.node)
