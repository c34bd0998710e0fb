"""The second sandbox of a reviewer, which runs its commands on a throw-away copy of the tree.

The code under review may be hostile, so it shares no writable file with the reviewer. The copy is a folder like that of
a task, inside the reviewer's, and is prepared as for a command that nobody agreed to. It takes no slot, since the
reviewer waits meanwhile. The setup runs once, before any command, and only it has the network. Nothing is cached.
"""

from __future__ import annotations

import signal
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from node.base.git.unpack import check_out
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import KIND_RUN
from node.base.system.open_at import inode_of
from node.base.system.processes import send_signal
from node.base.system.remove import remove_folder, remove_parts
from node.hooks.mcp.tools import COMMAND_S, COMMANDS_MAX, SETUP_S
from node.tasks.agent.hidden_paths import load_closed, store_closed
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import NETWORK_OFF
from node.tasks.launcher.executor_handle import (
    ExecutorHandle,
    has_executor,
    launch,
    prepare_folder,
    read_exit,
    reattach,
)
from node.tasks.state.context import TaskContext
from node.tasks.state.output_reader import Frame, LogReader
from node.tasks.state.task import Task, folder_name
from node.tasks.worker.job import build_job_spec
from node.tasks.worker.setup_cache.copies import copy_folder
from node.tasks.worker.setup_cache.restore import restore_setup

SECOND = "second"
"""Folder of the copy, in the reviewer's task folder."""
OUTPUT_BYTES_MAX = 16 * 1024
"""Bytes at the end of a command's output that the reviewer gets."""
TERM_S = 1.0
"""Time between asking the processes of a command to end and killing them."""
END_S = 15.0
"""Time that an executor has to end beyond its limit or after a cancel; then it is killed, and its sandbox with it."""
LOOK_S = 0.05
_OF_ONE_COMMAND = ("exit", "exit.new", "birth", "trouble", "log")


class SecondSandbox:
    """Runs the commands of one reviewer, one at a time; the copy is made for the first.

    Args:
        context: Shared dependencies of the task code.
        reviewer: Its task, whose tree and repository it cannot write.
    """

    def __init__(self, context: TaskContext, reviewer: Task) -> None:
        self._source = context.folder_of(reviewer.key)
        self._folder = self._source / SECOND
        self._context = replace(context, renamed={folder_name(reviewer.key): self._folder})
        self._task = _as_command(reviewer)
        self._job: JobSpec | None = None
        self._commands = 0
        self._lock = trio.Lock()

    @property
    def is_busy(self) -> bool:
        """True while the reviewer waits for a command."""
        return self._lock.locked()

    async def run(self, command: str) -> dict[str, object]:
        """Run a shell line at the top of the copy.

        Returns:
            ``exit_code`` and ``output``; ``note`` if a limit was reached, and once ``failed_setup`` with the same keys.

        Raises:
            Refused: The commands are used up, or this machine has no sandbox any more.
            OurFault: The copy cannot be made, or the command cannot be started.

        If cancelled: the command is ended.
        """
        if self._commands >= COMMANDS_MAX:
            raise Refused(f"the {COMMANDS_MAX} commands of this review are used up; judge by reading", reason="limit")
        self._commands += 1
        async with self._lock:
            setup: dict[str, object] = {}
            if self._job is None:
                try:
                    self._job, setup = await self._prepare()
                except OSError as error:
                    raise OurFault(f"the copy of the tree cannot be made: {error.strerror or error}") from error
            ended = await self._execute(replace(self._job, argv=(b"sh", b"-c", command.encode())), COMMAND_S)
            return ended | ({"failed_setup": setup} if setup.get("exit_code") else {})

    async def _prepare(self) -> tuple[JobSpec, dict[str, object]]:
        """Make the copy and run its setup; returns the job of every command, and the end of the setup."""
        context, folder = self._context, self._folder
        await end_second_sandbox(self._source)
        await remove_folder(folder)
        prepare_folder(folder)
        task = self._task = replace(self._task, inode=inode_of(folder))
        if not await copy_folder(self._source / "repo", folder / "repo"):
            raise OSError("its repository was not copied")
        await check_out(context.isolated_git, folder, str(task.spec.tree))
        store_closed(folder, load_closed(self._source))
        setup = await restore_setup(context, task)
        offline = build_job_spec(context, replace(task, caps=replace(task.caps, network=NETWORK_OFF)))
        if setup is None or not setup.has_step:
            return offline, {}
        # Without an entry the setup leaves no files for the cache.
        before = build_job_spec(context, task, replace(setup, entry=None)).before
        return offline, await self._execute(replace(offline, argv=(b"true",), before=before), SETUP_S)

    async def _execute(self, job: JobSpec, timeout_s: int) -> dict[str, object]:
        folder, inode = self._folder, self._task.inode
        await remove_parts(folder, _OF_ONE_COMMAND, inode)
        executor = await launch(folder, replace(job, timeout_s=timeout_s, term_s=TERM_S), inode)
        try:
            with trio.move_on_after(timeout_s + END_S):
                while await executor.wait_notification() is not None:  # noqa: ASYNC110 - it limits the rate of reads
                    await trio.sleep(LOOK_S)
        finally:
            await _end(executor, folder)
        if (exit_ := read_exit(folder, inode)) is None:
            raise OurFault("the process that ran the command is gone")
        cut_bytes = max(0, exit_.output_bytes - OUTPUT_BYTES_MAX)
        notes = [f"the first {cut_bytes} bytes of the output are left out"] * bool(cut_bytes)
        if exit_.outcome == "timed_out":
            notes.append(f"it was ended after {timeout_s} seconds")
        elif exit_.outcome.startswith("over_"):
            notes.append(f"it was ended at this machine's limit for {exit_.outcome.removeprefix('over_')}")
        output = await trio.to_thread.run_sync(self._read_output, cut_bytes)
        return {"exit_code": exit_.code, "output": output, **({"note": "; ".join(notes)} if notes else {})}

    def _read_output(self, offset: int) -> str:
        data = b""
        with self._context.opened(self._task) as at, closing(LogReader(at, offset)) as reader:
            while pieces := reader.read():
                data += b"".join(piece.data for piece in pieces if isinstance(piece, Frame))
        return data[-OUTPUT_BYTES_MAX:].decode("utf-8", "replace")


def _as_command(reviewer: Task) -> Task:
    """Describe the commands as a task, which is never recorded. It has the reviewer's id, so that whatever kills the
    reviewer's processes finds these too.
    """
    step = reviewer.spec.step
    assert step is not None, "only a step has a second sandbox"
    assert step.second_sandbox is not None, "only a step that asks for one has a second sandbox"
    spec = replace(
        reviewer.spec,
        kind=KIND_RUN,
        argv=(b"sh",),
        agent=None,
        env=(),
        folder=b"",
        setup=step.second_sandbox.setup,
        auto_setup=step.second_sandbox.auto_setup,
        step=StepSpec(step.job, step.step, step.action, is_unproved=True, drops_changes=True, setups_of=step.setups_of),
    )
    return replace(reviewer, spec=spec, caps=replace(reviewer.caps, sandbox=True))


async def end_second_sandbox(folder: Path) -> None:
    """End a command that a killed node has left running for the task with this folder."""
    if (executor := reattach(folder / SECOND)) is not None:
        await _end(executor, folder / SECOND)


async def _end(executor: ExecutorHandle, folder: Path) -> None:
    with trio.CancelScope(shield=True):
        with trio.move_on_after(END_S) as waiting:
            while has_executor(folder):
                executor.cancel()  # Repeated, since an executor that is still starting misses it.
                await trio.sleep(LOOK_S)
        if waiting.cancelled_caught and executor.pid:
            send_signal(executor.pid, signal.SIGKILL)
        await executor.aclose()
        await executor.reap()
