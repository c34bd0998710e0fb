"""Asks the owner's other machines how many tasks wait there because of a hold, or to end a session's commands, and
answers them.
"""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.errors import MeshError, PeerFault
from mesh.base.ports import Incoming, Member
from mesh.base.printable import one_line, truncate
from node.base.messages.hold import (
    HOLD_MESSAGES,
    MESSAGE_BYTES_MAX,
    AskWaiting,
    CommandsEnded,
    EndCommands,
    HoldEnd,
    Waiting,
)
from node.base.peers.asking import ask, ask_all, open_request, why_missing
from node.base.peers.purposes import PURPOSE_END_COMMANDS, PURPOSE_HOLD
from node.base.peers.rights import READ, SPEAK, is_trusted, may, must_ask_text
from node.base.peers.serving import request_of
from node.limits.hold.end_commands import CommandEnder
from node.limits.hold.service import Holds
from node.tasks.state.task import REQUESTED

ASK_S = 2.0
"""Longest wait for an answer, besides the time for a link; a machine that is silent is not counted."""
END_S = 15.0
"""Longest wait for the report on a session's commands, besides the time for a link."""


async def count_waiting(holds: Holds, ends: Sequence[HoldEnd] = (), resume: str = "") -> Waiting:
    """Add up the tasks that wait on all machines that answer; the arguments are those of :class:`AskWaiting`.

    A machine without a link is asked only if it has a task of this one, or to resume a session.
    """
    context, request, own = holds.context, AskWaiting(tuple(ends), resume), holds.waiting(ends)

    async def ask_one(member: Member) -> Waiting:
        return await ask(
            context.channels, member.node, PURPOSE_HOLD, HOLD_MESSAGES, request, Waiting, bytes_max=MESSAGE_BYTES_MAX
        )

    others = holds.others()
    workers = {task.worker for task in context.store.live(REQUESTED)}
    heard = await ask_all((one for one in others if resume or one.linked or one.node in workers), ask_one, wait_s=ASK_S)
    answers = [own, *(answer for _, answer in heard.got)]
    refused = next((one_line(one.refused, 512) for one in answers if one.refused), "")
    return Waiting(
        sum(one.tasks for one in answers),
        sum(one.freed for one in answers),
        any(one.resumed for one in answers),
        refused,
    )


async def answer_request(holds: Holds, incoming: Incoming) -> None:
    """Tell another machine how many tasks wait here, and resume the session that it names."""
    asked = request_of(incoming, HOLD_MESSAGES, AskWaiting, bytes_max=MESSAGE_BYTES_MAX)
    waiting = holds.waiting(asked.ends)
    asker, stored = holds.context.directory.member(incoming.channel.peer), holds.context.store.holds()
    # Only the machine that set a hold objects, since the others follow it when it takes the end.
    if asker and any(end.id in stored.own for end in asked.ends) and not is_trusted(asker.node, holds.rights()):
        resumed, refused = False, f"{holds.context.directory.me.name} keeps it: {must_ask_text(asker)}"
    else:
        resumed, refused = await holds.resume(asked.resume, asker)
    await incoming.channel.send(HOLD_MESSAGES.encode(Waiting(waiting.tasks, waiting.freed, resumed, refused)))


async def end_commands(holds: Holds, ender: CommandEnder, machine: Member, order: EndCommands) -> CommandsEnded:
    """Have a session's machine end or name its running commands; any failure is the result's ``refused``."""
    me = holds.context.directory.me
    if machine.node == me.node:
        return await ender.obey(order, me.name)
    try:
        async with open_request(
            holds.context.channels,
            machine,
            PURPOSE_END_COMMANDS,
            HOLD_MESSAGES,
            order,
            wait_s=ASK_S if order.ends_nothing else END_S,
            bytes_max=MESSAGE_BYTES_MAX,
        ) as conversation:
            reply = await conversation.receive()
        if not isinstance(reply, CommandsEnded):
            raise PeerFault(f"{machine.label} sent an invalid reply")
    except MeshError as error:
        if why_missing(error) == "refused":
            return CommandsEnded(refused=f"{me.name} lacks the role member, which that needs")
        return CommandsEnded(refused=error.message)
    return reply


async def answer_end_commands(holds: Holds, ender: CommandEnder, incoming: Incoming) -> None:
    """End a session's commands for a machine that may control the sessions here, or name them."""
    order = request_of(incoming, HOLD_MESSAGES, EndCommands, bytes_max=MESSAGE_BYTES_MAX)
    directory = holds.context.directory
    sender = directory.member(incoming.channel.peer)
    right = may(READ if order.ends_nothing else SPEAK, directory.me, sender, holds.rights())
    if right and sender is not None:
        reply = await ender.obey(order, sender.name)
    else:
        reply = CommandsEnded(refused=truncate(right.message, 512))
    await incoming.channel.send(HOLD_MESSAGES.encode(reply))
