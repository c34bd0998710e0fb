"""A node's half of ``settle`` (``tests/process/settle.py``). It is put into the nodes of tests only.

The operation ``peers`` gets the argument ``at_rest``. With it, the node reads its transcripts, lets its tasks finish
what they have begun, ends each ``throttle``, and replies with its records and with what is still busy.
"""

from collections import Counter

import trio
from trio._core import wait_all_tasks_blocked  # trio.testing would load pytest into each node.

from mesh.base.crypto import digest
from mesh.base.throttle import throttle
from mesh.records.kinds import KINDS, PRESENCE, SESSION, Role
from node.sessions.feature import WATCHER
from node.sessions.publishing.session_records import register_key
from node.sessions.status.summary import body_untrusted, published

GIT_MODULE = "node.base.git.command"
THROTTLES_MAX = 10
"""A task that is throttled again this often follows something that keeps changing, such as an agent's output."""
LOOK_S = 0.01
ROUND_S = 3.0
"""Time after which the node names its busy tasks instead of waiting for them."""


async def report(node, *, is_brief):
    """Catch up, and describe the node's state. ``is_brief`` leaves out what agents and tasks can keep busy."""
    busy = []
    watcher = None if is_brief else node.find(WATCHER)
    if watcher is not None:
        # Without this, the pass would check the processes only if their period is over.
        watcher._due.set()
        if (await watcher.scan_once()).more:
            busy.append("reading transcripts")
    busy += await _wait_for_tasks(with_git=not is_brief)
    if watcher is not None and _has_unpublished_sessions(node, watcher):
        busy.append("publishing sessions")
    replica = node.replica
    linked = [member for member in replica.members() if member.mine and member.linked]
    records = {}
    if linked or not is_brief:  # Else the read is needless, and could find a damaged database before the test does.
        records = {rule.name: sorted(map(_name_of, replica.entries(kind))) for kind, rule in KINDS.items()}
    return {
        "node": replica.me.node.hex(),
        "linked": [member.node.hex() for member in linked],
        "busy": busy,
        "records": records,
    }


def _name_of(entry):
    if entry.kind == PRESENCE:
        # One that repeats the last one changes nothing, and is sent only with the link's next ping.
        return digest(entry.author, entry.body, size=8, person=b"settle").hex()
    return entry.record_id.hex()[:16]


def _has_unpublished_sessions(node, watcher):
    """The publisher holds back the details of a session for up to some seconds."""
    if not node.replica.may(Role.MEMBER):
        return False
    stored = {}
    for entry in node.replica.entries(SESSION, node.replica.me.node):
        if plain := node.sealer.unseal(entry.body, entry.author):
            stored[entry.key] = body_untrusted(plain)
    listed = [*published(watcher.listed()), *watcher.of_tasks()]
    return stored != {register_key(state.body): state.body for state in listed}


async def _wait_for_tasks(*, with_git):
    """Wait until no task can run, is throttled, or waits for a thread or for git; else name those that do."""
    ended = Counter()
    working = {}
    with trio.move_on_after(ROUND_S):
        await trio.sleep(LOOK_S)
        while True:
            await wait_all_tasks_blocked()
            # A look at all tasks is dear, and needless while one that was working still is.
            working, _ = _pending_among(working, with_git)
            if not working:
                working, throttled = _pending_among(_all_tasks(), with_git)
            if working:
                await trio.sleep(LOOK_S)
                continue
            # Only now, so that a pause still gathers the changes of the work that was under way.
            throttled = [task for task in throttled if ended[task] < THROTTLES_MAX]
            if not throttled:
                return []
            ended.update(throttled)
            for task in throttled:
                task._cancel_status._scope.cancel()  # The innermost scope is that of ``trio.sleep``.
    return list(working.values()) or ["tasks that never block"]


def _all_tasks():
    tasks = [trio.lowlevel.current_root_task()]
    for task in tasks:
        for nursery in task.child_nurseries:
            tasks.extend(nursery.child_tasks)
    tasks.remove(trio.lowlevel.current_task())
    return tasks


def _pending_among(tasks, with_git):
    """Return the blocked tasks that wait for a thread or for git, each with its place, and those that are throttled."""
    working = {}
    throttled = []
    for task in tasks:
        for frame, _ in task.iter_await_frames():
            if frame.f_code is throttle.__code__:
                throttled.append(task)
            elif frame.f_code.co_name == "to_thread_run_sync":
                working[task] = f"a thread for {_place(task)}"
            elif with_git and frame.f_code.co_name == "run" and frame.f_globals["__name__"] == GIT_MODULE:
                working[task] = f"git for {_place(task)}"
    return working, throttled


def _place(task):
    """Name the line that has begun what a task waits for."""
    place = ""
    for frame, line in task.iter_await_frames():
        module = frame.f_globals["__name__"]
        if module == GIT_MODULE or module.startswith("trio."):
            continue
        place = f"{module}:{line}"
    return place
