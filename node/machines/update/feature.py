"""Declaration of updates, and the restrictions of a version on trial."""

from __future__ import annotations

import logging
import os
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused
from mesh.link.ticks import next_tick
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.peers.purposes import PURPOSE_UPDATE
from node.base.peers.serving import serve
from node.base.supervisor import Supervisor
from node.base.system.build import BUILD, IS_TRIAL
from node.inbox.feature import INBOX
from node.machines.update.receiver import Receiver, answer_request
from node.machines.update.restart import forget_restart, note_trial, reap, take_inherited, take_trial_start_ms
from node.machines.update.sender import Sender
from node.tasks.feature import TASKS
from node.tasks.state.start_conditions import Wait

WATCH_S = 5.0
"""Seconds between two looks whether the node of another home has updated the installation."""

_log = logging.getLogger(__name__)


def _prepare(node: Node, nursery: Supervisor) -> None:
    if IS_TRIAL:
        _restrict(node, nursery)
        return
    forget_restart(node.home)
    # A trial accepts no task, so an offer that it left unanswered has not run.
    if trial_start_ms := take_trial_start_ms(node.home):
        node.get(TASKS).queue.offers_known_since_ms = trial_start_ms
    sender, proposals = node.get(UPDATES), node.get(INBOX).questions
    receiver = Receiver(node, node.home, node.replica, proposals)
    node.wrap(replies.STATUS, partial(_status, receiver))
    node.warnings += [receiver.warnings, sender.warnings]
    nursery.keep_running("updates", receiver.run)
    answer = partial(answer_request, receiver, sender.note)
    nursery.keep_running("updates", serve, node.channels, node.replica, PURPOSE_UPDATE, answer)
    if BUILD:
        nursery.start_soon(_watch, receiver, take_inherited(node.home))


def _restrict(node: Node, nursery: Supervisor) -> None:
    """Keep a version on trial from starting or acknowledging anything, which a way back could repeat or lose."""

    async def refuse(call: Call) -> object:
        raise Refused("an update is being tried; try again in a moment", reason="busy")

    async def end_with_stdin() -> None:
        async with trio.lowlevel.FdStream(os.dup(0)) as stdin:
            await stdin.receive_some(1)
        node.end()

    for name in node.handlers.keys() - {"status"}:
        node.handlers[name] = refuse
    for brakes in (node.get(TASKS).context.brakes.at_start, node.get(TASKS).context.brakes.at_offer):
        brakes.append(lambda task: Wait("starting", "its node is being updated"))
    note_trial(node.home, node.get(TASKS).context.started_ms)
    nursery.start_soon(end_with_stdin)


async def _status(receiver: Receiver, status: HandlerOf[replies.Status], call: Call) -> replies.Status:
    found = await status(call)
    found["node"]["build"] = BUILD or None
    return found | {"update": receiver.describe()}


async def _watch(receiver: Receiver, children: list[int]) -> None:
    """Restart when the installation has been updated, because modules that are loaded later would be the
    new version's.
    """
    while True:
        await trio.sleep_until(next_tick(WATCH_S))
        children = reap(children)
        if receiver.is_superseded():
            try:
                return receiver.restart()
            except MeshError as error:
                return _log.error("the installation was updated, but the node cannot restart: %s", error.message)


UPDATES: Feature[Sender] = Feature(
    "updates",
    lambda node, _: Sender(node.replica, node.channels, node.journal),
    operations=(Operation("update", "update_machines", agents="refused", command="machine update"),),
    prepare=_prepare,
    wraps=(replies.STATUS,),
)
