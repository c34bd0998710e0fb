"""Asks the owner's other machines how many tasks wait there because of a hold, and answers them."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.ports import Incoming, Member
from mesh.base.printable import one_line
from node.base.messages.hold import HOLD_MESSAGES, MESSAGE_BYTES_MAX, AskWaiting, HoldEnd, Waiting
from node.base.peers.asking import ask, ask_all
from node.base.peers.purposes import PURPOSE_HOLD
from node.base.peers.serving import request_of
from node.limits.hold.service import Holds
from node.tasks.state.task import REQUESTED

ASK_S = 2.0
"""Longest wait for an answer, besides the time for a link; a machine that is silent is not counted."""


async def count_waiting(holds: Holds, ends: Sequence[HoldEnd] = (), resume: str = "") -> Waiting:
    """Add up the tasks that wait on all machines that answer; the arguments are those of :class:`AskWaiting`.

    A machine without a link is asked only if it has a task of this one, or to resume a session.
    """
    context, request, own = holds.context, AskWaiting(tuple(ends), resume), holds.waiting(ends)

    async def ask_one(member: Member) -> Waiting:
        return await ask(
            context.channels, member.node, PURPOSE_HOLD, HOLD_MESSAGES, request, Waiting, bytes_max=MESSAGE_BYTES_MAX
        )

    others = (one for one in holds.others() if not holds.is_too_old(one.node))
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
    resumed, refused = await holds.resume(asked.resume, holds.context.directory.member(incoming.channel.peer))
    await incoming.channel.send(HOLD_MESSAGES.encode(Waiting(waiting.tasks, waiting.freed, resumed, refused)))
