"""Serves the hooks of agents in sandboxed terminals, each on a socket that only its sandbox sees.

All code in the sandbox can write to it. So an event counts only for that terminal's agent, process and folder, never
for a session from elsewhere, and the replies hold no lessons.
"""

from __future__ import annotations

import logging
import os
import socket
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

import trio

from mesh.base.errors import MeshError
from node.base.messages.terminals import SHELL
from node.base.operations.caller import ProcessKey
from node.base.supervisor import run_supervised
from node.base.system.files import opened_user_folder
from node.base.system.process_table import process_table
from node.base.system.processes import descendants, start_time
from node.hooks.agent_process import find_agent_process
from node.hooks.event import HookEvent, Report
from node.hooks.protocol import IDLE, SESSION_START, STOP, TRIGGERED, USER_PROMPT
from node.hooks.server import Hooks
from node.sessions.watcher import Watcher
from node.tasks.launcher.executor_handle import read_main_process
from node.tasks.state.terminal_spec import is_session_id
from node.tasks.worker.project_environment import project_folder
from node.tasks.worker.setup_script import INSIDE_TREE
from node.terminals.host.sandboxed_agent import HOOKS_FOLDER
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

SESSIONS_MAX = 64
"""Sessions that one start of a terminal may report; the events of further ones are dropped."""
CONNECTIONS_MAX = 16
"""Hooks of one terminal that are served at a time; further ones wait."""
PAUSE_S = 0.005
"""Pause after each hook of a terminal, so that a flood from one sandbox leaves the node time for all else."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Served:
    terminal: Terminal
    tree: str
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    sessions: list[str] = field(default_factory=list)
    process: ProcessKey | None = None


@dataclass(slots=True)
class SandboxHooks:
    """Keeps a socket open for each running agent in a sandbox."""

    terminals: Terminals
    hooks: Hooks
    watcher: Watcher
    _served: dict[str, _Served] = field(default_factory=dict)

    def sessions_of(self, id_: str) -> list[str]:
        """List the sessions that a terminal has reported, the latest last."""
        return self._served[id_].sessions if id_ in self._served else []

    def recall_idle(self, terminal: Terminal, at_ms: int) -> None:
        """Note that a session's transcript ends after a turn, unless its hooks were heard since the node started.

        Between two turns no hook of Codex waits, so it would stay ``unknown`` and get no message.
        """
        served = self._served.get(terminal.id)
        if served is None or self.watcher.hook_state(terminal.agent, terminal.session) is not None:
            return
        if (process := self._process(served)) is not None:
            self.watcher.observe(HookEvent(terminal.agent, STOP, terminal.session, at_ms, served.tree, process=process))

    def _gate_of(self, session: str) -> str:
        return next(
            (
                f"{self.terminals.folder(id_)}/{HOOKS_FOLDER}/gate"
                for id_, served in self._served.items()
                if session in served.sessions
            ),
            "",
        )

    async def run(self) -> None:
        """Open and close the sockets as terminals start and end, until cancelled."""
        self.hooks.marks.sandbox_gate = self._gate_of
        self._served.clear()
        async with trio.open_nursery() as nursery:
            while True:
                changed = self.terminals.changed()
                wanted = {
                    one.id: one for one in self.terminals.local() if one.alive and one.sandboxed and one.agent != SHELL
                }
                for id_, served in list(self._served.items()):
                    if id_ not in wanted or wanted[id_].attempt != served.terminal.attempt:
                        self._served.pop(id_).scope.cancel()
                for id_ in wanted.keys() - self._served.keys():
                    tree = f"{INSIDE_TREE}/{project_folder(self.terminals.task(id_))}"
                    self._served[id_] = _Served(
                        wanted[id_], tree, sessions=[wanted[id_].session] if wanted[id_].session else []
                    )
                    nursery.start_soon(run_supervised, f"the hooks of terminal {id_}", self._serve, self._served[id_])
                await changed.wait()

    async def _serve(self, served: _Served) -> None:
        with served.scope, trio.socket.socket(socket.AF_UNIX) as listener:
            try:
                await self._listen(listener, served.terminal)
                async with trio.open_nursery() as nursery:
                    room = trio.Semaphore(CONNECTIONS_MAX)
                    while True:
                        await room.acquire()
                        nursery.start_soon(
                            self._serve_one, trio.SocketStream((await listener.accept())[0]), served, room
                        )
                        await trio.sleep(PAUSE_S)
            except* (OSError, MeshError) as group:
                _log.warning("the hooks of terminal %s are not served: %s", served.terminal.id, group.exceptions[0])

    async def _listen(self, listener: trio.socket.SocketType, terminal: Terminal) -> None:
        folder = self.terminals.folder(terminal.id) / HOOKS_FOLDER / "run"
        folder.mkdir(0o700, parents=True, exist_ok=True)
        (folder / "hooks.sock").unlink(missing_ok=True)
        with opened_user_folder(folder) as at:
            await listener.bind(f"/proc/self/fd/{at}/hooks.sock")  # The folder's own path may be too long for a socket.
        listener.listen(4 * CONNECTIONS_MAX)

    async def _serve_one(self, stream: trio.SocketStream, served: _Served, room: trio.Semaphore) -> None:
        try:
            await self.hooks.serve(stream, partial(self._confine, served))
        finally:
            room.release()

    def _confine(self, served: _Served, report: Report) -> Report | None:
        event = report.event
        if event.agent != served.terminal.agent or not self._claim(served, event):
            return None
        in_tree = event.tool and os.path.normpath(event.cwd).startswith(f"{served.tree}/")
        process = self._process(served)
        confined = replace(
            event,
            cwd=os.path.normpath(event.cwd) if in_tree else served.tree,
            transcript="",
            lessons="",
            sandboxed=True,
        )
        is_idle = event.name == IDLE and event.reason in (SESSION_START, STOP)
        is_earlier = event.session == served.terminal.session
        if is_idle and is_earlier and self.watcher.hook_state(event.agent, event.session) is None:
            # After a restart of the node, the hook that has waited since is the only sign of the session.
            self.watcher.observe(replace(confined, name=event.reason, reason="", process=process))
        return Report(
            confined,
            (process.pid,) if process else (),
            report.waits and event.name not in (SESSION_START, USER_PROMPT, TRIGGERED),
        )

    def _claim(self, served: _Served, event: HookEvent) -> bool:
        if event.session not in served.sessions:
            if len(served.sessions) >= SESSIONS_MAX or not is_session_id(event.session) or self._is_taken(event):
                return False
            served.sessions.append(event.session)
        return True

    def _is_taken(self, event: HookEvent) -> bool:
        try:
            return any(
                state.body.session == event.session for state in self.watcher.listed()
            ) or self.watcher.has_transcript(event.agent, event.session)
        except MeshError:
            return True

    def _process(self, served: _Served) -> ProcessKey | None:
        """Return the process of the agent in the sandbox, whose own process ids mean nothing here."""
        if served.process is None or start_time(served.process.pid) != served.process.start_ticks:
            table, served.process = process_table(), None
            agent = served.terminal.agent
            with suppress(MeshError):
                root = read_main_process(self.terminals.folder(served.terminal.id))[0]
                found = (find_agent_process(table, agent, [pid])[0] for pid in (descendants(root) if root else ()))
                served.process = next(filter(None, found), None)
            # From npm, Codex is a script whose only child runs the commands, among which a stop must look.
            children = table.children(served.process.pid) if served.process else ()
            if served.process and len(children) == 1 and not table.name(served.process.pid).startswith(agent):
                served.process = find_agent_process(table, agent, children)[0] or served.process
        return served.process
