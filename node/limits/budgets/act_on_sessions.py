"""Acts on sessions: end and compact, and the ``then`` of the ``when`` lines that name an act."""

from __future__ import annotations

import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError
from node.base.journal.journal import Journal
from node.base.messages.terminals import SHELL
from node.base.supervisor import Supervisor
from node.base.system.process_table import process_table
from node.base.system.processes import send_signal, start_time, stat_fields
from node.hooks.agent_process import find_agent_process
from node.inbox.notices.content import headline
from node.inbox.notices.triggers import Notice
from node.limits.budgets.limit_lines import Subject
from node.limits.pauses import Pauses
from node.limits.turns.service import Turns
from node.sessions.status.summary import SessionBody
from node.sessions.watcher import Watcher
from node.terminals.attach.typist import send_command
from node.terminals.host.drafts_and_background import DRAFT, read_input_box
from node.terminals.host.host import TerminalHost
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.terminal import Terminal

BY_RULE = "rule:"
"""Start of the source of a ``when`` line's pause; the line's id follows."""
GRACE_S = 5.0
"""Seconds between SIGTERM and SIGKILL for an agent in a person's own terminal."""
TURN_S = 3_600.0
"""Longest wait for the end of a turn and an empty input box before a compaction; then it is only suggested."""
_LOOK_S = 0.25
_BOX_LOOK_S = 1.0
_COMPACT = "/compact"


@dataclass(slots=True)
class Acts:
    """Carries out acts; each ends in one sentence for the person.

    Attributes:
        end_task: Ends a delegated task by its id.
        restart: Orders the restart of a session, and returns the sentence.
        announce: Sends a notice, by event and sentence.
    """

    watcher: Watcher
    host: TerminalHost
    guard: KeyGuard
    pauses: Pauses
    turns: Turns
    journal: Journal
    end_task: Callable[[str], Awaitable[object]]
    restart: Callable[[str, str], Awaitable[str]]
    announce: Callable[[str, str], None]
    nursery: Supervisor
    _compacting: set[Subject] = field(default_factory=set)

    async def act(self, notice: Notice) -> None:
        """Carry out the act of a ``when`` line that has fired; one that takes time goes on in the background.

        Raises:
            MeshError: The session could not be paused.
        """
        row, kind, line = notice.row, notice.trigger.kind, notice.trigger.line
        subject = Subject(row["agent"], str(row["session"]), row["project"], task=bool(row["task"]))
        if kind in ("pause", "stop", "end"):
            await self.pauses.pause(
                subject.agent, subject.session, BY_RULE + notice.trigger.id, line, stop=kind != "pause"
            )
        self.nursery.start_soon(self._finish, subject, kind, line, headline(notice))

    async def _finish(self, subject: Subject, kind: str, line: str, about: str) -> None:
        if kind == "end" or (kind == "stop" and subject.task):
            done = await self.end(subject, line)
        elif kind == "restart":
            done = await self.restart(subject.agent, subject.session)
        elif kind == "compact":
            done = await self.compact(subject)
        else:
            done = f"{'paused' if kind == 'pause' else 'stopped'}; to continue: hivemesh inbox"
        if done:
            self.announce(f"session.{kind}", f"{about}: {done}")

    async def end(self, subject: Subject, reason: str) -> str:
        """End a session's process or a task."""
        terminal = self.host.terminals.running(subject.session)
        pid = self._own_pid(subject)
        is_served = self.turns.can_interrupt(subject.agent, subject.session)
        # A session in a shared server would work on without its window.
        if is_served and not await self.turns.interrupt(subject.agent, subject.session, ends_commands=True):
            return "stopped, but not ended: its agent's server did not end the turn"
        try:
            if subject.task:
                await self.end_task(subject.session)
            elif terminal is not None and terminal.agent != SHELL:
                if await self._keeps_draft(subject, terminal):
                    return (
                        f"stopped, but not ended: its input box has {DRAFT}; to end it: "
                        f"hivemesh terminal kill {terminal.id[:12]}"
                    )
                await self.host.kill(terminal.id)
            elif pid is None and is_served:
                return "ended in its agent's server; a window that still shows it stays open"
            elif pid is None or not await self._signal(subject, pid):
                return "stopped, but not ended: no process is known to be this session's alone"
        except MeshError as error:
            return f"stopped, but not ended: {error.message}"
        self.journal.record(
            "session.stopped",
            agent=subject.agent,
            session=subject.session,
            project=subject.project,
            reason=reason,
            ended=True,
        )
        return "ended"

    async def _keeps_draft(self, subject: Subject, terminal: Terminal) -> bool:
        """Tell whether a session is spared for its draft. One that works without hooks is not, since nothing else stops
        it.
        """
        if self.watcher.hook_state(subject.agent, subject.session) is None and self._body(subject, "your_turn") is None:
            return False
        try:
            box = await read_input_box(await self.host.server.pane(terminal.id))
        except MeshError:
            return False
        return box is not None and bool(box.text.strip() or box.stashed)

    def _own_pid(self, subject: Subject) -> int | None:
        """Return the process that has only this session; for a session in a shared server, that of its window."""
        known = self.watcher.process_of(subject.agent, subject.session)
        if known is None:
            return None
        if known.served:
            return next((row.terminal_pid for row in self.watcher.running() if row.key == subject[:2]), None)
        return None if known.server or known.life.children_shared else known.pid

    async def _signal(self, subject: Subject, pid: int) -> bool:
        """Signal a session's process, if that still is the agent."""
        process = find_agent_process(process_table(), subject.agent, [pid])[0]
        if process is None or process.pid != pid:
            return False
        self.watcher.terminal_closes(subject.session)
        send_signal(process.pid, signal.SIGTERM)
        until_s = trio.current_time() + GRACE_S
        while start_time(process.pid) == process.start_ticks != 0 and stat_fields(process.pid)[:1] != [b"Z"]:
            if trio.current_time() >= until_s:
                send_signal(process.pid, signal.SIGKILL)
                break
            await trio.sleep(_LOOK_S)
        return True

    async def compact(self, subject: Subject) -> str:
        """Type ``/compact`` into a terminal of the node when its session is idle and its input box is empty."""
        if subject.task:
            return "not compacted: a delegated agent does that itself"
        if subject in self._compacting:
            return ""
        self._compacting.add(subject)
        told = False
        try:
            with trio.move_on_after(TURN_S):
                while (terminal := self.host.terminals.running(subject.session)) is not None:
                    if self._is_idle(subject):
                        box = await read_input_box(pane := await self.host.server.pane(terminal.id))
                        if box is not None and not box.text and self._is_idle(subject):
                            await send_command(self.guard, pane, _COMPACT)
                            return "compacts now"
                        if box is not None and box.text and not told:
                            told = True
                            self.announce(
                                "session.compact",
                                f"{terminal.name} has {DRAFT}, and is compacted when its input box is empty; "
                                f"or type there: {_COMPACT}",
                            )
                        await trio.sleep(_BOX_LOOK_S)
                    await trio.sleep(_LOOK_S)
        except MeshError as error:
            return f"not compacted ({error.message}); type there: {_COMPACT}"
        finally:
            self._compacting.discard(subject)
        return f"to compact it, type there: {_COMPACT}"

    def _body(self, subject: Subject, status: str) -> SessionBody | None:
        state = self.watcher.state_of((subject.agent, subject.session))
        return state.body if state and state.body.turn_status == status else None

    def _is_idle(self, subject: Subject) -> bool:
        return (body := self._body(subject, "your_turn")) is not None and not body.typing
