"""Sources of readings: the output and the rollout of a task's agent, and the transcripts and status lines of this
machine's sessions.
"""

from __future__ import annotations

import logging
import os
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from itertools import islice

import trio

from mesh.base.errors import MeshError
from node.base.agents.extras import QUOTAS, STATUS_LINE_AGENT
from node.base.agents.parts.extras import Report
from node.base.agents.transcript import BadLine
from node.base.system.files import opened_user_folder, read_plain
from node.base.system.open_at import open_file
from node.limits.quota.reports import REPORT_BYTES_MAX, reports_untrusted, status_line_untrusted
from node.limits.quota.tracker import QuotaTracker
from node.sessions.transcripts.store import Key as SessionKey
from node.sessions.transcripts.store import main_position
from node.sessions.watcher import Watcher
from node.tasks.agent.conversations import open_conversations
from node.tasks.agent.logins import chosen_folder
from node.tasks.executor.output_log import STDOUT
from node.tasks.state.context import TaskContext
from node.tasks.state.events import Exited
from node.tasks.state.output_reader import Frame, LogReader
from node.tasks.state.task import Key, Task

TAIL_BYTES = 512 << 10
"""Bytes at the end of a transcript in which reports are looked for."""
ROLLOUTS_MAX = 16
"""Rollouts of one task that are read, the newest first; each sub-agent has its own."""
PAUSE_S = 1.0
"""Pause between two looks at a running task."""
STATUS_LINE_S = 10.0
"""Time after a change of the sessions in which a status line may still report."""
USED_UP = "the agent's quota is used up; `hivemesh say` lets it continue at the reset. "

_log = logging.getLogger(__name__)


def _tail_reports(agent: str, fd: int) -> list[Report]:
    """Read the reports at the end of an open transcript, and close it."""
    try:
        return reports_untrusted(agent, os.pread(fd, TAIL_BYTES, max(0, os.fstat(fd).st_size - TAIL_BYTES)))
    finally:
        os.close(fd)


@dataclass(slots=True)
class _Progress:
    """The login of a running task, the part of its output that was read, and its last report of each window."""

    login: bytes
    offset: int = 0
    rest: bytes = b""
    last: dict[str, Report] = field(default_factory=dict)


class TaskMeter:
    """Reads the quota from the agents of the owner's tasks. Another person's task could forge it, and so stop or free
    the owner's.
    """

    def __init__(self, context: TaskContext, tracker: QuotaTracker) -> None:
        self._context = context
        self._tracker = tracker
        self._running: dict[Key, _Progress] = {}

    def _agent_of(self, task: Task) -> str:
        spec = task.spec.agent
        return spec.agent if spec and spec.agent in QUOTAS and self._context.is_mine(task.key.requester) else ""

    async def follow(self, task: Task) -> None:
        """Read a running task's reports until cancelled."""
        while agent := self._agent_of(task):
            await self._read(task, agent)
            await trio.sleep(PAUSE_S)

    async def finish(self, task: Task, exited: Exited) -> Exited:
        """Read the last reports of a task, before the next one can start; an agent that was refused ends with the
        reason ``quota``.
        """
        if not (agent := self._agent_of(task)):
            return exited
        await self._read(task, agent)
        used_up = any(one.used_pct == 100 for one in self._running.pop(task.key).last.values())
        failed = exited.final_state is not None and exited.final_state[:2] == ("failed", "agent")
        return replace(exited, final_state=("failed", "quota", USED_UP)) if used_up and failed else exited

    async def _read(self, task: Task, agent: str) -> None:
        if task.key not in self._running:
            self._running = {
                key: one
                for key, one in self._running.items()
                if (other := self._context.store.get(key)) and not other.final
            }
            self._running[task.key] = _Progress(
                self._tracker.logins.of_tasks(agent, chosen_folder(self._context, task))
            )
        progress = self._running[task.key]
        with trio.CancelScope(shield=True), suppress(OSError):
            read = self._stream if QUOTAS[agent].in_output else self._rollout
            reports = await trio.to_thread.run_sync(read, agent, task, progress)
            # A conversation that is continued begins with the reports of its earlier tasks.
            new = [
                one
                for one in reports
                if one != progress.last.get(one.window) and (one.at_ms is None or one.at_ms >= task.created_ms)
            ]
            progress.last |= {one.window: one for one in new}
            if new:
                await self._tracker.take(agent, progress.login, new)

    def _rollout(self, agent: str, task: Task, progress: _Progress) -> list[Report]:
        found = [
            one
            for fd in islice(open_conversations(self._context, task), ROLLOUTS_MAX)
            for one in _tail_reports(agent, fd)
        ]
        return list({one.window: one for one in sorted(found, key=lambda one: one.at_ms or 0)}.values())

    def _stream(self, agent: str, task: Task, progress: _Progress) -> list[Report]:
        found: dict[str, Report] = {}
        with self._context.opened(task) as at, closing(LogReader(at, progress.offset)) as reader:
            while pieces := reader.read():
                data = b"".join(piece.data for piece in pieces if isinstance(piece, Frame) and piece.stream == STDOUT)
                lines, _, rest = (progress.rest + data).rpartition(b"\n")
                progress.offset, progress.rest = reader.offset, rest[: REPORT_BYTES_MAX + 1]
                found |= {one.window: one for one in reports_untrusted(agent, lines)}
        return list(found.values())


class SessionMeter:
    """Reads the quota from the transcripts of those sessions that have stated one."""

    def __init__(self, watcher: Watcher, tracker: QuotaTracker) -> None:
        self._watcher = watcher
        self._tracker = tracker
        self._looked: dict[SessionKey, object] = {}
        self._taken_ms: dict[SessionKey, int] = {}
        # Reports from before the node's start were taken then, perhaps under another login than today's.
        own = [one.reading for one in tracker.file.state.known if one.author == tracker.replica.me.node]
        self._before_ms = {agent: max((one.at_ms for one in own if one.agent == agent), default=0) for agent in QUOTAS}

    async def read(self) -> None:
        """Take the new reports of all sessions."""
        bodies = {
            body.key: body for state in self._watcher.listed() if (body := state.body).limit and body.agent in QUOTAS
        }
        before, self._looked = self._looked, {key: (body.limit, body.last_active_ms) for key, body in bodies.items()}
        self._taken_ms = {key: at_ms for key, at_ms in self._taken_ms.items() if key in bodies}
        for key in bodies:
            if before.get(key) != self._looked[key]:
                try:
                    await self._read(key)
                except (OSError, MeshError) as error:
                    _log.info("the quota of a session cannot be read: %s", type(error).__name__)

    async def _read(self, key: SessionKey) -> None:
        agent, position = key[0], self._watcher.database.read(main_position, *key)
        if position is None:
            return
        reports = await trio.to_thread.run_sync(_file_reports, agent, position.path)
        since_ms = self._taken_ms.get(key, self._before_ms[agent])
        # After the clock was set back, new reports are older than those that were taken.
        since_ms = since_ms if since_ms <= self._tracker.clock().wall_ms else 0
        if new := [one for one in reports if (one.at_ms or 0) > since_ms]:
            self._taken_ms[key] = max(one.at_ms or 0 for one in new)
            await self._tracker.take(agent, self._tracker.logins.of_session(agent, position.path), new)


async def follow_status_line(path: str, watcher: Watcher, tracker: QuotaTracker) -> None:
    """Take the reports that Claude Code's status line saves in a file, until cancelled."""
    with watcher.changes() as changes:
        while True:
            for _ in range(int(STATUS_LINE_S / PAUSE_S)):
                await take_status_line(path, tracker)
                await trio.sleep(PAUSE_S)
            await changes.receive()


async def take_status_line(path: str, tracker: QuotaTracker) -> None:
    """Take that file's reports, and delete it, so that they never count for a later login."""
    try:
        transcript, reports = status_line_untrusted(read_plain(path, TAIL_BYTES) or b"")
        os.unlink(path)
    except (BadLine, OSError):
        return
    login = tracker.logins.of_session(STATUS_LINE_AGENT, transcript)
    known, now_ms = tracker.of_login(login), tracker.clock().wall_ms
    # An idle session repeats what it heard long ago, without a time. So a report counts only if it is higher.
    if new := [one for one in reports if (one.resets_ms or 0) > now_ms and one.used_pct > known.get(one.window, -1)]:
        await tracker.take(STATUS_LINE_AGENT, login, new)


def _file_reports(agent: str, path: str) -> list[Report]:
    folder, name = os.path.split(os.path.realpath(path))
    with opened_user_folder(folder) as at:
        return _tail_reports(agent, open_file(at, name))
