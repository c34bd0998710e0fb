"""The asking end of a channel: a conversation with one machine, and a question to many.

The closing words of other machines are read here and nowhere else.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Generic, Literal, TypeVar

import trio

from mesh.base.codec import Registry, Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Member
from node.base.peers.channels import Conversation, closing
from node.base.peers.on_demand import LINK_S, is_reachable, link_s, whom_to_ask
from node.base.peers.purposes import BUSY, ONLY_FOR, Purpose
from node.base.peers.rights import NOT_TRUSTED
from node.base.peers.versions import awaits_update, version_gap, way_to_update, why_away

RETRY_S = 0.1
"""Pause between two attempts to open a channel."""

Why = Literal["away", "silent", "refused", "busy", "failed", "not_asked"]
"""The reason why a machine gave no answer; ``failed`` is an invalid answer, or another error there."""
T = TypeVar("T")
_WITHOUT_ERROR = {
    "away": "is away",
    "silent": "did not answer in time",
    "not_asked": "was not asked, as there are too many machines",
}


class Silent(Unreachable):
    """A machine did not answer in time."""


def why_missing(error: MeshError) -> Why:
    """Classify the error with which a request ended."""
    if isinstance(error, Refused):
        return "refused"
    if not isinstance(error, Unreachable):
        return "failed"
    if isinstance(error, Silent):
        return "silent"
    return "refused" if closed_with(error, ONLY_FOR) else "busy" if closed_with(error, BUSY) else "away"


def was_turned_away(error: MeshError) -> bool:
    """Tell whether a channel was closed before any handler saw its request, as by a version on trial."""
    return isinstance(error, Unreachable) and error.message == f"the channel ended: {BUSY}"


def closed_with(error: MeshError, words: str) -> bool:
    """Tell whether the other machine closed the channel with these words."""
    return isinstance(error, Unreachable) and words in error.message


def remote_error(reason: str, message: str, hint: str = "") -> MeshError:
    """Rebuild an error that another machine sent with its kind or, for a refusal, its reason."""
    return Usage(message, hint=hint) if reason == Usage.kind else Refused(message, reason=reason, hint=hint)


def check_reachable(member: Member, outcome: str = "") -> None:
    """Raise ``Unreachable`` if a machine is away; ``outcome`` ends the message."""
    if awaits_update(member):
        raise Unreachable(f"{version_gap(member, member.label)}{outcome}", hint=way_to_update(member), reason="version")
    if not is_reachable(member):
        raise Unreachable(f"{member.label} is away{outcome}", hint="see hivemesh machine list", node=member.node)


@asynccontextmanager
async def open_channel(
    channels: Channels, node: NodeId, purpose: Purpose, request: bytes, *, bulk: bool = False
) -> AsyncIterator[Channel]:
    """Open a channel for the time of a block; raises ``Unreachable`` if there is no link."""
    channel = await channels.open_channel(node, purpose.number, request, bulk=bulk)
    async with closing(channel, purpose.done_words):
        yield channel


@asynccontextmanager
async def open_with_retries(
    channels: Channels, node: NodeId, name: str, purpose: Purpose, request: bytes
) -> AsyncIterator[Channel]:
    """Open a channel for the time of a block, and try for LINK_S, in which a link that has just broken may be back."""
    channel = None
    with trio.move_on_after(LINK_S):
        while channel is None:
            try:
                channel = await channels.open_channel(node, purpose.number, request)
            except Unreachable as error:
                if error.reason == "version":
                    raise
                await trio.sleep(RETRY_S)
    if channel is None:
        raise Unreachable(f"{name} cannot be reached", hint="see hivemesh machine list", node=node)
    async with closing(channel, purpose.done_words):
        yield channel


@asynccontextmanager
async def open_conversation(
    channels: Channels,
    node: NodeId,
    purpose: Purpose,
    messages: Registry,
    request: Struct,
    *,
    bulk: bool = False,
    bytes_max: int = CHANNEL_MESSAGE_BYTES_MAX,
) -> AsyncIterator[Conversation]:
    """Send a request, and keep its channel open for the time of a block. The caller limits the time."""
    async with open_channel(channels, node, purpose, messages.encode(request), bulk=bulk) as channel:
        yield Conversation(channel, messages, bytes_max)


@asynccontextmanager
async def open_request(
    channels: Channels,
    member: Member,
    purpose: Purpose,
    messages: Registry,
    request: Struct,
    *,
    wait_s: float,
    bulk: bool = False,
    bytes_max: int = CHANNEL_MESSAGE_BYTES_MAX,
) -> AsyncIterator[Conversation]:
    """Open a conversation whose errors name the machine, and which must end in ``wait_s`` besides the time for a link.

    Raises:
        Unreachable: The machine is away, closes the channel with an error, or is silent; also if the block raises
            ``trio.TooSlowError``.
    """
    check_reachable(member)
    try:
        with trio.fail_after(wait_s + link_s(member)):
            async with open_conversation(
                channels, member.node, purpose, messages, request, bulk=bulk, bytes_max=bytes_max
            ) as conversation:
                yield conversation
    except trio.TooSlowError:
        raise Silent(f"{member.label} did not answer in time") from None
    except Unreachable as error:
        if closed_with(error, NOT_TRUSTED):
            raise Refused(error.message.replace("the channel ended", member.label, 1), reason="withheld") from None
        raise


async def ask(
    channels: Channels,
    node: NodeId,
    purpose: Purpose,
    messages: Registry,
    request: Struct,
    reply: type[T],
    *,
    bytes_max: int = CHANNEL_MESSAGE_BYTES_MAX,
) -> T:
    """Send a request, and return its one reply; raises ``Unreachable`` or ``PeerFault``. The caller limits the time."""
    async with open_conversation(channels, node, purpose, messages, request, bytes_max=bytes_max) as conversation:
        message = await conversation.receive()
    if not isinstance(message, reply):
        raise PeerFault("its answer is invalid")
    return message


@dataclass(frozen=True, slots=True)
class Missing:
    """A machine that gave no answer.

    Attributes:
        error: The error with which its request ended; None if none was sent, or the wait for all ended first.
    """

    member: Member
    why: Why
    error: MeshError | None = None

    def sentence(self, subject: str) -> str:
        """Say why, with the machine's name or ``it`` as the subject."""
        if awaits_update(self.member):
            return why_away(self.member, subject)
        return self.error.message if self.error else f"{subject} {_WITHOUT_ERROR[self.why]}"


@dataclass(frozen=True, slots=True)
class Answers(Generic[T]):
    """The outcome of a question to many machines; each is in one of the lists, in the order in which they
    were given.
    """

    got: list[tuple[Member, T]]
    missing: list[Missing]

    @property
    def unheard(self) -> list[Member]:
        """The machines that may have something which is not in ``got``."""
        return [one.member for one in self.missing]


async def ask_all(
    members: Iterable[Member],
    ask_one: Callable[[Member], Awaitable[T]],
    *,
    wait_s: float = math.inf,
    wait_for_links: bool = True,
    first: Collection[NodeId] = (),
    is_enough: Callable[[T], bool] = lambda _: False,
) -> Answers[T]:
    """Ask machines at the same time.

    Args:
        members: The machines; those that are away are not asked, and in a large fleet only some of the others.
        ask_one: Asks one; a ``MeshError`` makes it missing.
        wait_s: Time that each has for its answer.
        wait_for_links: Whether a machine without a link gets the time to make one besides.
        first: Machines to prefer if not all can be asked.
        is_enough: Tells whether an answer ends the wait for the others, which then count as silent.
    """
    members = list(members)
    asked, rest = whom_to_ask(members, first)
    got: dict[NodeId, T] = {}
    missing = {one.node: Missing(one, "not_asked") for one in rest}
    missing |= {one.node: Missing(one, "silent" if is_reachable(one) else "away") for one in asked}

    async def collect(member: Member) -> None:
        with trio.move_on_after(wait_s + link_s(member) * wait_for_links):
            try:
                got[member.node] = await ask_one(member)
            except MeshError as error:
                missing[member.node] = Missing(member, why_missing(error), error)
            else:
                if is_enough(got[member.node]):
                    nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for member in filter(is_reachable, asked):
            nursery.start_soon(collect, member)
    return Answers(
        [(one, got[one.node]) for one in members if one.node in got],
        [missing[one.node] for one in members if one.node not in got],
    )
