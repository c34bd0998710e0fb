"""Sends the standard input of commands (``run -i``), or their keys (``run -t``), from the user's command line to their
workers.

This node stores no input. The command line keeps what the worker has not confirmed, and sends it again after a lost
connection or a restart.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from mesh.base.disk import sync_to_disk
from mesh.base.errors import PeerFault, Refused, Unreachable, Usage
from mesh.base.ports import Channel
from node.base.messages.tasks import (
    INPUT_BYTES_MAX,
    INPUT_KINDS,
    KIND_TTY,
    TASK_MESSAGES,
    Input,
    InputChunk,
    InputTaken,
    TtyState,
)
from node.base.operations.caller import CallingAgent
from node.base.peers.asking import open_channel
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_INPUT
from node.base.system.disk import Descriptor
from node.base.system.open_at import open_file, read_file
from node.base.system.tty_frames import split_frames_untrusted
from node.tasks.requester.agent_limits import caller_id
from node.tasks.requester.tracker import TaskTracker
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED, Key, Task, state_rank

Receive = Callable[[], Awaitable[bytes]]
Report = Callable[[int, bool], Awaitable[None]]
OnTty = Callable[[TtyState], Awaitable[None]]


class InputSender:
    """Sends the input of the commands that this machine requested.

    Args:
        context: Shared dependencies of the task code.
        tracker: Cancels tasks whose input will not be completed.
    """

    def __init__(self, context: TaskContext, tracker: TaskTracker) -> None:
        self._context = context
        self._tracker = tracker
        self._last_seen_s: dict[Key, float] = {}
        self._connected: list[Key] = []

    async def run(self) -> None:
        """Cancel tasks whose input was cut off, because a command must not take part of its input for all of it. Runs
        until cancelled.
        """
        while True:
            await trio.sleep(self._context.times.abandoned_s / 4)
            await self.cancel_abandoned(trio.current_time())

    async def cancel_abandoned(self, now_s: float) -> None:
        """Cancel the tasks with incomplete input to which no command has been connected for too long."""
        waiting = {
            task.key
            for task in self._context.store.live(REQUESTED)
            if task.spec.kind in INPUT_KINDS and not self._is_complete(task)
        }
        self._last_seen_s = {key: self._last_seen_s.get(key, now_s) for key in waiting}
        for key in waiting:
            if key not in self._connected and now_s - self._last_seen_s[key] > self._context.times.abandoned_s:
                await self._tracker.cancel(key)

    def _is_complete(self, task: Task) -> bool:
        with self._context.opened(task) as at:
            return bool(read_file(at, "input-sent", 1))

    async def send(
        self,
        key: Key,
        offset: int,
        receive: Receive,
        report: Report,
        agent: CallingAgent | None = None,
        on_tty: OnTty | None = None,
    ) -> bool:
        """Send input as it arrives from the command line.

        Args:
            key: The task.
            offset: Offset of the first byte that the command line can still send.
            receive: Returns the next piece of input; empty at its end.
            report: Called first with the offset at which to begin, then with each offset up to which the worker has the
                input, and whether the command needs no more.
            agent: Agent that sends the input; None for a user.
            on_tty: For a command on a terminal, called with the worker's reports in place of ``report``. The pieces are
                then frames of keys, which are never sent again.

        Returns:
            True if the command needs no more input; False if the connection to the worker was lost, and the input must
            be sent again from the last reported offset.

        Raises:
            Usage: The task takes no input from here.
            Refused: The agent did not start the task.
        """
        task = self._context.store.get(key)
        if task is None or key.side != REQUESTED or task.spec.kind not in INPUT_KINDS:
            raise Usage("that task takes no input from this machine")
        if agent is not None and caller_id(self._context, agent) != task.agent_caller:
            raise Refused("an agent can send input only to tasks that it started", reason="agent_limit")
        self._connected.append(key)
        is_over = True
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._wait_final, key, nursery.cancel_scope)
                while (now := self._context.store.get(key)) is not None and state_rank(now.state) < state_rank(
                    "starting"
                ):
                    await self._context.signals.next(key).wait()
                is_over = await (
                    self._send_keys(task, receive, on_tty)
                    if task.spec.kind == KIND_TTY
                    else self._send(task, offset, receive, report)
                )
                nursery.cancel_scope.cancel()
        finally:
            self._connected.remove(key)
            self._last_seen_s[key] = trio.current_time()
        return is_over

    async def _send_keys(self, task: Task, receive: Receive, report: OnTty | None) -> bool:
        async def send() -> None:
            with suppress(Unreachable):
                while data := await receive():
                    if any(frame.keys for frame in split_frames_untrusted(data)[0]):
                        channel.note_typing()
                    await channel.send(TASK_MESSAGES.encode(InputChunk(0, data[:INPUT_BYTES_MAX])))
            nursery.cancel_scope.cancel()

        with suppress(Unreachable):
            request = TASK_MESSAGES.encode(Input(task.key.task, task.key.attempt))
            async with (
                open_channel(self._context.channels, task.worker, PURPOSE_INPUT, request) as channel,
                trio.open_nursery() as nursery,
            ):
                nursery.start_soon(send)
                with suppress(Unreachable, PeerFault):
                    while report and isinstance(state := await receive_message(channel), TtyState):
                        await report(state)
                nursery.cancel_scope.cancel()
        return False

    async def _wait_final(self, key: Key, scope: trio.CancelScope) -> None:
        while (task := self._context.store.get(key)) is not None and not task.final:
            await self._context.signals.next(key).wait()
        scope.cancel()

    async def _send(self, task: Task, offset: int, receive: Receive, report: Report) -> bool:
        async def record_and_report(taken: int, over: bool) -> None:
            # The command line may end as soon as it gets this report.
            if over:
                await trio.to_thread.run_sync(self._record_complete, task)
            await report(taken, over)

        try:
            request = TASK_MESSAGES.encode(Input(task.key.task, task.key.attempt))
            async with open_channel(self._context.channels, task.worker, PURPOSE_INPUT, request, bulk=True) as channel:
                taken = await _receive_taken(channel)
                start = max(offset, taken.offset)
                await record_and_report(start, taken.over)
                return taken.over or await _exchange(channel, start, receive, record_and_report)
        except (Unreachable, PeerFault):
            return False

    def _record_complete(self, task: Task) -> None:
        with self._context.opened(task) as at, Descriptor(open_file(at, "input-sent", os.O_WRONLY | os.O_CREAT)) as fd:
            os.write(fd, b"1")
            sync_to_disk(fd)


async def _receive_taken(channel: Channel) -> InputTaken:
    message = await receive_message(channel)
    if not isinstance(message, InputTaken):
        raise Unreachable("the other machine takes no input now")
    return message


async def _exchange(channel: Channel, start: int, receive: Receive, report: Report) -> bool:
    """Send input and pass on the worker's reports; returns True when the command needs no more, and False if the
    channel was lost.
    """
    is_over = False

    async def send() -> None:
        offset = start
        try:
            while data := await receive():
                for at in range(0, len(data), INPUT_BYTES_MAX):
                    part = data[at : at + INPUT_BYTES_MAX]
                    await channel.send(TASK_MESSAGES.encode(InputChunk(offset, part)))
                    offset += len(part)
            await channel.send(TASK_MESSAGES.encode(InputChunk(offset, b"")))
        except Unreachable:
            nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        try:
            while not is_over:
                taken = await _receive_taken(channel)
                is_over = taken.over
                await report(taken.offset, is_over)
        except (Unreachable, PeerFault):
            pass
        nursery.cancel_scope.cancel()
    return is_over
