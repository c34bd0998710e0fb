"""Asks the owner's other machines how many tasks wait there because of a hold, and answers them."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress

import trio

from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import NodeId
from mesh.base.ports import Incoming
from mesh.base.printable import one_line
from node.limits.hold.service import Holds
from node.messages.hold import HOLD_MESSAGES, MESSAGE_BYTES_MAX, PURPOSE_HOLD, AskWaiting, HoldEnd, Waiting
from node.peers.on_demand import is_reachable, whom_to_ask
from node.tasks.state.channels import closing, serve_channels
from node.tasks.state.task import REQUESTED

CHANNELS_MAX = 16
"""Questions that are answered at once; the next channel is closed as busy."""
ASK_S = 2.0
"""Longest wait for the answers; a machine that is silent is not counted."""

_log = logging.getLogger(__name__)


async def count_waiting(holds: Holds, ends: Sequence[HoldEnd] = (), resume: str = "") -> Waiting:
    """Add up the tasks that wait on all machines that answer; the arguments are those of :class:`AskWaiting`.

    A machine without a link is asked only if it has a task of this one, or to resume a session.
    """
    context, request = holds.context, HOLD_MESSAGES.encode(AskWaiting(tuple(ends), resume))
    answers = [holds.waiting(ends)]

    async def ask(node: NodeId) -> None:
        with suppress(MeshError):
            channel = await context.channels.open_channel(node, PURPOSE_HOLD, request)
            async with closing(channel):
                answer = HOLD_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=MESSAGE_BYTES_MAX)
                answers.extend([answer] if isinstance(answer, Waiting) else [])

    others = (one for one in holds.others() if is_reachable(one) and not holds.is_too_old(one.node))
    workers = {task.worker for task in context.store.live(REQUESTED)}
    with trio.move_on_after(ASK_S):
        async with trio.open_nursery() as nursery:
            for member in whom_to_ask(one for one in others if resume or one.linked or one.node in workers)[0]:
                nursery.start_soon(ask, member.node)
    refused = next((one_line(one.refused, 512) for one in answers if one.refused), "")
    return Waiting(sum(one.tasks for one in answers), sum(one.freed for one in answers), any(one.resumed for one in answers), refused)


async def run_answers(holds: Holds) -> None:
    """Answer the other machines until cancelled."""
    context = holds.context

    async def answer(incoming: Incoming) -> None:
        try:
            async with closing(incoming.channel):
                asked = HOLD_MESSAGES.decode_untrusted(incoming.request, bytes_max=MESSAGE_BYTES_MAX)
                if not isinstance(asked, AskWaiting):
                    raise PeerFault("the first message does not fit the channel's purpose")
                waiting, (resumed, refused) = holds.waiting(asked.ends), holds.resume(asked.resume, context.directory.member(incoming.channel.peer))
                await incoming.channel.send(HOLD_MESSAGES.encode(Waiting(waiting.tasks, waiting.freed, resumed, refused)))
        except MeshError as fault:
            _log.info("a question of another machine about holds failed: %s", fault)

    await serve_channels(context.channels.incoming(range(PURPOSE_HOLD, PURPOSE_HOLD + 1)), context.directory, answer, CHANNELS_MAX)
