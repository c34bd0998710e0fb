"""Receives the standard input of running commands (``run -i``), or their keys (``run -t``), and passes it on to their
executors.

Input is only ever in memory here, except for a cluster (``node.tasks.cluster.spool``). A command that reads slowly
holds up the channel, and through it the requester.
"""

from __future__ import annotations

import os

import trio

from mesh.base.errors import PeerFault
from mesh.base.names import TaskId
from mesh.base.ports import Channel, Incoming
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
from node.base.peers.channels import receive_message
from node.base.peers.serving import request_of
from node.base.system.disk import Descriptor
from node.base.system.late_keys import BEAT_S, steady_ms
from node.base.system.open_at import open_fifo
from node.base.system.tty_frames import split_frames_untrusted
from node.tasks.executor.command_input import input_frames, read_taken
from node.tasks.executor.pseudo_terminal import read_losses
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key

LOSSES_S = 0.2
"""Interval at which an executor's count of dropped keys is read."""
UNCONFIRMED_BYTES_MAX = 512 * 1024
"""Input in full messages after which it is confirmed; the command line reads eight times as much ahead."""
SPOOL_S = 0.1
"""Interval at which a cluster's folder is checked for room for more input."""


class InputReceiver:
    """Receives the input of commands that run here.

    Args:
        context: Shared dependencies of the task code.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._spooling = trio.Lock()

    async def serve(self, incoming: Incoming) -> None:
        """Receive input until the command or its input has ended; if cancelled, the command waits for the rest."""
        channel, request = incoming.channel, request_of(incoming, TASK_MESSAGES, Input)
        key = Key(WORKED, channel.peer, TaskId(request.task), request.attempt)
        task = self._context.store.get(key)
        receive = (
            self._receive_keys
            if task is not None and task.spec.kind == KIND_TTY
            else self._receive_for_cluster
            if task is not None and task.spec.cluster
            else self._receive
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(receive, channel, key, nursery.cancel_scope)
            while True:
                changed = self._context.signals.next(key)
                task = self._context.store.get(key)
                if task is None or task.final or task.spec.kind not in INPUT_KINDS:
                    break
                await changed.wait()
            nursery.cancel_scope.cancel()

    async def _receive(self, channel: Channel, key: Key, scope: trio.CancelScope) -> None:
        with self._context.opened(self._context.store.get(key)) as at:
            offset, over = await self._wait_for_executor(key, at)
            await channel.send(TASK_MESSAGES.encode(InputTaken(offset, over)))
            with Descriptor(open_fifo(at, "input", os.O_RDWR)) as fifo:
                while not over and (message := await receive_message(channel)) is not None:
                    if not isinstance(message, InputChunk):
                        raise PeerFault("the other machine sent something else than input")
                    for frame in input_frames(message.offset, message.data):
                        await _write(fifo, frame)
                    taken = read_taken(at)
                    over = not message.data or (taken is not None and taken[1])
                    end = message.offset + len(message.data)
                    if over or len(message.data) < INPUT_BYTES_MAX or end - offset >= UNCONFIRMED_BYTES_MAX:
                        await channel.send(TASK_MESSAGES.encode(InputTaken(end, over)))
                        offset = end
        scope.cancel()

    async def _receive_for_cluster(self, channel: Channel, key: Key, scope: trio.CancelScope) -> None:
        """Store input in the task's folder, also while its job is in the queue."""
        from node.tasks.cluster.spool import PIECES_MAX, SPOOL, add_piece, spooled

        with self._context.opened(self._context.store.get(key)) as at:
            while not os.access(SPOOL, os.F_OK, dir_fd=at):  # noqa: ASYNC110 - it is made after the checkout
                await trio.sleep(SPOOL_S)
            await channel.send(TASK_MESSAGES.encode(InputTaken(*spooled(at)[:2])))
            over = False
            while not over and (message := await receive_message(channel)) is not None:
                if not isinstance(message, InputChunk):
                    raise PeerFault("the other machine sent something else than input")
                while spooled(at)[2] >= PIECES_MAX and not (over := (read_taken(at) or (0, False))[1]):  # noqa: ASYNC110 - the job deletes them
                    await trio.sleep(SPOOL_S)
                async with self._spooling:
                    offset, is_whole, _ = spooled(at)
                    if message.offset > offset:
                        raise PeerFault("the other machine left out a part of the input")
                    data = message.data[offset - message.offset :]
                    if not (over or is_whole) and (data or not message.data):
                        await trio.to_thread.run_sync(add_piece, at, offset, data)
                over = over or is_whole or not message.data
                await channel.send(TASK_MESSAGES.encode(InputTaken(message.offset + len(message.data), over)))
        scope.cancel()

    async def _receive_keys(self, channel: Channel, key: Key, scope: trio.CancelScope) -> None:
        """Pass frames of keys on to the executor, which judges them, and report its losses."""
        with self._context.opened(self._context.store.get(key)) as at:
            while read_losses(at) is None:
                await self._context.signals.next(key).wait()
            with Descriptor(open_fifo(at, "input", os.O_RDWR)) as fifo:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(_report_losses, channel, at)
                    while (message := await receive_message(channel)) is not None:
                        if not isinstance(message, InputChunk):
                            raise PeerFault("the other machine sent something else than keys")
                        for frame in split_frames_untrusted(message.data)[0]:
                            if frame.keys:
                                channel.note_typing()
                            await _write(fifo, frame.encode())
                    scope.cancel()

    async def _wait_for_executor(self, key: Key, at: int) -> tuple[int, bool]:
        """Wait until the task's executor takes input; returns how much it has, and whether that is all."""
        while True:
            changed = self._context.signals.next(key)
            taken = read_taken(at)
            if taken is not None:
                return taken
            await changed.wait()


async def _report_losses(channel: Channel, at: int) -> None:
    told, told_s = None, 0.0
    while True:
        losses = read_losses(at)
        if losses is not None and (losses != told or trio.current_time() - told_s >= BEAT_S - LOSSES_S):
            told, told_s = losses, trio.current_time()
            await channel.send(TASK_MESSAGES.encode(TtyState(steady_ms(), *losses)))
        await trio.sleep(LOSSES_S)


async def _write(fifo: int, frame: bytes) -> None:
    """Write a frame completely, and wait while the FIFO is full."""
    while True:
        try:
            os.write(fifo, frame)
            return
        except BlockingIOError:
            await trio.lowlevel.wait_writable(fifo)
