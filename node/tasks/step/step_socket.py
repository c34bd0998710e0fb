"""The socket by which a job's agent has its reports checked before it stops, and a reviewer has code run.

It is apart from the socket of the tools, so that it leads to no other operation. All code in the task's sandbox can
write to it, so every operation is bounded for the whole task.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import ExitStack

import trio

from node.base.agents.catalog import GATE
from node.base.messages.steps import StepSpec
from node.base.operations.call import Call
from node.base.operations.protocol import REQUEST_BYTES_MAX, STEP_SOCKET
from node.base.operations.server import OperationHandler, run_control
from node.base.system.open_at import open_inner
from node.base.system.unix_listener import listen_in
from node.hooks.mcp.tools import RUN_CODE
from node.hooks.task_socket import CHECK_REPORTS
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.step.report import read_report_file

CHECKS_MAX = 3
"""Times that an agent's reports are checked in one task; after that it stops with them as they are."""

ReportCheck = Callable[[StepSpec, Mapping[str, bytes]], str]
"""Returns the objections to an agent's report files, which are given by name; empty if there are none. It blocks."""

_log = logging.getLogger(__name__)


async def run_step_socket(
    context: TaskContext, task: Task, check: ReportCheck, run_code: Callable[[str], Awaitable[object]] | None
) -> None:
    """Serve the running agent of a step until cancelled.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        check: Checks its reports.
        run_code: Runs a shell line in its second sandbox; None if it has none.
    """
    step, checks = task.spec.step, 0
    assert step is not None, "only steps have this socket"

    def read_and_check() -> str:
        with context.opened(task) as at:
            files = [read_report_file(at, name) for name in step.letters]
        return check(step, {file.name: file.data for file in files if file})

    async def check_reports(call: Call) -> str:
        nonlocal checks
        checks += 1
        return await trio.to_thread.run_sync(read_and_check) if checks <= CHECKS_MAX else ""

    handlers: dict[str, OperationHandler] = {CHECK_REPORTS: check_reports}
    if run_code is not None:
        handlers[RUN_CODE.operation] = lambda call: run_code(call.text("command", bytes_max=REQUEST_BYTES_MAX // 4))
    run, name = STEP_SOCKET.split("/")
    with socket.socket(socket.AF_UNIX) as plain:
        try:
            with context.opened(task) as at, ExitStack() as stack:
                for folder in ("home", GATE, run):
                    stack.callback(os.close, at := open_inner(at, folder))
                listen_in(plain, at, name, context.folder)
        except OSError as error:  # As for a task that an earlier version has started.
            _log.info("the reports of task %s are checked only after its end: %s", task.text_id, error.strerror)
            return
        await run_control(trio.SocketListener(trio.socket.from_stdlib_socket(plain)), handlers, lambda call: None)
