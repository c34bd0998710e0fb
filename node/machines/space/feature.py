"""Declarations of ``self disk``, of the budget's lines in ``status`` and ``doctor``, and of the end of workspaces."""

from __future__ import annotations

import trio

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.checks import Check
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.peers.purposes import PURPOSE_DELETED, PURPOSE_SESSION_ENDED, PURPOSE_SPACE
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.base.system.free_space import DISK_WARN_BYTES
from node.hooks.feature import HOOKS
from node.tasks.feature import TASKS
from node.tasks.space.declined import run_dropper
from node.tasks.space.notices import run_sender

START_S = 5.0
"""Time that the node gets for its start, before it looks for refs in clones."""
CLONES_S = 3.0
"""Time in which ``doctor`` looks at the branches of clones."""


def _report_budget(node: Node, nursery: Supervisor) -> None:
    tasks = node.get(TASKS)
    keeper = tasks.space

    async def status(handler: HandlerOf[replies.Status], call: Call) -> replies.Status:
        answer = await handler(call)
        totals = keeper.totals and keeper.totals._replace(free_bytes=tasks.context.free_bytes(tasks.context.folder))
        names = ("used_bytes", "budget_bytes", "limit_bytes", "free_bytes")
        return {**answer, "disk": totals and {name: getattr(totals, name) for name in names}}

    async def doctor(handler: HandlerOf[list[replies.Fields]], call: Call) -> list[replies.Fields]:
        checks = await handler(call)
        if tasks.context.free_bytes(tasks.context.folder) < DISK_WARN_BYTES:
            async with keeper.paused():
                removable = await keeper.find_removable()
            for found, command in removable:
                checks = [*checks, Check("space", "warn", found, f"for the largest: {command}", "disk")._asdict()]
        from node.machines.space.refs import check_clones  # slow to import

        with trio.move_on_after(CLONES_S):
            checks = [*checks, *(check._asdict() for check in await check_clones(node))]
        excess = keeper.excess()
        return [*checks, Check("budget", "warn", *excess, "disk")._asdict()] if excess else checks

    async def move_refs() -> None:
        await trio.sleep(START_S)
        from node.machines.space.refs import run_moves  # slow to import

        await run_moves(node)

    if not IS_TRIAL:
        nursery.keep_running("the move of refs out of clones", move_refs)
    node.wrap(replies.STATUS, status)
    node.wrap(replies.DOCTOR, doctor)
    nursery.keep_running("the notices of deleted output", lambda: run_sender(tasks.context))
    nursery.keep_running("the deletion of declined files", lambda: run_dropper(tasks.context))
    node.warnings.append(keeper.warnings)
    node.get(HOOKS).observe(lambda event: tasks.context.space.note_change())


def _load_for_first_session(node: Node, nursery: Supervisor) -> None:
    async def load() -> None:
        signals = node.get(TASKS).context.space
        while not signals.sessions:
            await signals.new_session.wait()
        await node.load(ENDED_SESSIONS)

    nursery.keep_running(ENDED_SESSIONS.name, load)


SPACE: Feature[object] = Feature(
    "stored data",
    "node.machines.space.handlers:SpaceHandlers",
    operations=(
        Operation("self.disk", "show", agents="allowed"),
        Operation("self.disk.deleted", "deleted", agents="refused", command="self disk --deleted"),
        Operation(replies.CONFIG_SET_LOSSES, "losses", agents="refused", command="config set"),
        Operation("self.disk.free", "free", agents="refused", command="self disk --free"),
        Operation("self.disk.delete_file", "delete_file", agents="refused", command="self disk --delete-file"),
    ),
    serves={PURPOSE_SPACE: "serve", PURPOSE_DELETED: "serve_notice"},
    prepare=_report_budget,
    wraps=(replies.STATUS, replies.DOCTOR),
)
ENDED_SESSIONS: Feature[object] = Feature(
    "the workspaces of agents",
    "node.machines.space.ended_sessions:EndedSessions",
    serves={PURPOSE_SESSION_ENDED: "serve"},
    prepare=_load_for_first_session,
)
