"""Flow control between a command and the ``run`` that started it, so that this caller gets every byte.

Neither log cuts output that the caller still needs. When the requester's log is full, the requester stops receiving;
when the worker's is, the executor stops reading the command's pipes. Each does so only while the caller's lease is
renewed, so a task whose caller is gone, stopped or cut off goes on as a detached one.
"""

from __future__ import annotations

import trio

from mesh.base.errors import Unreachable
from mesh.base.ports import Channel
from node.base.messages.tasks import TASK_MESSAGES, OutputNeeded
from node.base.peers.channels import receive_message
from node.base.system.processes import state_and_start
from node.tasks.executor.output_log import LogWriter
from node.tasks.state.task import Task

RENEWALS_OF_LEASE = 10
REPORT_S = 0.02
"""Shortest time between two reports to the worker."""


def has_caller(task: Task) -> bool:
    """Tell whether a requested task was started by a command that follows its output."""
    return not task.is_detached and task.spec.prints_to_caller


class CallerPace:
    """The position and the lease of one task's caller.

    The first lease begins at once, since the caller follows only after the start of the task, or of the node.

    Args:
        lease_s: Time without a sign of the caller after which it counts as gone.
    """

    def __init__(self, lease_s: float) -> None:
        self._lease_s = lease_s
        self._renewal_s = lease_s / RENEWALS_OF_LEASE
        self._until_s = trio.current_time() + lease_s
        self._is_dismissed = False
        self._offset = 0
        self._changed = trio.Event()
        self._reported = OutputNeeded(0)  # The offer says that.
        self._reported_s = trio.current_time()

    def needed_start(self) -> int | None:
        """Return the offset from which the caller needs the output; None if it has gone."""
        if self._is_dismissed or trio.current_time() >= self._until_s:
            return None
        return self._offset

    def advance(self, offset: int) -> None:
        """Record that the caller has the output up to an offset."""
        self._offset = offset
        self._changed.set()

    def dismiss(self) -> None:
        """Stop waiting for the caller, for good."""
        self._is_dismissed = True
        self._changed.set()

    async def renew_while_awake(self, pid: int) -> None:
        """Renew the lease until cancelled, except while the caller's process is stopped.

        That a caller does not read is no sign, since it may wait for a pager.
        """
        while True:
            if state_and_start(pid)[0] != b"T":
                self._until_s = trio.current_time() + self._lease_s
            await trio.sleep(self._renewal_s)

    async def receive(self, channel: Channel, log: LogWriter) -> object:
        """Wait until the log has room and the worker's next message arrives; meanwhile report what is still needed."""
        while True:
            has_room = log.has_room()
            report_s = await self._report(channel, log.end, has_room=has_room)
            with trio.move_on_at(report_s):
                if has_room:
                    return await receive_message(channel)
                self._changed = trio.Event()
                await self._changed.wait()

    async def _report(self, channel: Channel, stored_end: int, *, has_room: bool) -> float:
        """Send a report if one is due; returns the time of the next."""
        report = OutputNeeded(None if self.needed_start() is None else stored_end)
        due_s = self._reported_s + (self._renewal_s if report == self._reported else REPORT_S)
        if trio.current_time() < due_s:
            return due_s
        self._reported = report
        self._reported_s = trio.current_time()
        try:
            await channel.send(TASK_MESSAGES.encode(report))
        except Unreachable:
            # With room, the messages that came before the channel's end are still taken.
            if not has_room:
                raise
        return self._reported_s + self._renewal_s
