"""Requests and replies of a move on a channel, and the errors that travel with them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TypeVar

import trio

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel
from node.base.agents.transcript import fit
from node.base.messages.move import MOVE_MESSAGES, TEXT_BYTES_MAX, Failed, Note
from node.base.operations.questions import YES, Answer, Answers, Question
from node.base.peers.asking import why_missing
from node.base.peers.channels import closing
from node.base.peers.purposes import PURPOSE_MOVE
from node.terminals.move.context import MoveContext, Tell

REPLY_S = 60.0
"""Seconds that another machine has for a reply that needs no work; then the move fails."""
WORK_S = 1_800.0
"""Seconds that it has to pack or store a session; then the move fails."""
_PLACE = "on "
_FAMILIES: dict[str, type[MeshError]] = {"refused": Refused, "usage": Usage, "unreachable": Unreachable}
PROMPTS = {"untracked": "Send them?", "unfinished": "Move it anyway?", "needs_yes": "Merge them?"}
"""The questions of a move. Only their facts travel, so that the source cannot reword the target's question."""

Reply = TypeVar("Reply")


def agreed_answers(digests: Sequence[str], reasons: Sequence[str] = ()) -> Answers:
    """Return the answers that came with an order. They count for this move alone."""
    return Answers(dict.fromkeys(digests, Answer(YES)), reasons, is_person=True, is_limited=True)


def refusal(message: str, reason: str, hint: str, facts: str) -> Refused:
    """Return a refusal in the words of a move; with ``facts``, it may be a question."""
    if facts and reason in PROMPTS:
        return Question(message, PROMPTS[reason], reason=reason, hint=hint, facts=facts)
    return Refused(message, reason=reason, hint=hint)


def failure(error: MeshError, machine: str) -> Failed:
    """Describe an error for another machine; its message says where it happened."""
    family = next((name for name, kind in _FAMILIES.items() if isinstance(error, kind)), "failed")
    placed = family == "unreachable" or error.message.startswith(_PLACE) or f" {machine};" in error.message
    message = error.message if placed else f"{_PLACE}{machine}: {error.message}"
    return Failed(family, error.reason[:32], fit(message, TEXT_BYTES_MAX), fit(error.hint, TEXT_BYTES_MAX), error.facts)


def _error(failed: Failed) -> MeshError:
    if failed.facts:
        return refusal(failed.message, failed.reason, failed.hint, failed.facts)
    return _FAMILIES.get(failed.family, MeshError)(failed.message, hint=failed.hint, reason=failed.reason)


@dataclass(frozen=True, slots=True)
class Exchange:
    """One channel of a move.

    Attributes:
        name: Display name of the machine at its other end.
    """

    channel: Channel
    name: str

    async def send(self, message: Struct) -> None:
        """Send a message.

        Raises:
            Unreachable: The link ended, or the other machine takes nothing.
        """
        with trio.move_on_after(WORK_S):
            try:
                return await self.channel.send(MOVE_MESSAGES.encode(message))
            except Unreachable as closed:
                raise self._lost() from closed
        raise self._lost()

    async def tell(self, text: str) -> None:
        """Send a line for the user."""
        await self.send(Note(fit(text, TEXT_BYTES_MAX)))

    async def receive(self, time_s: float) -> object:
        """Wait for the next message.

        Raises:
            Unreachable: None came.
            MeshError: The error that the other machine sent.
        """
        data = None
        try:
            with trio.move_on_after(time_s):
                data = await self.channel.receive()
        except Unreachable as closed:
            if why_missing(closed) == "refused":
                raise Refused(closed.message, reason="role") from None
        if data is None:
            raise self._lost()
        message = MOVE_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(message, Failed):
            raise _error(message)
        return message

    async def reply(self, kind: type[Reply], time_s: float, tell: Tell | None = None) -> Reply:
        """Wait for a reply of one kind, and pass on the notes before it."""
        deadline_s = trio.current_time() + time_s
        while isinstance(message := await self.receive(max(0.0, deadline_s - trio.current_time())), Note):
            if tell is not None:
                await tell(message.text)
        if not isinstance(message, kind):
            raise PeerFault(f"{self.name} sent an invalid reply")
        return message

    def _lost(self) -> Unreachable:
        return Unreachable(f"the link to {self.name} broke", hint="when it is back, run the command again")


@asynccontextmanager
async def open_exchange(
    context: MoveContext, machine: NodeId, request: Struct, *, bulk: bool = False
) -> AsyncIterator[Exchange]:
    """Send a request; at the end of the block the channel is closed, which cancels it.

    Raises:
        Refused: The machine is another person's.
        Unreachable: There is no link to it.
    """
    name = context.name(machine)
    # Other machines name targets and homes, and only the receiver of a channel checks its purpose.
    if not context.tasks.is_mine(machine):
        raise Refused(f"{name} is none of your machines; sessions move only between those", reason="role")
    try:
        channel = await context.tasks.channels.open_channel(
            machine, PURPOSE_MOVE.number, MOVE_MESSAGES.encode(request), bulk=bulk
        )
    except Unreachable:
        raise Unreachable(f"{name} cannot be reached", hint="see hivemesh machine list", node=machine) from None
    async with closing(channel, PURPOSE_MOVE.done_words):
        yield Exchange(channel, name)
