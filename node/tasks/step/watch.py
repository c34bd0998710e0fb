"""Watch over a step's agent: tells it to finish at its budget of tool calls or time, and ends it beyond that or when it has stalled."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass

import trio

from node.agents.catalog import GATE
from node.gate.storage import write_object
from node.messages.steps import StepSpec
from node.system.processes import stat_fields
from node.tasks.agent.monitor import AgentMonitor
from node.tasks.launcher.kill import task_processes
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

HARD_FACTOR = 1.5
"""Multiple of its budget at which an agent is ended."""
LOOK_S = 5.0
"""Interval at which the time and the processes of a silent agent are looked at."""
BUSY_TICKS_PER_S = 2.0
"""Processor time, in hundredths of a second per second, from which processes count as working; a waiting agent uses less."""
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
    """Signs that a silent agent works: a process that it started since it began to answer, or processor time.

    Attributes:
        last_s: Time of the last sign.
        own: Its processes before its first tool call, such as the sandbox and its servers.
    """

    last_s: float
    own: frozenset[int] = frozenset()
    ticks: int = 0
    looked_s: float = 0

    def look(self, now_s: float, ticks: dict[int, int], *, has_called: bool) -> None:
        """Take the processor time of each of the task's processes."""
        if not has_called:
            self.own = frozenset(ticks)
        is_busy = sum(ticks.values()) - self.ticks > BUSY_TICKS_PER_S * (now_s - self.looked_s)
        if is_busy or not self.own.issuperset(ticks):
            self.last_s = now_s
        self.ticks, self.looked_s = sum(ticks.values()), now_s


def _ticks(task: str, agent: str) -> dict[int, int]:
    """Return the processor time of a task's processes; those of the agent's own programs, which Codex starts on demand and keeps, count as process 0."""
    found = {0: 0}
    for pid in task_processes(task):
        with suppress(OSError):
            own = 0 if os.path.basename(os.readlink(f"/proc/{pid}/exe")).startswith(agent) else pid
            found[own] = found.get(own, 0) + sum(map(int, stat_fields(pid)[11:15]))
    return found


async def watch_step(context: TaskContext, task: Task, is_asking: Callable[[], bool], end: Callable[[str], Awaitable[object]]) -> None:
    """Follow the agent of a running step until it has to be ended. Time in which it waits for a person does not count.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        is_asking: Returns whether the agent waits for a person.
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
            has_output, waits, calls = monitor.read(), is_asking(), monitor.account.steps
            elapsed_s, before_s = elapsed_s + (0 if waits else now_s - before_s), now_s
            if has_output or waits:
                activity.last_s = now_s
            if step.stall_s and (now_s - activity.looked_s >= LOOK_S or (has_output and not calls)):
                ticks = await trio.to_thread.run_sync(_ticks, task.text_id, agent.agent)
                activity.look(now_s, ticks, has_called=bool(calls))
                if any(ticks.values()) and now_s - activity.last_s >= step.stall_s:  # Without /proc nothing is known of the processes.
                    await end("stalled")
                    return
            if budget_used(step, monitor.account.steps, elapsed_s, HARD_FACTOR):
                await end("effort")
                return
            if not is_told and (what := budget_used(step, calls + 1, elapsed_s)):
                is_told = True
                with suppress(OSError):
                    write_object(f"{context.folder_of(task.key)}/home/{GATE}/gate/finish.json", {"text": FINISH.format(what=what)}, durable=False)
            with trio.move_on_after(0 if has_output else LOOK_S):
                await news.wait()
