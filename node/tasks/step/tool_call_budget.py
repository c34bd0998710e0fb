"""Watch over a step's agent: tells it to finish at its budget of tool calls or time, and ends it beyond that or when it
has stalled.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from node.base.agents.catalog import GATE, QUESTIONS
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import has_setup
from node.base.storage.checksummed import write_object
from node.base.system.processes import stat_fields
from node.tasks.agent.monitor import AgentMonitor
from node.tasks.agent.task_gate import FINISH_FILE, RUN_CODE_FILE
from node.tasks.launcher.kill import task_processes
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

HARD_FACTOR = 1.5
"""Multiple of its budget at which an agent is ended."""
LOOK_S = 5.0
"""Interval at which the time and the processes of a silent agent are looked at."""
BUSY_TICKS_PER_S = 2.0
"""Processor time, in hundredths of a second per second, from which processes count as working; a waiting agent uses
less.
"""
_OWN_WORDS = (
    b"\0stream-json\0",
    b"\0--skip-git-repo-check\0",
    f"/{QUESTIONS}/server\0".encode(),
    f"/{GATE}/{RUN_CODE_FILE}\0".encode(),
)
"""Arguments of the agents, of the sandbox around them, and of their servers for questions and for running code."""
FINISH = (
    "HiveMesh: this step has used up its budget of {what}, so this one call was not run. Finish now: keep what works, "
    "write the files that you were asked for, and say what is left. You are ended at one and a half times the budget."
)


def budget_used(step: StepSpec, calls: int, elapsed_s: float, factor: float = 1) -> str:
    """Name the budget of which an agent has used more than a multiple; empty if there is none."""
    if step.tool_calls and calls > factor * step.tool_calls:
        return f"{step.tool_calls} tool calls"
    return f"{step.polite_s / 60:g} minutes" if step.polite_s and elapsed_s > factor * step.polite_s else ""


@dataclass(slots=True)
class Activity:
    """Signs that a silent agent works: a process that it started for a tool, or processor time.

    Attributes:
        last_s: Time of the last sign.
    """

    last_s: float
    ticks: int = 0
    looked_s: float = 0

    def look(self, now_s: float, ticks: int, *, has_child: bool) -> None:
        """Take the processor time of all the task's processes."""
        if has_child or ticks - self.ticks > BUSY_TICKS_PER_S * (now_s - self.looked_s):
            self.last_s = now_s
        self.ticks, self.looked_s = ticks, now_s


def _look_at_processes(task: str, agent: str) -> tuple[int, bool]:
    """Return the processor time of a task's processes, and whether its agent has a child that is not a part
    of itself.
    """
    stats = {pid: fields for pid in task_processes(task) if len(fields := stat_fields(pid)) > 14}
    own = set()
    for pid in stats:
        with suppress(OSError):
            words = Path(f"/proc/{pid}/cmdline").read_bytes()
            if any(mark in words for mark in _OWN_WORDS) or os.path.basename(
                os.readlink(f"/proc/{pid}/exe")
            ).startswith(f"{agent}-"):
                own.add(pid)
    return sum(int(ticks) for fields in stats.values() for ticks in fields[11:15]), any(
        pid not in own and int(fields[1]) in own for pid, fields in stats.items()
    )


async def watch_step(
    context: TaskContext, task: Task, is_waiting: Callable[[], bool], end: Callable[[str], Awaitable[object]]
) -> None:
    """Follow the agent of a running step until it has to be ended. Time in which it waits for a person, the setup
    or its second sandbox does not count.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        is_waiting: Returns whether the agent waits for a person or for its second sandbox.
        end: Ends the task with a reason.
    """
    step, agent = task.spec.step, task.spec.agent
    if step is None or agent is None:
        return
    before_s, is_told = trio.current_time(), False
    activity, elapsed_s = Activity(before_s), (context.now_ms() - (task.started_ms or context.now_ms())) / 1000
    with context.opened(task) as at, closing(AgentMonitor(at, agent.agent)) as monitor:
        while True:
            news, now_s = context.signals.next_output(task.key), trio.current_time()
            has_output, calls = monitor.read(), monitor.account.steps
            waits = is_waiting() or (has_setup(task.spec) and not monitor.account.session)
            elapsed_s, before_s = elapsed_s + (0 if waits else now_s - before_s), now_s
            if has_output or waits:
                activity.last_s = now_s
            if step.stall_s and now_s - max(activity.looked_s, activity.last_s) >= min(step.stall_s, LOOK_S):
                ticks, has_child = await trio.to_thread.run_sync(_look_at_processes, task.text_id, agent.agent)
                activity.look(now_s, ticks, has_child=has_child)
                # Without /proc nothing is known of the processes.
                if ticks and now_s - activity.last_s >= step.stall_s:
                    await end("stalled")
                    return
            if budget_used(step, monitor.account.steps, elapsed_s, HARD_FACTOR):
                await end("effort")
                return
            if not is_told and (what := budget_used(step, calls + 1, elapsed_s)):
                is_told = True
                with suppress(OSError):
                    write_object(
                        f"{context.folder_of(task.key)}/home/{FINISH_FILE}",
                        {"text": FINISH.format(what=what)},
                        durable=False,
                    )
            with trio.move_on_after(0 if has_output else LOOK_S):
                await news.wait()
