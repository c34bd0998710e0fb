"""Answers the requests of ``open`` and ``terminal put`` on the machine of a terminal or session."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import MeshError, OurFault, PeerFault, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Incoming
from node.base.messages.reach import Accepted, Connect, FileStored, FindSession, Piece, PutFile, SessionPlace
from node.base.system.files import opened_inner, opened_user_folder
from node.tasks.launcher.executor_handle import read_main_process
from node.tasks.state.task import Task
from node.terminals.panes import Panes
from node.terminals.reach import loopback, uploads
from node.terminals.reach.forward import reset_unless_spliced, splice
from node.terminals.reach.remote import FILE_S, declined, open_plain_nursery, parse_untrusted, receive, send
from node.terminals.reach.task_ports import TASK_PREFIX, check_shared_port, running_task, sandbox_process
from node.terminals.rights import TYPE
from node.terminals.terminal import Terminal

SWEEP_S = 3600.0
"""Interval at which old files are deleted."""
RECHECK_S = 5.0
"""Longest time between two checks of the right of an open connection; the end of a session or a role sets no event."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class ReachServer:
    """Serves connections and files for the terminals and sessions of this machine.

    Attributes:
        data_dir: Folder that has the store of files for programs outside a sandbox.
        place_of: Returns the place of a session of this machine, by agent and id.
        on_stored: Gets the session of a terminal, and the path of each file that is put there.
    """

    panes: Panes
    data_dir: Path
    place_of: Callable[[str, str], Awaitable[SessionPlace]]
    on_stored: Callable[[str, str], None]
    _reserving: trio.Lock = field(default_factory=trio.Lock)
    _connecting: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(8))

    async def run_sweeps(self) -> None:
        """Delete old files, until cancelled."""
        while True:
            for terminal in (None, *(one for one in self.panes.terminals.local() if one.sandboxed)):
                with suppress(OSError, MeshError), self._open_parent(terminal) as (parent, _):
                    await trio.to_thread.run_sync(uploads.sweep, parent, time.time())
            await trio.sleep(SWEEP_S)

    async def serve(self, incoming: Incoming) -> None:
        """Answer one request, also of this machine, and close its channel; an error is sent as the reply."""
        channel = incoming.channel
        try:
            try:
                await self._answer(channel, parse_untrusted(incoming.request, object))
            except OSError as error:
                name = self.panes.terminals.context.directory.me.name
                raise OurFault(f"that failed on {name}: {error.strerror}") from None
        except MeshError as error:
            _log.debug("a request for a session ended: %s", error.message)
            with suppress(MeshError), trio.move_on_after(RECHECK_S):
                await send(channel, declined(error))
        finally:
            channel.close_nowait("")

    async def _answer(self, channel: Channel, request: object) -> None:
        if isinstance(request, FindSession):
            self.panes.terminals.check_machine(channel.peer)
            await send(channel, await self.place_of(request.agent, request.session))
        elif isinstance(request, Connect):
            await self._connect(channel, request)
        elif isinstance(request, PutFile):
            await self._store(channel, request)
        else:
            raise Refused("that machine does not know this request", reason="kind")

    def _check(self, id_: str, peer: NodeId) -> Terminal:
        terminal = self.panes.check(TYPE, id_, peer)
        terminal.check_alive()
        if terminal.state == "starting":
            raise Refused(f"{terminal.name} is still starting", reason="starting", hint="try again in a moment")
        return terminal

    def _check_ports(self, id_: str, peer: NodeId) -> Terminal | Task:
        if not id_.startswith(TASK_PREFIX):
            return self._check(id_, peer)
        self.panes.terminals.check_machine(peer)
        return running_task(self.panes.terminals.context, id_, peer)

    async def _connect(self, channel: Channel, request: Connect) -> None:
        terminals, found, holder = self.panes.terminals, self._check_ports(request.terminal, channel.peer), None
        if isinstance(found, Task):
            holder = sandbox_process(terminals.context, found)
        elif found.sandboxed:
            holder = read_main_process(terminals.folder(found.id), terminals.task(found.id).inode)
        async with self._connecting:
            with loopback.open_network(holder) as network:
                loopback.check_port(request.port, network)
                if isinstance(found, Task) and network is None and not request.check_only:
                    await check_shared_port(terminals.context, found, request.port, channel.peer, terminals.access())
                stream = None if request.check_only else await loopback.connect(request.port, network)
        if stream is None:
            await send(channel, Accepted())
            return
        async with reset_unless_spliced(stream), open_plain_nursery() as nursery:
            nursery.start_soon(self._run_checks, request.terminal, channel)
            await send(channel, Accepted())
            await splice(stream, channel)
            nursery.cancel_scope.cancel()

    async def _run_checks(self, id_: str, channel: Channel) -> None:
        """Raise when a machine has lost its right, or the terminal or task has ended."""
        while True:
            changed = self.panes.terminals.changed()
            try:
                self._check_ports(id_, channel.peer)
            except Refused as refused:
                if refused.reason != "ended":
                    channel.close_nowait(refused.message)  # This drops the data that waits for the end of a gap.
                raise
            with trio.move_on_after(RECHECK_S):
                await changed.wait()

    @contextmanager
    def _open_parent(self, terminal: Terminal | None) -> Iterator[tuple[int, str]]:
        """Yield the folder that has a terminal's store, and its path, which is the same inside a sandbox."""
        terminals = self.panes.terminals
        if terminal is not None and terminal.sandboxed:
            with terminals.context.opened(terminals.task(terminal.id)) as at, opened_inner(at, "home") as fd:
                yield fd, str(terminals.folder(terminal.id) / "home")
        else:
            with opened_user_folder(self.data_dir) as fd:
                yield fd, str(self.data_dir)

    async def _store(self, channel: Channel, request: PutFile) -> None:
        with self._open_parent(self._check(request.terminal, channel.peer)) as (parent, path):
            async with self._reserving:
                upload = await trio.to_thread.run_sync(uploads.Upload, parent, path, request.size_bytes, time.time())
            with closing(upload):
                await send(channel, Accepted())
                left_bytes = request.size_bytes
                while data := (await receive(channel, Piece, FILE_S)).data:
                    if (left_bytes := left_bytes - len(data)) < 0:
                        break
                    await trio.to_thread.run_sync(upload.write, data)
                if left_bytes:
                    raise PeerFault("the file has another size than was announced")
                terminal = self._check(request.terminal, channel.peer)
                stored = await trio.to_thread.run_sync(upload.commit, uploads.file_name_untrusted(request.name))
        self.on_stored(terminal.session, stored)
        await send(channel, FileStored(os.fsencode(stored)))
