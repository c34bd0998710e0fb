"""Report of a step that has ended: the agent's report files, read without following links, and facts from its
conversation or output.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress
from dataclasses import replace

import trio

from mesh.base.codec import encode
from mesh.base.printable import truncate
from node.base.agents.catalog import GATE
from node.base.agents.pricing import PRICES, ModelTotal, estimate_micro
from node.base.messages.agents import COST_MICRO_MAX
from node.base.messages.steps import CONTEXT_TOKENS_MAX, LETTER_BYTES_MAX, HomeFile, StepReport
from node.base.supervisor import contained
from node.base.system.files import inner_place
from node.base.system.open_at import open_file
from node.hooks.directions import HEARD
from node.sessions.transcripts.reader import TranscriptFile, read_new
from node.sessions.transcripts.workspace import Workspace
from node.tasks.agent.conversations import CONVERSATION_BYTES_MAX, CONVERSATION_FILE
from node.tasks.agent.given_login import without_login
from node.tasks.agent.monitor import AgentMonitor
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.step import step_files

HEARD_FILE = GATE + HEARD
"""Comes back with the report files, and begins with the length of the directions that the agent has had."""


async def save_report(context: TaskContext, task: Task) -> None:
    """Store the report of an agent whose processes have ended and whose home still exists; without room on the disk
    there is none.
    """
    if task.spec.agent is not None and task.spec.step is not None:
        with suppress(OSError):
            report = await trio.to_thread.run_sync(_build, context, task, task.spec.agent.agent, task.spec.step.letters)
            await step_files.store(context, task, step_files.REPORT, encode(report))


def _build(context: TaskContext, task: Task, agent: str, names: tuple[str, ...]) -> StepReport:
    with context.opened(task) as at:
        with closing(AgentMonitor(at, agent)) as monitor:
            outside = monitor.read_all().outside
        files = tuple(filter(None, (read_report_file(at, name) for name in (*names, HEARD_FILE))))
    return replace(_facts(context, task, agent), letters=files, outside=truncate(outside, 300))


def read_report_file(at: int, name: str) -> HomeFile | None:
    """Read a report file from the home in a task's open directory; None unless it is a regular file, and no link."""
    with (
        suppress(OSError),
        inner_place(at, f"home/{name}".encode()) as (inside, last),
        os.fdopen(open_file(inside, os.fsdecode(last)), "rb") as file,
    ):
        if os.fstat(file.fileno()).st_nlink == 1:
            return HomeFile(name, without_login(at, file.read(LETTER_BYTES_MAX + 1)))
    return None


def _facts(context: TaskContext, task: Task, agent: str) -> StepReport:
    """Read model, context and cost from the kept conversation; replies from before the task are those of the task that
    it continues.
    """
    copy = TranscriptFile(str(context.folder_of(task.key) / CONVERSATION_FILE), agent, "", False, 0, 0, 0, 0)
    with contained("reading a transcript"):
        if read := read_new(copy, None, CONVERSATION_BYTES_MAX, lambda text: "", lambda _: Workspace(None, None)):
            seen = read.position.state
            own = [one for one in read.usages if (read.times.get(one.message_id) or task.created_ms) >= task.created_ms]
            totals = [
                ModelTotal(one.model, one.input, one.output, one.cache_read, one.write_5m, one.write_1h) for one in own
            ]
            cost = (
                min(COST_MICRO_MAX, sum(estimate_micro(one, PRICES, high=True) for one in totals)) if totals else None
            )
            window = seen.window_tokens or PRICES.window(seen.model, seen.requested)
            used_pct = min(100, round(100 * seen.context_tokens / window)) if window and seen.context_tokens else None
            tokens = seen.context_tokens and min(seen.context_tokens, CONTEXT_TOKENS_MAX)
            return StepReport(
                model=truncate(seen.model or "", 100), context_pct=used_pct, cost_micro=cost, context_tokens=tokens
            )
    return StepReport()
