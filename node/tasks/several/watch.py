"""The loop of ``run --watch``. It runs in the node, so that the last run is cancelled however its command ends."""

from __future__ import annotations

from dataclasses import replace
from typing import NoReturn

import trio

from mesh.base.errors import Refused, Usage
from node.base.operations.call import Call
from node.base.operations.questions import Question
from node.tasks.handlers import TaskHandlers
from node.tasks.requester.request import RunRequest
from node.tasks.several.parts import PartsFollower
from node.tasks.several.plan import Plan, start_plan
from node.tasks.several.superseded import SupersededRuns
from node.tasks.several.tree_watcher import TreeWatcher

NAMED_MAX = 3
"""Changed files that an event names; the others are counted."""


async def run_watch(commands: TaskHandlers, call: Call, plan: Plan) -> NoReturn:
    """Run a plan now and after each change, until cancelled.

    Raises:
        Usage, Refused: The first run cannot start, or a later one needs a yes.
    """
    context = commands.tasks.context
    repository, names = await commands.tasks.submitter.sources_of(plan.requests)
    if repository is None:
        raise Usage("--watch needs files, and this directory is not in a git repository", hint="add --with .")
    watcher, superseded = TreeWatcher(context, repository, names), SupersededRuns(commands.tasks, call)
    await watcher.scan()
    follower = await start_plan(commands, call, plan)
    plan = replace(plan, requests=[_repeated(one) for one in plan.requests])
    while True:
        await _follow_until_change(call, follower, watcher, superseded)
        superseded.add(follower.keys)
        follower = await _start_again(commands, call, plan, watcher)


def _repeated(request: RunRequest) -> RunRequest:
    """Return the request for later runs. An answer to a question counts only for the files that it was about."""
    answers = replace(request.answers, given={}, agreed=(), asks=False)
    return replace(request, answers=answers, asks_again=False, workspace="warm")


async def _follow_until_change(
    call: Call, follower: PartsFollower, watcher: TreeWatcher, superseded: SupersededRuns
) -> None:
    async def follow() -> None:
        await call.event({"kind": "ended", "tasks": await follower.follow()})

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow)
            nursery.start_soon(superseded.discard)
            await _wait_for_change(call, watcher)
            was_running = follower.is_running
            # The next run waits for this one's end, since it needs the same workspace and ports.
            await follower.cancel()
    except BaseException:
        with trio.CancelScope(shield=True):
            await follower.cancel()
        raise
    if was_running:
        await watcher.scan()  # What was saved meanwhile goes with the next run, and must not cancel it.


async def _start_again(commands: TaskHandlers, call: Call, plan: Plan, watcher: TreeWatcher) -> PartsFollower:
    """Start the next run. A tree that cannot be sent, as in the middle of a checkout, waits for the next change."""
    while True:
        try:
            return await start_plan(commands, call, plan)
        except (Refused, Usage) as error:
            if isinstance(error, Question):
                raise
            await call.event({"kind": "not_started", "message": error.message, "hint": error.hint})
        await _wait_for_change(call, watcher)


async def _wait_for_change(call: Call, watcher: TreeWatcher) -> None:
    paths = await watcher.wait()
    await call.event({"kind": "changed", "paths": paths[:NAMED_MAX], "count": len(paths)})
